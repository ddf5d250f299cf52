/**
 * Downloads the images on which guests have started early, and tells the driver of each chunk that arrives.
 *
 *   recorded ─▶ downloading ⇄ stalled: tried again ─▶ complete, or not needed any more ─▶ record deleted
 *
 * The download belongs to the image, and not to a VM. So it also completes disks that a restore or a failover has set
 * aside, which may hold the only copy of the guest's writes.
 *
 * Invariant: an image has its record on disk before any disk is made on it, and until all of its chunks are synced.
 */
import type { Result } from '../../../../migration/swarm/download-requests.ts'
import type { Clock } from '../../../../protocols/clock.ts'
import { codec } from '../../../../protocols/codec.ts'
import { describeFailure, type Failure } from '../../../../protocols/errors.ts'
import { type ImageId, imageId, peerId, vmId } from '../../../../protocols/ids.ts'
import { READS_MAX, SOURCES_MAX } from '../../../../protocols/limits.ts'
import { refuse } from '../../../../protocols/outcome.ts'
import { integer, list, type Of, record, text } from '../../../../protocols/shape.ts'
import type { ChunkStore, ManifestStore } from '../../../../storage/images/chunk-store.ts'
import { key } from '../../../../storage/keyspace.ts'
import type { Store } from '../../../../storage/store.ts'
import type { Events } from '../../../base/events/event-log.ts'
import { attempt, cancellable, every, type Routine, Runner, sleep, waitFor } from '../../../base/routine.ts'
import type { ChunkWatcher, Incomplete } from '../../../drivers/disks.ts'
import type { IncompleteMark } from '../../../vm/vm-marks.ts'
import type { Downloads } from './downloads.ts'
import { isFull, type StorageQuota } from './quota.ts'
import { countMissingChunks } from './stored-chunks.ts'

const bytes = integer(0, 2 ** 52)
export const readOrder = list(integer(0, 2 ** 32), READS_MAX)

/** The record `incomplete/<image>`. */
const orderShape = record({
  image: imageId,
  /** The VM that was started on the image, for events. A fork is known only by the VM that it replaces. */
  vm: vmId,
  name: text(256),
  /** The peers that have promised to keep the image. */
  holders: list(peerId, SOURCES_MAX),
  /** The chunks that a drill's guest has read, in order. */
  recorded: readOrder,
  /** The data of all disks of the VM, and the part of this image that was missing at first. */
  totalBytes: bytes,
  missingBytes: bytes,
})
export type IncompleteOrder = Of<typeof orderShape>
const orderRecord = codec('incomplete image', orderShape)

type Ports = {
  readonly chunks: Pick<ChunkStore, 'has'>
  readonly clock: Clock
  readonly downloads: Pick<Downloads, 'download' | 'hurry'>
  readonly events: Events
  readonly manifests: Pick<ManifestStore, 'get'>
  readonly quota: Pick<StorageQuota, 'watch'>
  readonly store: Store
  /** Returns whether anything on this peer refers to the image, or may do so. */
  readonly isNeeded: (image: ImageId) => boolean
  readonly completed: (image: ImageId) => void
}

type Entry = {
  readonly order: IncompleteOrder
  readonly missed: Set<number>
  readonly watchers: Set<ChunkWatcher>
  missingBytes: number
  /** The missing bytes at each of the last checks, oldest first. */
  readonly history: number[]
  /** The reason why the last attempt has ended, until another attempt makes progress. */
  failure?: Failure | undefined
}

const CHECK_MS = 2_000
/** The number of checks over which the speed is measured. It is 0 if nothing has arrived in the last STALLED_CHECKS. */
const HISTORY_MAX = 30
const STALLED_CHECKS = 5
/** The pause between two attempts. It is short, because an attempt without a source itself lasts NO_SOURCE_MS. */
const RETRY_MS = 1_000
const FULL_RETRY_MS = 15_000

export class IncompleteImages implements Incomplete {
  readonly #ports: Ports
  readonly #runner: Runner
  readonly #entries = new Map<ImageId, Entry>()

  constructor(ports: Ports) {
    this.#ports = ports
    this.#runner = new Runner(ports.clock)
    for (const [, value] of ports.store.recovered(key('incomplete'))) this.#enter(orderRecord.decode(value))
  }

