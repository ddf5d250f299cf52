/**
 * Counts how much of each image this peer holds. A count looks up every chunk, which takes seconds for a large image.
 * So the count is cached, also across restarts, and repeated only when it may have changed:
 *
 *   unknown ──count──▶ complete ──the disk has damaged it──▶ unknown
 *               └────▶ incomplete ──the store has grown──▶ counted again; until then the earlier count is shown
 */
import type { ImageId } from '../../../../protocols/ids.ts'
import type { ChunkStore, ManifestStore } from '../../../../storage/images/chunk-store.ts'
import { chunkCount } from '../../../../storage/images/manifest.ts'
import { type HeldImage, heldIn, heldOp, notHeldOp } from '../../../../storage/records.ts'
import type { Store } from '../../../../storage/store.ts'
import { attempt, type Branch, type Routine, spawn, within } from '../../../base/routine.ts'
import { countStoredChunks, readManifest } from './stored-chunks.ts'

type Ports = {
  readonly chunks: Pick<ChunkStore, 'bytes' | 'sizes'>
  readonly manifests: Pick<ManifestStore, 'get' | 'has' | 'list'>
  readonly store: Store
}

/** The longest time that `list` waits while the stored chunks of images are being counted. */
const WAIT_MS = 100

export class HeldImages {
  readonly #ports: Ports
  readonly #held: Map<ImageId, HeldImage>
  /** The images whose stored chunks wait to be counted, one image after the other. */
  readonly #queue = new Set<ImageId>()
  #counting: Branch<void> | undefined

  constructor(ports: Ports) {
    this.#ports = ports
    this.#held = new Map(heldIn(ports.store).map((held) => [held.image, held]))
  }

  /**
   * Returns the cached count of each image's stored chunks, after counting the images that have no current count. A
   * count that takes longer than WAIT_MS is missing or outdated in the result.
   *
   * @param images The images to count. A peer may hold thousands of other images for recovery points.
   */
  *list(images = this.#ports.manifests.list()): Routine<ReadonlyMap<ImageId, HeldImage>> {
    this.forgetDeleted()
    for (const image of images)
      if (this.#ports.manifests.has(image) && !this.#isCurrent(image)) this.#queue.add(image)
    if (this.#counting === undefined || this.#counting.outcome !== undefined)
      this.#counting = yield* spawn(this.#countQueued())
    if (this.#counting.outcome === undefined) yield* within(WAIT_MS, this.#counting.join())
    return this.#held
  }

  /** Counts an image's stored chunks and caches the result. Fails if the manifest is missing or damaged. */
  *count(image: ImageId): Routine<HeldImage> {
    const { chunks, manifests, store } = this.#ports
    const manifest = yield* readManifest(manifests, image)
    const storeBytes = chunks.bytes()
    const stored = yield* countStoredChunks(manifest, chunks)
    const held = { image, chunks: chunkCount(manifest), storeBytes, ...stored }
    this.#held.set(image, held)
    store.write([heldOp(held)], false, () => {})
    return held
  }

  forgetDeleted(): void {
    for (const image of this.#held.keys()) if (!this.#ports.manifests.has(image)) this.forget(image)
  }

  forget(image: ImageId): void {
    if (this.#held.delete(image)) this.#ports.store.write([notHeldOp(image)], false, () => {})
  }

  /**
   * Returns whether the cached count of an image's stored chunks is still valid. A complete image stays complete,
   * because garbage collection keeps the chunks of every manifest.
   */
  #isCurrent(image: ImageId): boolean {
    const held = this.#held.get(image)
    return held !== undefined && (held.missing === 0 || held.storeBytes === this.#ports.chunks.bytes())
  }

  /** Counts the stored chunks of the queued images, including images that are queued meanwhile. */
  *#countQueued(): Routine {
    for (const image of this.#queue) {
      this.#queue.delete(image)
      yield* attempt(this.count(image))
    }
  }
}
