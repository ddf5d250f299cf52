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
import { type Done, failed, ok } from '../../../../protocols/outcome.ts'
import { type Gateway, parseListen, type PublicationStatus } from '../../../../migration/torrent/gateway.ts'
import { buildMetainfo, parseMetainfo, pieceBytesFor } from '../../../../migration/torrent/metainfo.ts'
import type { ManifestStore } from '../../../../storage/images/chunk-store.ts'
import type { Manifest } from '../../../../storage/images/manifest.ts'
import type { Events } from '../../../base/events/event-log.ts'
import { key } from '../../../../storage/keyspace.ts'
import { type Publication, publication } from '../../../../storage/records.ts'
import type { Store } from '../../../../storage/store.ts'
import type { Clock } from '../../../../protocols/clock.ts'
import { inOrder, Tasks } from '../../../base/tasks.ts'

type Ports = {
  readonly clock: Clock
  readonly gateway: Gateway
  readonly manifests: Pick<ManifestStore, 'get'>
  readonly store: Store
  readonly events: Events
}

type Use = (image: ImageId) => { release(): void }

/** Of this site. */
type Budget = { isMetered(): boolean; isSpent(): boolean; count(bytes: number): void }

/** Between two counts of what was uploaded. */
const BUDGET_MS = 1_000

export type PublishTerms = {
  /** Name of the file in the torrent. */
  readonly name: string
  /** `ADDRESS:PORT`; empty for the configured address. */
  readonly listen: string
  readonly trackers: readonly string[]
  readonly private: boolean
  /** Path of the .torrent file. */
  readonly path: string
}

export type PublishedNow = Publication & Pick<PublicationStatus, 'address' | 'peers' | 'uploadedBytes'>

export class Publications {
  readonly #ports: Ports
  readonly #listen: string
  readonly #tasks: Tasks
  readonly #all = new Map<string, Publication>()
  readonly #use: Use
  readonly #uses = new Map<string, { release(): void }>()
  readonly #budget: Budget
  /** By info hash, as last counted. */
  readonly #uploadedBytes = new Map<string, number>()
  /** Info hashes that are not served because the budget is used up. */
  readonly #paused = new Set<string>()

  /**
   * @param listen The configured address; may be empty. @param use Keeps an image on this peer until it is released.
   */
  constructor(ports: Ports, listen: string, use: Use, budget: Budget) {
    this.#budget = budget
    this.#ports = ports
    this.#listen = listen
    this.#use = use
    this.#tasks = new Tasks(ports.clock)
    for (const [, value] of ports.store.recovered(key('publication'))) {
      const found = publication.decode(value)
      this.#all.set(found.infoHash, found)
    }
  }

  start(): void {
    for (const each of this.#all.values()) {
      this.#uses.set(each.infoHash, this.#use(each.image))
      this.#resume(each)
    }
    this.#heedBudget()
  }

  stop(): void {
    this.#tasks.stop()
  }

  /** The address to publish on, or why this peer cannot publish. */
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

