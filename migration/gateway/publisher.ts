/** Publishes images from one thread, and restarts that thread with exponential backoff when it dies. */
import { backoff } from '../../protocols/tasks.ts'
import type { Manifest } from '../../storage/images/manifest.ts'
import { parseMetainfo } from '../torrent/metainfo.ts'
import type { PublicationStatus, Publication } from '../torrent/gateway.ts'
import { startGatewayThread } from './gateway-thread.ts'
import type { CallResult, Handlers } from '../../storage/files/workers/thread-calls.ts'
import type { Thread } from '../../storage/files/workers/thread.ts'
import type { SeedFigures, SeedTerms } from './seed.ts'

type ReadChunk = (manifest: Manifest, index: number) => Promise<CallResult>
type Entry = { readonly terms: Publication; address: string; uploadedBytes: number }

const RESTART_MS_MIN = 1_000
const RESTART_MS_MAX = 60_000

export class Publisher {
  readonly #read: ReadChunk
  readonly #capHandlers: Handlers
  readonly #entries = new Map<string, Entry>()
  #thread: Thread | undefined
  #restartTimer: NodeJS.Timeout | undefined
  readonly #pauses = backoff(RESTART_MS_MIN, RESTART_MS_MAX)
  #closed = false

  /** `capHandlers` apply the rate limits. */
  constructor(read: ReadChunk, capHandlers: Handlers) {
    this.#read = read
    this.#capHandlers = capHandlers
  }

  async add(terms: Publication): Promise<{ address: string }> {
    const { infoHash } = parseMetainfo(terms.torrent)
    const entry = { terms, address: '', uploadedBytes: 0 }
    this.#entries.set(infoHash, entry)
    try {
      entry.address = await this.#seed(this.#startThread(), terms)
    } catch (error) {
      this.#entries.delete(infoHash)
      throw error
    }
    return { address: entry.address }
  }

  async remove(infoHash: string): Promise<void> {
    if (!this.#entries.delete(infoHash)) return
    await this.#thread?.calls.call('unseed', infoHash)
    if (this.#entries.size === 0) await this.#stop()
  }

  async figures(): Promise<PublicationStatus[]> {
    const now = (await this.#thread?.calls.call<SeedFigures[]>('figures', undefined).catch(() => [])) ?? []
    return [...this.#entries].map(([infoHash, { address, uploadedBytes }]) => {
      const found = now.find((each) => each.infoHash === infoHash)
      const bytes = uploadedBytes + (found?.uploadedBytes ?? 0)
      return { infoHash, address, peers: found?.peers ?? 0, uploadedBytes: bytes }
    })
  }

  async close(): Promise<void> {
    this.#closed = true
    clearTimeout(this.#restartTimer)
    await this.#stop()
  }

  async #stop(): Promise<void> {
    const thread = this.#thread
    this.#thread = undefined
    await thread?.end(new Error('nothing is published'))
  }

  #startThread(): Thread {
    if (this.#thread !== undefined) return this.#thread
    const images = (image: string): Manifest | undefined =>
      [...this.#entries.values()].find(({ terms }) => terms.manifest.image === image)?.terms.manifest
    const thread = startGatewayThread({
      ...this.#capHandlers,
      chunk: ({ image, index }: { image: string; index: number }) => {
        const manifest = images(image)
        if (manifest === undefined) throw new Error('it is not published any more')
        return this.#read(manifest, index)
      },
    })
    this.#thread = thread
    void thread.ended.then(() => {
      if (this.#thread !== thread) return
      this.#thread = undefined
      for (const entry of this.#entries.values()) entry.address = ''
      this.#restartLater()
    })
    return thread
  }

  #restartLater(): void {
    if (this.#closed || this.#entries.size === 0) return
    clearTimeout(this.#restartTimer)
    this.#restartTimer = setTimeout(() => void this.#publishAll(), this.#pauses.next())
  }

  async #publishAll(): Promise<void> {
    for (const entry of this.#entries.values()) {
      if (entry.address !== '') continue
      // If another program took the port meanwhile, the other images are published and this one is tried again.
      entry.address = await this.#seed(this.#startThread(), entry.terms).catch(() => '')
    }
    if ([...this.#entries.values()].some(({ address }) => address === '')) this.#restartLater()
  }

  async #seed({ calls }: Thread, { manifest, torrent, listen }: Publication): Promise<string> {
    const { image, chunkBytes } = manifest
    const terms: SeedTerms = { image, chunkBytes, torrent: new Uint8Array(torrent), listen }
    return (await calls.call<{ address: string }>('seed', terms)).address
  }
}
