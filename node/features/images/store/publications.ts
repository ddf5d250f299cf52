/**
 * Serves images to BitTorrent clients. A published image is served on the given address whenever this peer runs, until
 * it is unpublished.
 *
 *   publish       hash the image ─▶ write the .torrent ─▶ serve ─▶ record the publication
 *   at start      read the .torrent of each recorded publication ─▶ serve; retried every REPUBLISH_MS while the address
 *                 is in use
 *
 * Invariants: a recorded publication has its .torrent on disk, and only recorded publications are served after a
 * restart. They are announced to the given trackers only.
 */
import { describeFailure, type Failure } from '../../../../protocols/errors.ts'
import type { ImageId } from '../../../../protocols/ids.ts'
import { PUBLICATIONS_MAX, REPUBLISH_MS } from '../../../../protocols/limits.ts'
import { refuse } from '../../../../protocols/outcome.ts'
import { type Gateway, parseListen, type PublicationStatus } from '../../../../migration/torrent/gateway.ts'
import { buildMetainfo, parseMetainfo, pieceBytesFor } from '../../../../migration/torrent/metainfo.ts'
import type { ManifestStore } from '../../../../storage/images/chunk-store.ts'
import type { Manifest } from '../../../../storage/images/manifest.ts'
import type { Events } from '../../../base/events/event-log.ts'
import { key } from '../../../../storage/keyspace.ts'
import { type Publication, publication } from '../../../../storage/records.ts'
import type { Store } from '../../../../storage/store.ts'
import type { Clock } from '../../../../protocols/clock.ts'
import { attempt, cancellable, type Routine, Runner, sleep, waitFor } from '../../../base/routine.ts'
import { readManifest } from './stored-chunks.ts'

type Ports = {
  readonly clock: Clock
  readonly gateway: Gateway
  readonly manifests: Pick<ManifestStore, 'get'>
  readonly store: Store
  readonly events: Events
}

type OnProgress = (doneBytes: number, totalBytes: number) => void
type Use = (image: ImageId) => { release(): void }

/** The monthly traffic budget of this site. */
type Budget = { isMetered(): boolean; isSpent(): boolean; count(bytes: number): void }

/** The interval at which uploaded bytes are charged to the traffic budget. */
const BUDGET_MS = 1_000

export type PublishTerms = {
  /** The name of the file in the torrent. */
  readonly name: string
  /** The `ADDRESS:PORT` to listen on. An empty string means the configured address. */
  readonly listen: string
  readonly trackers: readonly string[]
  readonly private: boolean
  /** The path to which the .torrent file is written. */
  readonly path: string
}

export type PublishedNow = Publication & Pick<PublicationStatus, 'address' | 'peers' | 'uploadedBytes'>

export class Publications {
  readonly #ports: Ports
  readonly #listen: string
  readonly #runner: Runner
  readonly #all = new Map<string, Publication>()
  readonly #use: Use
  readonly #uses = new Map<string, { release(): void }>()
  readonly #budget: Budget
  /** The uploaded bytes at the last count, keyed by info hash. */
  readonly #uploadedBytes = new Map<string, number>()
  /** The info hashes that are not served because the traffic budget is used up. */
  readonly #paused = new Set<string>()

  /**
   * @param listen The configured address, which may be empty.
   * @param use Keeps an image on this peer until the returned handle is released.
   */
  constructor(ports: Ports, listen: string, use: Use, budget: Budget) {
    this.#budget = budget
    this.#ports = ports
    this.#listen = listen
    this.#use = use
    this.#runner = new Runner(ports.clock)
    for (const [, value] of ports.store.recovered(key('publication'))) {
      const found = publication.decode(value)
      this.#all.set(found.infoHash, found)
    }
  }

  /**
   * Resumes serving the published images to BitTorrent clients. They are served before the peer is ready, so this class
   * has its own timers.
   */
  start(): void {
    for (const each of this.#all.values()) {
      this.#uses.set(each.infoHash, this.#use(each.image))
      this.#runner.run(this.#resume(each))
    }
    this.#heedBudget()
  }

  stop(): void {
    this.#runner.stop()
  }

  /** Returns the address to publish on, or the reason why this peer cannot publish. */
  address(typed: string): { readonly listen: string } | Failure {
    const listen = typed === '' ? this.#listen : typed
    if (listen === '')
      return {
        code: 'USAGE',
        why: 'no address is given on which BitTorrent clients reach this host',
        next: 'add --listen ADDRESS:PORT, or set torrent.listen in the configuration',
      }
    if (parseListen(listen) === undefined)
      return { code: 'USAGE', why: `${listen} is not ADDRESS:PORT with an IP address` }
    return this.#all.size < PUBLICATIONS_MAX
      ? { listen }
      : { code: 'PEER_BUSY', peer: 'this peer', what: 'published images' }
  }