  /** The image must be complete on this peer. */
  publish(
    manifest: Manifest,
    terms: PublishTerms,
    onProgress: (doneBytes: number, totalBytes: number) => void,
    done: Done<PublishedNow>,
  ): { cancel(): void } {
    const address = this.address(terms.listen)
    if (!('listen' in address)) {
      done(failed(address))
      return { cancel: () => {} }
    }
    const pieceBytes = Math.max(pieceBytesFor(manifest.bytes), manifest.chunkBytes)
    return this.#ports.gateway.hash(manifest, pieceBytes, onProgress, (hashed) => {
      if (!hashed.ok) return done(hashed)
      const { bytes, image } = manifest
      const torrent = buildMetainfo({ ...terms, bytes, pieceBytes, pieces: hashed.value })
      const { infoHash } = parseMetainfo(torrent)
      const { trackers, private: isPrivate } = terms
      const record = { image, infoHash, listen: address.listen, trackers: [...trackers], private: isPrivate }
      this.#ports.gateway.saveTorrent(infoHash, torrent, terms.path, (kept) => {
        if (!kept.ok) return done(kept)
        this.#serve(manifest, torrent, record, (served) => {
          if (!served.ok) return done(served)
          this.#record(record, (recorded) => {
            if (!recorded.ok) return done(recorded)
            this.#note(image, `is published on ${served.value.address}`)
            done(ok({ ...record, address: served.value.address, peers: 0, uploadedBytes: 0 }))
          })
        })
      })
    })
  }

  /** Ends all publications of an image. @returns How many there were. */
  unpublish(image: ImageId, done: Done<number>): void {
    const own = [...this.#all.values()].filter((each) => each.image === image)
    const end = ({ infoHash }: Publication, next: Done<void>): void => {
      const { gateway, store } = this.#ports
      // The record goes first, so that the image is not served again after a crash.
      store.write([{ kind: 'del', key: key('publication', infoHash) }], true, (written) => {
        if (!written.ok) return next(written)
        for (const each of [this.#all, this.#paused, this.#uploadedBytes]) each.delete(infoHash)
        this.#uses.get(infoHash)?.release()
        this.#uses.delete(infoHash)
        gateway.unserve(infoHash, (ended) => {
          if (!ended.ok) return next(ended)
          this.#note(image, 'is not published any more')
          gateway.deleteTorrent(infoHash, () => next(ok(undefined)))
        })
      })
    }
    inOrder(own, end, (ended) => done(ended.ok ? ok(own.length) : ended))
  }

  list(done: Done<PublishedNow[]>): void {
    if (this.#all.size === 0) return done(ok([]))
    this.#ports.gateway.publications((served) => {
      const now = served.ok ? served.value : []
      const of = (each: Publication): PublishedNow => {
        const found = now.find(({ infoHash }) => infoHash === each.infoHash)
        const { address = '', peers = 0, uploadedBytes = 0 } = found ?? {}
        return { ...each, address, peers, uploadedBytes }
      }
      done(ok([...this.#all.values()].map(of)))
    })
  }

  /** Replaces an earlier publication of the same torrent, which may have another address. */
  #serve(
    manifest: Manifest,
    torrent: Uint8Array,
    { infoHash, listen }: Publication,
    done: Done<{ address: string }>,
  ) {
    const { gateway } = this.#ports
    const where = parseListen(listen)
    if (where === undefined) return done(failed({ code: 'USAGE', why: `${listen} is not ADDRESS:PORT` }))
    gateway.unserve(infoHash, () => gateway.serve({ manifest, torrent, listen: where }, done))
  }

  #record(record: Publication, done: Done<void>): void {
    const { image, infoHash } = record
    const value = publication.encode(record)
    this.#ports.store.write([{ kind: 'put', key: key('publication', infoHash), value }], true, (written) => {
      if (!written.ok) return done(written)
      this.#all.set(infoHash, record)
      if (!this.#uses.has(infoHash)) this.#uses.set(infoHash, this.#use(image))
      this.#heedBudget()
      done(written)
    })
  }

  #resume(each: Publication): void {
    const { gateway, manifests } = this.#ports
    const retry = (failure: Failure): void => {
      if (this.#tasks.isStopped) return
      this.#note(each.image, `cannot be published on ${each.listen} now: ${describeFailure(failure)}`)
      this.#tasks.after(REPUBLISH_MS, () => this.#resume(each))
    }
    if (this.#tasks.isStopped || this.#all.get(each.infoHash) !== each) return
    manifests.get(each.image, (manifest) => {
      if (!manifest.ok) return retry(manifest.failure)
      gateway.readTorrent(each.infoHash, (torrent) => {
        if (!torrent.ok) return retry(torrent.failure)
        if (this.#tasks.isStopped || this.#all.get(each.infoHash) !== each) return
        this.#serve(manifest.value, torrent.value, each, (served) => {
          if (!served.ok) retry(served.failure)
        })
      })
    })
  }

  /** While there are publications: counts their uploads at a metered site, and pauses them while its budget is used up. */
  #heedBudget(): void {
    if (this.#all.size === 0) return
    this.#tasks.soon('budget', BUDGET_MS, () => {
      if (!this.#budget.isMetered() && this.#paused.size === 0) return this.#heedBudget()
      this.list(
        this.#tasks.guard((listed) => {
          for (const each of listed.ok ? listed.value : []) this.#meter(each)
          this.#heedBudget()
        }),
      )
    })
  }

  #meter({ address, image, infoHash, uploadedBytes }: PublishedNow): void {
    this.#budget.count(Math.max(0, uploadedBytes - (this.#uploadedBytes.get(infoHash) ?? 0)))
    this.#uploadedBytes.set(infoHash, uploadedBytes)
    if (!this.#budget.isSpent()) {
      if (this.#paused.delete(infoHash)) this.#resume(this.#all.get(infoHash) as Publication)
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
