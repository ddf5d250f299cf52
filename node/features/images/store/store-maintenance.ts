/**
 * Maintains the chunk store in the background: reads it again slowly, replaces what the disk has damaged by copies from
 * other peers, and collects garbage.
 *
 *   resting ──HOUSEKEEPING_MS──▶ scrubbing (SCRUB_BYTES) ──▶ repairing ──▶ resting
 *                                                                │
 *                 the whole store was read, and COLLECT_MS passed └──▶ collecting garbage ──▶ resting
 *                 or images were deleted, and COLLECT_SOON_MS passed
 *
 * One of these runs at a time, so maintenance reads at most HOUSEKEEPING_BYTES_PER_SECOND.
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
} from '../../../../protocols/limits.ts'
import type { Clock } from '../../../../protocols/clock.ts'
import type { Done } from '../../../../protocols/outcome.ts'
import { type Missing, missingOf } from '../../../../migration/availability/missing-chunks.ts'
import { isSameSize } from '../../../../storage/images/changes.ts'
import { ChunkNames } from '../../../../storage/images/chunk-names.ts'
import type { ChunkStore, ManifestStore } from '../../../../storage/images/chunk-store.ts'
import type { Manifest } from '../../../../storage/images/manifest.ts'
import { imagesWith } from '../../../../storage/images/mark.ts'
import type { Events } from '../../../base/events/event-log.ts'
import type { Counters } from '../../../observation/counters.ts'
import type { Pull } from './downloads.ts'
import { Tasks } from '../../../base/tasks.ts'
import type { GarbageCollection } from './garbage-collection.ts'

type Ports = {
  readonly clock: Clock
  readonly chunks: Pick<ChunkStore, 'has' | 'scrub'>
  readonly manifests: ManifestStore
  readonly events: Events
  /** Called before each turn. */
  readonly tidy?: () => void
  readonly imageDamaged?: (image: ImageId) => void
}

/** `bytes`: the size of an image with damaged chunks; undefined when its manifest is damaged. */
type DamagedImage = { readonly bytes: number | undefined; retryAtMs: number }