  /** Creates a torrent of an image, and serves it. The image must be complete on this peer. */
  *publish(
    manifest: Manifest,
    terms: PublishTerms,
    onProgress: OnProgress,
    signal: AbortSignal,
  ): Routine<PublishedNow> {
    const { gateway } = this.#ports
    const { bytes, image } = manifest
    const where = this.address(terms.listen)
    if (!('listen' in where)) refuse(where)
    const pieceBytes = Math.max(pieceBytesFor(bytes), manifest.chunkBytes)
    const pieces = yield* cancellable<Uint8Array>(signal, (done) =>
      gateway.hash(manifest, pieceBytes, onProgress, done),
    )
    const torrent = buildMetainfo({ ...terms, bytes, pieceBytes, pieces })
    const { infoHash } = parseMetainfo(torrent)
    const { trackers, private: isPrivate } = terms
    const record = { image, infoHash, listen: where.listen, trackers: [...trackers], private: isPrivate }
    yield* waitFor((done) => gateway.saveTorrent(infoHash, torrent, terms.path, done))
    try {
      const { address } = yield* this.#serve(manifest, torrent, record)
      yield* this.#record(record)
      this.#note(image, `is published on ${address}`)
      return { ...record, address, peers: 0, uploadedBytes: 0 }
    } catch (error) {
      // A torrent may be served only if its publication is recorded on disk. So after a failure the torrent is
      // withdrawn, and an earlier publication of the same torrent is resumed.
      yield* attempt(waitFor((done) => gateway.unserve(infoHash, done)))
      const earlier = this.#all.get(infoHash)
      if (earlier !== undefined) this.#runner.run(this.#resume(earlier))
      throw error
    }
  }

  /** Ends all publications of an image, and returns their number. */
  *unpublish(image: ImageId): Routine<number> {
    const { gateway, store } = this.#ports
    const own = [...this.#all.values()].filter((each) => each.image === image)
    for (const { infoHash } of own) {
      // The publication's record is deleted first, so that the image is not served to BitTorrent clients again after a
      // crash.
      yield* waitFor((done) => store.write([{ kind: 'del', key: key('publication', infoHash) }], true, done))
      for (const each of [this.#all, this.#paused, this.#uploadedBytes]) each.delete(infoHash)
      this.#uses.get(infoHash)?.release()
      this.#uses.delete(infoHash)
      yield* waitFor((done) => gateway.unserve(infoHash, done))
      this.#note(image, 'is not published any more')
      yield* attempt(waitFor((done) => gateway.deleteTorrent(infoHash, done)))
    }
    return own.length
  }

  *list(): Routine<PublishedNow[]> {
    if (this.#all.size === 0) return []
    const served = yield* attempt(
      waitFor<PublicationStatus[]>((done) => this.#ports.gateway.publications(done)),
    )
    return [...this.#all.values()].map((each) => {
      const found = served.ok && served.value.find(({ infoHash }) => infoHash === each.infoHash)
      const { address = '', peers = 0, uploadedBytes = 0 } = found || {}
      return { ...each, address, peers, uploadedBytes }
    })
  }

  /**
   * Starts to serve a torrent. This replaces an earlier publication of the same torrent, which may have another
   * address.
   */
  *#serve(
    manifest: Manifest,
    torrent: Uint8Array,
    { infoHash, listen }: Publication,
  ): Routine<{ address: string }> {
    const { gateway } = this.#ports
    const where = parseListen(listen) ?? refuse({ code: 'USAGE', why: `${listen} is not ADDRESS:PORT` })
    yield* attempt(waitFor((done) => gateway.unserve(infoHash, done)))
    return yield* waitFor((done) => gateway.serve({ manifest, torrent, listen: where }, done))
  }

  *#record(record: Publication): Routine {
    const { image, infoHash } = record
    const op = { kind: 'put', key: key('publication', infoHash), value: publication.encode(record) } as const
    yield* waitFor((done) => this.#ports.store.write([op], true, done))
    this.#all.set(infoHash, record)
    if (!this.#uses.has(infoHash)) this.#uses.set(infoHash, this.#use(image))
    this.#heedBudget()
  }

  *#resume(record: Publication): Routine {
    const { image, infoHash, listen } = record
    while (this.#all.get(infoHash) === record) {
      const served = yield* attempt(this.#serveRecorded(record))
      if (served.ok) return
      this.#note(image, `cannot be published on ${listen} now: ${describeFailure(served.failure)}`)
      yield* sleep(REPUBLISH_MS)
    }
  }

  *#serveRecorded(record: Publication): Routine {
    const { gateway, manifests } = this.#ports
    const manifest = yield* readManifest(manifests, record.image)
    const torrent = yield* waitFor<Uint8Array>((done) => gateway.readTorrent(record.infoHash, done))
    if (this.#all.get(record.infoHash) === record) yield* this.#serve(manifest, torrent, record)
  }

  /**
   * Charges uploads to the traffic budget of a metered site, and pauses the publications while the budget is used up.
   * It repeats for as long as there are publications.
   */
  #heedBudget(): void {
    if (this.#all.size === 0) return
    this.#runner.soon('budget', BUDGET_MS, () => {
      if (!this.#budget.isMetered() && this.#paused.size === 0) return this.#heedBudget()
      this.#runner.run(this.list(), (listed) => {
        for (const each of listed.ok ? listed.value : []) this.#meter(each)
        this.#heedBudget()
      })
    })
  }

  #meter({ address, image, infoHash, uploadedBytes }: PublishedNow): void {
    this.#budget.count(Math.max(0, uploadedBytes - (this.#uploadedBytes.get(infoHash) ?? 0)))
    this.#uploadedBytes.set(infoHash, uploadedBytes)
    if (!this.#budget.isSpent()) {
      if (this.#paused.delete(infoHash))
        this.#runner.run(this.#resume(this.#all.get(infoHash) as Publication))
    } else if (address !== '') {
      this.#paused.add(infoHash)
      this.#ports.gateway.unserve(infoHash, () =>
        this.#note(image, 'is not served while the monthly budget is used up'),
      )
    }
  }

  #note(image: ImageId, text: string): void {
    this.#ports.events.record('image-published', { image, text: `the image ${text}` })
  }
}
