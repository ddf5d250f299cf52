/**
 * How much of each image this peer holds. A count looks up every chunk, which takes seconds for a large image. So it is
 * kept, also across restarts, and repeated only when it may have changed:
 *
 *   unknown ──count──▶ complete ──the disk has damaged it──▶ unknown
 *               └────▶ incomplete ──the store has grown──▶ counted again; until then the earlier count is shown
 */
import type { Clock } from '../../../../protocols/clock.ts'
import type { ImageId } from '../../../../protocols/ids.ts'
import { type Done, ok } from '../../../../protocols/outcome.ts'
import type { ChunkStore, ManifestStore } from '../../../../storage/images/chunk-store.ts'
import { chunkCount } from '../../../../storage/images/manifest.ts'
import { type HeldImage, heldIn, heldOp, notHeldOp } from '../../../../storage/records.ts'
import type { Store } from '../../../../storage/store.ts'
import { countStoredChunksCb } from './stored-chunks.ts'

type Ports = {
  readonly chunks: Pick<ChunkStore, 'bytes' | 'sizes'>
  readonly clock: Clock
  readonly manifests: Pick<ManifestStore, 'get' | 'has' | 'list'>
  readonly store: Store
}

/** Longest wait of a list for counts in progress. */
const WAIT_MS = 100

export class HeldImages {
  readonly #ports: Ports
  readonly #held: Map<ImageId, HeldImage>
  /** To be counted, one after the other. */
  readonly #queue = new Set<ImageId>()
  #isCounting = false
  readonly #waiting = new Set<() => void>()

  constructor(ports: Ports) {
    this.#ports = ports
    this.#held = new Map(heldIn(ports.store).map((held) => [held.image, held]))
  }

  /**
   * Counts what is not known yet. What takes longer than WAIT_MS is missing in the answer, or may be outdated there.
   *
   * @param images Those to count. A peer may hold thousands of others, for recovery points.
   */
  list(done: (held: ReadonlyMap<ImageId, HeldImage>) => void, images = this.#ports.manifests.list()): void {
    this.forgetDeleted()
    for (const image of images)
      if (this.#ports.manifests.has(image) && !this.#isCurrent(image)) this.#queue.add(image)
    this.#countNext()
    if (!this.#isCounting) return done(this.#held)
    const timer = this.#ports.clock.after(WAIT_MS, () => end())
    const end = (): void => {
      timer.cancel()
      if (this.#waiting.delete(end)) done(this.#held)
    }
    this.#waiting.add(end)
  }

  /** Counts again. Fails when the manifest is not here, or damaged. */
  count(image: ImageId, done: Done<HeldImage>): void {
    const { chunks, manifests, store } = this.#ports
    manifests.get(image, (manifest) => {
      if (!manifest.ok) return done(manifest)
      const storeBytes = chunks.bytes()
      countStoredChunksCb(manifest.value, chunks, (stored) => {
        if (!stored.ok) return done(stored)
        const held = { image, chunks: chunkCount(manifest.value), storeBytes, ...stored.value }
        this.#held.set(image, held)
        store.write([heldOp(held)], false, () => {})
        done(ok(held))
      })
    })
  }

  forgetDeleted(): void {
    for (const image of this.#held.keys()) if (!this.#ports.manifests.has(image)) this.forget(image)
  }

  forget(image: ImageId): void {
    if (this.#held.delete(image)) this.#ports.store.write([notHeldOp(image)], false, () => {})
  }

  /** Garbage collection keeps the chunks of every manifest, so an image stays complete. */
  #isCurrent(image: ImageId): boolean {
    const held = this.#held.get(image)
    return held !== undefined && (held.missing === 0 || held.storeBytes === this.#ports.chunks.bytes())
  }

  #countNext(): void {
    if (this.#isCounting) return
    const [image] = this.#queue
    if (image === undefined) {
      for (const end of this.#waiting) end()
      return
    }
    this.#queue.delete(image)
    this.#isCounting = true
    this.count(image, () => {
      this.#isCounting = false
      this.#countNext()
    })
  }
}