export class StoreMaintenance {
  readonly #ports: Ports
  readonly #garbage: Pick<GarbageCollection, 'collect' | 'hasGarbage'>
  readonly #pull: Pull
  readonly #counts: Counters
  readonly #tasks: Tasks
  readonly #damagedImages = new Map<ImageId, DamagedImage>()
  /** Number of damaged chunks found since the start of this peer. */
  #damagedChunks = 0
  #collectAtMs: number
  /** The earliest time to collect what deleted images have left. */
  #collectSoonMs = 0
  #isFailing = false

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
    this.#tasks = new Tasks(ports.clock)
    this.#collectAtMs = ports.clock.nowMs()
  }

  start(): void {
    this.#tasks.after(HOUSEKEEPING_MS, () => this.#scrub())
  }

  stop(): void {
    this.#tasks.stop()
  }

  #scrub(): void {
    this.#ports.tidy?.()
    const part = { bytesMax: SCRUB_BYTES, bytesPerSecondMax: HOUSEKEEPING_BYTES_PER_SECOND }
    this.#ports.chunks.scrub(part, (outcome) => {
      if (this.#tasks.isStopped) return
      if (!outcome.ok) {
        // Noted once, not every minute.
        if (!this.#isFailing) this.#note('chunks', `reading the store again failed: ${outcome.failure.code}`)
        this.#isFailing = true
        return this.start()
      }
      this.#isFailing = false
      const { bytes, damaged, wrapped } = outcome.value
      this.#counts.grow('godwit_store_scrubbed_bytes_total', bytes)
      this.#counts.grow('godwit_store_damaged_chunks_total', damaged.length)
      this.#damagedChunks += damaged.length
      const nowMs = this.#ports.clock.nowMs()
      const isDaily = wrapped && nowMs >= this.#collectAtMs
      const isDue = isDaily || (this.#garbage.hasGarbage && nowMs >= this.#collectSoonMs)
      const then = (): void => (isDue ? this.#collect(isDaily) : this.start())
      if (damaged.length === 0) return this.#repair(then)
      const chunks = new ChunkNames()
      for (const id of damaged) chunks.add(id)
      imagesWith(chunks, this.#ports.manifests, (found) => {
        if (this.#tasks.isStopped) return
        const images = found.ok ? found.value : []
        this.#note('chunks', `the disk has damaged ${damaged.length} chunks, of ${images.length} images`)
        for (const { image, bytes: size } of images) {
          this.#damagedImages.set(image, { bytes: size, retryAtMs: 0 })
          this.#ports.imageDamaged?.(image)
        }
        this.#repair(then)
      })
    })
  }

  /**
   * Repairs one image after the other. The store has dropped the damaged chunks, so a download fetches them. Thousands of points may
   * share a chunk, so each is compared with `complete`, the last image that was found to lack nothing.
   */
  #repair(then: () => void, complete?: Manifest): void {
    const nowMs = this.#ports.clock.nowMs()
    for (const image of this.#ports.manifests.damaged()) {
      const known = this.#damagedImages.get(image)
      if (known !== undefined && known.bytes === undefined) continue
      this.#note(image, 'the disk has damaged the manifest of this image')
      this.#damagedImages.set(image, { bytes: undefined, retryAtMs: 0 })
    }
    const due = [...this.#damagedImages].find(([, { retryAtMs }]) => retryAtMs <= nowMs)
    if (due === undefined) return then()
    const [image, damaged] = due
    const fetch = this.#tasks.guard(() => this.#fetch(image, damaged, () => this.#repair(then)))
    if (damaged.bytes === undefined) return fetch()
    const skip = (known = complete): void => {
      if (this.#tasks.isStopped) return
      this.#damagedImages.delete(image)
      this.#repair(then, known)
    }
    this.#ports.manifests.get(image, (found) => {
      if (!found.ok) return skip()
      const manifest = found.value
      const checked: Done<Missing> = (missing) => {
        if (missing.ok && missing.value.count === 0) return skip(manifest)
        // If more chunks are missing than were damaged, the image was never complete here, and is not completed now.
        return missing.ok && missing.value.count > this.#damagedChunks ? skip() : fetch()
      }
      missingOf(
        manifest,
        this.#ports.chunks,
        checked,
        complete && isSameSize(complete, manifest) ? complete : undefined,
      )
    })
  }

  /** The manifest if that is damaged, else the chunks. */
  #fetch(image: ImageId, damaged: DamagedImage, then: () => void): void {
    const { bytes } = damaged
    const wanted = bytes === undefined ? { image, bytes: 0, only: 'manifest' as const } : { image, bytes }
    const note = (text: string): void =>
      this.#note(image, `${bytes === undefined ? 'the manifest of this' : 'the'} image ${text}`)
    const fetched: Parameters<Pull>[2] = (outcome) => {
      if (!outcome.ok) {
        damaged.retryAtMs = this.#ports.clock.nowMs() + REPAIR_RETRY_MS
        note(`stays damaged: ${outcome.failure.code}`)
      } else if (bytes === undefined) {
        // Damaged chunks of the image could not be assigned to it without its manifest, so its chunks are checked next.
        this.#damagedImages.set(image, { bytes: 0, retryAtMs: 0 })
        note(`was fetched again, ${outcome.value.wireBytes} bytes`)
      } else {
        this.#damagedImages.delete(image)
        note(`was repaired with ${outcome.value.dedupBytes} bytes from ${outcome.value.sources} peers`)
      }
      then()
    }
    this.#pull({ images: [wanted] }, () => {}, this.#tasks.guard(fetched))
  }

  #collect(isDaily: boolean): void {
    if (isDaily) this.#collectAtMs = this.#ports.clock.nowMs() + COLLECT_MS
    const { hasGarbage } = this.#garbage
    this.#garbage.hasGarbage = false
    const options = {
      liveMax: COLLECT_LIVE_MAX,
      bytesPerSecondMax: HOUSEKEEPING_BYTES_PER_SECOND,
      renew: isDaily,
      yields: true,
    }
    this.#garbage.collect(options, (outcome) => {
      if (this.#tasks.isStopped) return
      this.#collectSoonMs = this.#ports.clock.nowMs() + COLLECT_SOON_MS
      if (outcome.ok) {
        const { bytes, chunks } = outcome.value
        this.#counts.grow('godwit_store_collected_bytes_total', bytes)
        // Expired points would fill the journal with these notes.
        if (chunks > 0 && isDaily)
          this.#note('chunks', `${chunks} chunks that no image contains were deleted: ${bytes} bytes`)
      } else if (outcome.failure.code === 'CANCELLED') {
        if (isDaily) this.#collectAtMs = this.#ports.clock.nowMs()
        this.#garbage.hasGarbage ||= hasGarbage
      } else this.#note('chunks', `collecting garbage failed: ${outcome.failure.code}`)
      this.start()
    })
  }

  #note(subject: string, text: string): void {
    this.#ports.events.record('store-note', { subject, text })
  }
}
