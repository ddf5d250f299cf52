/**
 * Serves published images to BitTorrent clients, straight from the chunk store. There is one webtorrent client for each
 * address; it closes with its last torrent.
 */
import { TORRENT_CACHE_BYTES } from '../../protocols/limits.ts'
import { unpackSync } from '../../storage/images/chunk-content.ts'
import { chunkLength } from '../../storage/images/manifest.ts'
import type { Listen } from '../torrent/gateway.ts'
import { parseMetainfo } from '../torrent/metainfo.ts'
import { type Client, closeClient, openClient, printListen, type Torrent } from '../webtorrent/client.ts'
import { type RateLimiters, rateLimiters } from '../../storage/files/import/outside-rate.ts'
import type { ThreadCalls } from '../../storage/files/workers/thread-calls.ts'
import { openPieceStore, readChunks } from './piece-store.ts'

export type SeedTerms = {
  readonly image: string
  readonly chunkBytes: number
  readonly torrent: Uint8Array
  readonly listen: Listen
}

export type SeedFigures = {
  readonly infoHash: string
  readonly peers: number
  readonly uploadedBytes: number
}

/**
 * The number of concurrent uploads. Clients fetch only a few pieces from each source, so the limit is high enough to
 * serve all clients.
 */
const UPLOADS = 32

type OpenClient = { readonly client: Promise<Client>; readonly torrents: Map<string, Torrent> }

export class TorrentSeeder {
  readonly #calls: ThreadCalls
  readonly #limiters: RateLimiters
  readonly #clients = new Map<string, OpenClient>()
  /** Unpacked chunks by image and index, least recently used first. */
  readonly #cache = new Map<
    string,
    { readonly content: Promise<Uint8Array | undefined>; readonly bytes: number }
  >()
  #cachedBytes = 0

  constructor(calls: ThreadCalls) {
    this.#calls = calls
    this.#limiters = rateLimiters(calls)
  }

  /**
   * Starts seeding a torrent, and returns the address on which it listens.
   * @throws GodwitError ADDRESS_IN_USE, IO.
   */
  async add(seeding: SeedTerms): Promise<{ address: string }> {
    const { image, chunkBytes, torrent, listen } = seeding
    const { infoHash, bytes, pieceBytes } = parseMetainfo(torrent)
    const open = this.#open(listen)
    try {
      const client = await open.client
      const added = client.add(torrent, {
        preloadedStore: openPieceStore({
          pieceBytes: () => pieceBytes,
          put: () => Promise.reject(new Error('it is whole')),
          read: (start, length) => {
            const wanted = Math.min(length, bytes - start)
            return readChunks({ from: start, length: wanted, chunkBytes }, (index) =>
              this.#chunk(image, index, chunkLength({ bytes, chunkBytes }, index)),
            )
          },
        }),
        storeCacheSlots: 0,
        skipVerify: true,
        announce: [],
        strategy: 'sequential',
        uploads: UPLOADS,
      })
      open.torrents.set(infoHash, added)
      await new Promise<void>((resolve, reject) => {
        added.once('ready', resolve)
        added.once('error', reject)
      })
      // Errors of trackers must not end the publication.
      added.on('error', () => {})
      return { address: printListen({ host: listen.host, port: client.torrentPort }) }
    } catch (error) {
      open.torrents.delete(infoHash)
      await this.#closeUnused()
      throw error
    }
  }

  async remove(infoHash: string): Promise<void> {
    for (const { torrents } of this.#clients.values()) {
      const torrent = torrents.get(infoHash)
      torrents.delete(infoHash)
      if (torrent?.destroyed === false)
        await new Promise<void>((resolve) => torrent.destroy({ destroyStore: false }, resolve))
    }
    await this.#closeUnused()
  }

  figures(): SeedFigures[] {
    const all = [...this.#clients.values()].flatMap(({ torrents }) => [...torrents.entries()])
    return all.map(([infoHash, { wires, uploaded }]) => ({
      infoHash,
      peers: wires.length,
      uploadedBytes: uploaded,
    }))
  }

  #open(listen: Listen): OpenClient {
    const address = printListen(listen)
    const open = this.#clients.get(address) ?? {
      client: openClient({ listen, dht: false, limiters: this.#limiters }, (error) => {
        // Throwing ends this thread. The publisher then restarts it with all published images.
        throw error
      }),
      torrents: new Map<string, Torrent>(),
    }
    this.#clients.set(address, open)
    return open
  }

  async #closeUnused(): Promise<void> {
    for (const [address, { client, torrents }] of this.#clients) {
      if (torrents.size > 0) continue
      this.#clients.delete(address)
      await client.then(closeClient, () => {})
    }
  }

  #chunk(image: string, index: number, length: number): Promise<Uint8Array | undefined> {
    const key = `${image}/${index}`
    const found = this.#cache.get(key) ?? { content: this.#read(image, index, length), bytes: length }
    this.#drop(key)
    this.#cache.set(key, found)
    this.#cachedBytes += length
    // A chunk that could not be read is tried again next time.
    found.content.then(
      (content) => content === undefined && this.#drop(key),
      () => this.#drop(key),
    )
    for (const [oldest] of this.#cache)
      if (this.#cachedBytes > TORRENT_CACHE_BYTES) this.#drop(oldest)
      else break
    return found.content
  }

  #drop(key: string): void {
    this.#cachedBytes -= this.#cache.get(key)?.bytes ?? 0
    this.#cache.delete(key)
  }

  async #read(image: string, index: number, length: number): Promise<Uint8Array | undefined> {
    const chunk = await this.#calls.call<{ id: string; frame: Uint8Array } | undefined>('chunk', {
      image,
      index,
    })
    return chunk === undefined ? new Uint8Array(length) : unpackSync(chunk.id, chunk.frame, length)
  }
}
