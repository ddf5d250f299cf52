/**
 * Maintains the chunk store in the background: scrubs it slowly, replaces damaged data with copies from other peers,
 * and collects garbage.
 *
 *   resting ──HOUSEKEEPING_MS──▶ scrubbing (SCRUB_BYTES) ──▶ repairing ──▶ resting
 *                                                                │
 *                 the whole store was read, and COLLECT_MS passed └──▶ collecting garbage ──▶ resting
 *                 or images were deleted, and COLLECT_SOON_MS passed
 *
 * Only one of these activities runs at a time, so maintenance reads at most HOUSEKEEPING_BYTES_PER_SECOND. A store that
 * takes more than one maintenance run to read is read once in SCRUB_PASS_MS, unless it is damaged.
 *
 * An image whose damage no peer can repair is tried again every REPAIR_RETRY_MS. Until then the image stays: a job that
 * needs it fetches the missing chunks as well. When a manifest is damaged, it is fetched first, and its damaged chunks
 * after that. A damaged chunk that no manifest refers to is not replaced.
 */
import type { ImageId } from '../../../../protocols/ids.ts'
import {
  COLLECT_LIVE_MAX,
  COLLECT_MS,
  COLLECT_SOON_MS,
  HOUSEKEEPING_BYTES_PER_SECOND,
  HOUSEKEEPING_MS,
  REPAIR_RETRY_MS,
  SCRUB_BYTES,
  SCRUB_PASS_MS,
} from '../../../../protocols/limits.ts'
import type { Clock } from '../../../../protocols/clock.ts'
import type { Cost } from '../../../../protocols/move/messages.ts'
import { must, refuse } from '../../../../protocols/outcome.ts'
import { type Missing, missingOf } from '../../../../migration/availability/missing-chunks.ts'
import { isSameSize } from '../../../../storage/images/changes.ts'
import type {
  ChunkStore,
  Collected,
  ManifestStore,
  Scrubbed,
} from '../../../../storage/images/chunk-store.ts'
import type { Manifest } from '../../../../storage/images/manifest.ts'
import type { Events } from '../../../base/events/event-log.ts'
import { attempt, type Routine, waitFor } from '../../../base/routine.ts'
import { shortened } from '../../../base/text.ts'
import type { Counters } from '../../../observation/counters.ts'
import type { DamagedImages } from './damaged-images.ts'
import type { Pull } from './downloads.ts'
import type { GarbageCollection } from './garbage-collection.ts'
import { readManifest } from './stored-chunks.ts'
import type { Loop } from '../../../toolkit/loops.ts'
import { many } from '../../../../protocols/wording/plural.ts'

/** The longest list of affected VMs and recovery points in one event, in characters. */
const USERS_LENGTH_MAX = 300

type Ports = {
  readonly clock: Clock
  readonly chunks: Pick<ChunkStore, 'has' | 'scrub'>
  readonly manifests: ManifestStore
  readonly events: Events
  /** A hook that is called before each maintenance run. */
  readonly tidy?: () => void
  readonly damage: DamagedImages
  /** Describes the VMs, recovery points and other users that need an image, in words for an operator. */
  readonly usersOf?: (image: ImageId) => readonly string[]
}

/**
 * An image that waits for repair. `bytes` is its size if it has damaged chunks, and `undefined` if its manifest is
 * damaged.
 */
type DamagedImage = { readonly bytes: number | undefined; retryAtMs: number }

export const STORE_MAINTENANCE: Loop<{ readonly retention: { readonly maintenance: StoreMaintenance } }> = {
  name: 'store-maintenance',
  on: 'every-peer',
  outlastsRemoval: true,
  due: () => true,
  delayMs: HOUSEKEEPING_MS,
  run: ({ retention }) => retention.maintenance.maintain(),
}

export class StoreMaintenance {
  readonly #ports: Ports
  readonly #garbage: Pick<GarbageCollection, 'collect' | 'hasGarbage'>
  readonly #pull: Pull
  readonly #counts: Counters
  readonly #damagedImages = new Map<ImageId, DamagedImage>()
  /** The number of damaged chunks at the last maintenance run. */
  #damagedChunks = 0
  #collectAtMs: number
  /** The earliest time at which the chunks of deleted images are collected. */
  #collectSoonMs = 0
  #isFailing = false
  /** The current pass of the scrub began at this time. The field is undefined between passes. */
  #passBeganMs: number | undefined
  #nextPassMs = 0