  start(): void {
    for (const entry of this.#entries.values()) this.#begin(entry)
  }

  stop(): void {
    this.#runner.stop()
  }

  /** Lets disks be made on an image whose manifest is here, and begins its download. */
  *add(order: IncompleteOrder): Routine {
    const put = {
      kind: 'put',
      key: key('incomplete', order.image),
      value: orderRecord.encode(order),
    } as const
    if (!this.has(order.image)) yield* waitFor((done) => this.#ports.store.write([put], true, done))
    if (!this.has(order.image)) this.#begin(this.#enter(order))
  }

  has(image: ImageId): boolean {
    return this.#entries.has(image)
  }

  need(image: ImageId, indexes: readonly number[]): void {
    for (const index of indexes) this.#entries.get(image)?.missed.add(index)
    this.#ports.downloads.hurry(image, indexes)
  }

  isAwaited(image: ImageId): boolean {
    return (this.#entries.get(image)?.missed.size ?? 0) > 0
  }

  watch(image: ImageId, watcher: ChunkWatcher): () => void {
    const entry = this.#entries.get(image)
    if (entry === undefined) watcher.ended()
    entry?.watchers.add(watcher)
    return () => void entry?.watchers.delete(watcher)
  }

  /** Describes how complete disks on these images are. Returns undefined if they are complete. */
  markOf(images: readonly ImageId[]): IncompleteMark | undefined {
    const entries = [...new Set(images)].flatMap((image) => this.#entries.get(image) ?? [])
    if (entries.length === 0) return undefined
    const sum = (of: (entry: Entry) => number): number => entries.reduce((all, each) => all + of(each), 0)
    const missingBytes = sum((entry) => entry.missingBytes)
    const totalBytes = Math.max(missingBytes, ...entries.map(({ order }) => order.totalBytes))
    const bytesPerMs = sum(speedOf)
    const failure = entries.find((entry) => entry.failure !== undefined)?.failure
    return {
      doneBytes: totalBytes - missingBytes,
      totalBytes,
      ...(bytesPerMs > 0 && { leftMs: 1_000 * Math.ceil(missingBytes / bytesPerMs / 1_000) }),
      ...(failure && stallOf(failure)),
    }
  }

  /** Returns the refusal of work that needs all data of these images, if some data is missing. */
  refusal(vm: string, images: readonly ImageId[]): Failure | undefined {
    const mark = this.markOf(images)
    if (mark === undefined) return undefined
    const { doneBytes, leftMs, totalBytes } = mark
    return { code: 'VM_INCOMPLETE', vm, missingBytes: totalBytes - doneBytes, ...(leftMs && { leftMs }) }
  }

  #enter(order: IncompleteOrder): Entry {
    const { missingBytes } = order
    const entry: Entry = { order, missingBytes, missed: new Set(), watchers: new Set(), history: [] }
    this.#entries.set(order.image, entry)
    return entry
  }

  #begin(entry: Entry): void {
    this.#runner.run(this.#complete(entry), () => {})
  }

  *#complete(entry: Entry): Routine {
    const { completed, events, isNeeded, store } = this.#ports
    const { image, name, vm } = entry.order
    const unneeded = new AbortController()
    using _checks = yield* every(CHECK_MS, () => {
      if (entry.history.push(entry.missingBytes) > HISTORY_MAX) entry.history.shift()
      if (!isNeeded(image)) unneeded.abort()
    })
    for (;;) {
      const outcome = yield* attempt(this.#download(entry, unneeded.signal))
      if (outcome.ok) events.record('vm-complete', { vm, name })
      if (outcome.ok || !isNeeded(image)) break
      // An image that is needed again after its download was cancelled gets a new signal.
      if (unneeded.signal.aborted) return this.#begin(entry)
      entry.failure = outcome.failure
      yield* sleep(isFull(outcome.failure) ? FULL_RETRY_MS : RETRY_MS)
    }
    this.#entries.delete(image)
    // If the deletion is lost, the next start finds the image complete or unused, and deletes the record then.
    store.write([{ kind: 'del', key: key('incomplete', image) }], false, () => {})
    for (const watcher of entry.watchers) watcher.ended()
    completed(image)
  }

  *#download(entry: Entry, unneeded: AbortSignal): Routine {
    const { downloads, quota } = this.#ports
    const { holders, image, name, recorded } = entry.order
    const full = new AbortController()
    const room = quota.watch(`the disks of ${name}`, (failure) => full.abort(failure))
    const onStored = (index: number): void => {
      entry.failure = undefined
      entry.missed.delete(index)
      for (const watcher of entry.watchers) watcher.stored(index)
    }
    const terms = { sources: holders, reader: { missed: entry.missed, recorded, onStored } }
    const outcome = yield* attempt(
      cancellable<Result>(AbortSignal.any([unneeded, full.signal]), (done) =>
        downloads.download(image, terms, {
          onProgress: ({ doneBytes, totalBytes }) => {
            room.check()
            // The first report after a restart is no progress: it counts what has arrived before.
            if (entry.missingBytes === entry.order.missingBytes) entry.history.length = 0
            entry.missingBytes = totalBytes - doneBytes
          },
          done,
        }),
      ),
    )
    room.release()
    if (!outcome.ok) refuse((full.signal.reason as Failure | undefined) ?? outcome.failure)
    // A download of hours does not notice if the disk damages a chunk that has arrived.
    const chunks = yield* countMissingChunks(this.#ports, image)
    if (chunks > 0) refuse({ code: 'CHUNK_MISSING', image, chunks })
  }
}

function stallOf(failure: Failure): Pick<IncompleteMark, 'isFull' | 'stalled'> {
  if (isFull(failure)) return { stalled: 'its host has no room for more', isFull: true }
  return { stalled: failure.code === 'NO_SOURCE' ? 'no holder answers' : describeFailure(failure) }
}

/** Returns the bytes that have arrived in a millisecond of the last minute, or 0 if the download has stalled. */
function speedOf({ history, missingBytes }: Entry): number {
  const first = history[0] ?? missingBytes
  const isStalled = history.length > STALLED_CHECKS && history.at(-STALLED_CHECKS) === missingBytes
  return isStalled || first <= missingBytes ? 0 : (first - missingBytes) / (history.length * CHECK_MS)
}