  constructor(
    ports: Ports,
    garbage: Pick<GarbageCollection, 'collect' | 'hasGarbage'>,
    pull: Pull,
    counts: Counters,
  ) {
    this.#ports = ports
    this.#garbage = garbage
    this.#pull = pull
    this.#counts = counts
    this.#collectAtMs = ports.clock.nowMs()
  }

  *maintain(): Routine {
    this.#ports.tidy?.()
    const hasPassEnded = yield* this.#scrub()
    const nowMs = this.#ports.clock.nowMs()
    const isDaily = hasPassEnded && nowMs >= this.#collectAtMs
    const isDue = isDaily || (this.#garbage.hasGarbage && nowMs >= this.#collectSoonMs)
    yield* this.#noteDamage()
    yield* this.#repair()
    if (this.#damagedChunks > 0) yield* this.#noteDamage()
    if (isDue) yield* this.#collect(isDaily)
  }

  /**
   * Scrubs the next part of the chunk store, unless the next pass over the whole store is not due yet. Returns whether
   * a pass has ended.
   */
  *#scrub(): Routine<boolean> {
    const { chunks, clock } = this.#ports
    const nowMs = clock.nowMs()
    if (this.#passBeganMs === undefined && nowMs < this.#nextPassMs && this.#damagedChunks === 0) return false
    const part = { bytesMax: SCRUB_BYTES, bytesPerSecondMax: HOUSEKEEPING_BYTES_PER_SECOND }
    const scrubbed = yield* attempt(waitFor<Scrubbed>((done) => chunks.scrub(part, done)))
    // A lasting failure is recorded only once, instead of every minute.
    if (!scrubbed.ok && !this.#isFailing)
      this.#note('chunks', `reading the store again failed: ${scrubbed.failure.code}`)
    this.#isFailing = !scrubbed.ok
    const { bytes, wrapped } = must(scrubbed)
    this.#counts.grow('godwit_store_scrubbed_bytes_total', bytes)
    if (wrapped && this.#passBeganMs !== undefined) this.#nextPassMs = this.#passBeganMs + SCRUB_PASS_MS
    this.#passBeganMs = wrapped ? undefined : (this.#passBeganMs ?? nowMs)
    return wrapped
  }

  /** Queues for repair the damage that the scrub or any other reader has found, including damage found before a restart. */
  *#noteDamage(): Routine {
    const { damage } = this.#ports
    yield* attempt(damage.refresh())
    const found = damage.chunkCount - this.#damagedChunks
    this.#damagedChunks = damage.chunkCount
    if (found > 0) {
      this.#counts.grow('godwit_store_damaged_chunks_total', found)
      this.#note(
        'chunks',
        `the disk has damaged ${many(found, 'chunk')}, of ${many(damage.images.size, 'image')}`,
      )
    }
    for (const [image, bytes] of damage.images)
      if (!this.#damagedImages.has(image)) this.#damagedImages.set(image, { bytes, retryAtMs: 0 })
  }

  /**
   * Repairs one image after the other. The store has dropped the damaged chunks, so a download fetches them. Thousands
   * of recovery points may share a chunk, so each image is compared with `complete`, the last image that was found to
   * lack nothing. A download that finds no source takes long, so after HOUSEKEEPING_MS the remaining images wait for
   * the next run, and the scrub and the collection continue.
   */
  *#repair(): Routine {
    const { chunks, clock, manifests } = this.#ports
    const endMs = clock.nowMs() + HOUSEKEEPING_MS
    const damagedChunks = this.#damagedChunks
    let complete: Manifest | undefined
    function* needsChunks(image: ImageId): Routine<boolean> {
      const found = yield* attempt(readManifest(manifests, image))
      if (!found.ok) return false
      const like = complete && isSameSize(complete, found.value) ? complete : undefined
      const missing = yield* attempt(waitFor<Missing>((done) => missingOf(found.value, chunks, done, like)))
      if (!missing.ok) return true
      if (missing.value.count === 0) complete = found.value
      // If more chunks are missing than were damaged, the image was never complete here, and is not completed now.
      return missing.value.count > 0 && missing.value.count <= damagedChunks
    }
    for (let due = this.#nextToRepair(); due !== undefined; due = this.#nextToRepair()) {
      const [image, damaged] = due
      if (damaged.bytes === undefined || (yield* needsChunks(image))) {
        yield* this.#fetch(image, damaged)
        complete = undefined
        if (clock.nowMs() >= endMs) return
      } else this.#damagedImages.delete(image)
    }
  }

  #nextToRepair(): [ImageId, DamagedImage] | undefined {
    const nowMs = this.#ports.clock.nowMs()
    for (const image of this.#ports.manifests.damaged()) {
      const known = this.#damagedImages.get(image)
      if (known !== undefined && known.bytes === undefined) continue
      this.#note(image, 'the disk has damaged the manifest of this image')
      this.#damagedImages.set(image, { bytes: undefined, retryAtMs: 0 })
    }
    return [...this.#damagedImages].find(([, { retryAtMs }]) => retryAtMs <= nowMs)
  }

  /** Fetches the image's manifest if the manifest is damaged, and otherwise its missing chunks. */
  *#fetch(image: ImageId, damaged: DamagedImage): Routine {
    const { bytes } = damaged
    const wanted = bytes === undefined ? { image, bytes: 0, only: 'manifest' as const } : { image, bytes }
    const note = (text: string): void =>
      this.#note(image, `${bytes === undefined ? 'the manifest of this' : 'the'} image ${text}`)
    const outcome = yield* attempt(waitFor<Cost>((done) => this.#pull({ images: [wanted] }, () => {}, done)))
    if (!outcome.ok) {
      damaged.retryAtMs = this.#ports.clock.nowMs() + REPAIR_RETRY_MS
      // The image moves to the end of the map, so that images that have not been tried go first.
      this.#damagedImages.delete(image)
      this.#damagedImages.set(image, damaged)
      const users = this.#ports.usersOf?.(image) ?? []
      note(
        `stays damaged: ${outcome.failure.code}${users.length === 0 ? '' : `; that harms ${shortened(users.join(', '), USERS_LENGTH_MAX)}`}`,
      )
    } else if (bytes === undefined) {
      // Without the manifest it was unknown which damaged chunks belong to the image, so the image's chunks are checked
      // next.
      this.#damagedImages.set(image, { bytes: 0, retryAtMs: 0 })
      note(`was fetched again, ${outcome.value.wireBytes} bytes`)
    } else {
      this.#damagedImages.delete(image)
      note(`was repaired with ${outcome.value.dedupBytes} bytes from ${many(outcome.value.sources, 'peer')}`)
    }
  }

  *#collect(isDaily: boolean): Routine {
    if (isDaily) this.#collectAtMs = this.#ports.clock.nowMs() + COLLECT_MS
    const { hasGarbage } = this.#garbage
    this.#garbage.hasGarbage = false
    const options = {
      liveMax: COLLECT_LIVE_MAX,
      bytesPerSecondMax: HOUSEKEEPING_BYTES_PER_SECOND,
      renew: isDaily,
      yields: true,
    }
    const outcome = yield* attempt(waitFor<Collected>((done) => this.#garbage.collect(options, done)))
    this.#collectSoonMs = this.#ports.clock.nowMs() + COLLECT_SOON_MS
    if (outcome.ok) {
      const { bytes, chunks } = outcome.value
      this.#counts.grow('godwit_store_collected_bytes_total', bytes)
      // Only the daily garbage collection is recorded as an event, because expiring recovery points would fill the
      // journal with these notes.
      if (chunks > 0 && isDaily)
        this.#note(
          'chunks',
          `${many(chunks, 'chunk')} that no image contains ${chunks === 1 ? 'was' : 'were'} deleted: ${bytes} bytes`,
        )
    } else if (outcome.failure.code === 'CANCELLED') {
      if (isDaily) this.#collectAtMs = this.#ports.clock.nowMs()
      this.#garbage.hasGarbage ||= hasGarbage
    } else {
      this.#note('chunks', `collecting garbage failed: ${outcome.failure.code}`)
      refuse(outcome.failure)
    }
  }

  #note(subject: string, text: string): void {
    this.#ports.events.record('store-note', { subject, text })
  }
}
