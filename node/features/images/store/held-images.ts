/**
 * How much of each image this peer holds. A count looks up every chunk, which takes seconds for a large image. So it is
 * kept, also across restarts, and repeated only when it may have changed:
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

/** Longest wait of a list for counts in progress. */
const WAIT_MS = 100

export class HeldImages {
  readonly #ports: Ports
  readonly #held: Map<ImageId, HeldImage>
  /** To be counted, one after the other. */
  readonly #queue = new Set<ImageId>()
  #counting: Branch<void> | undefined

  constructor(ports: Ports) {
    this.#ports = ports
    this.#held = new Map(heldIn(ports.store).map((held) => [held.image, held]))
  }

  /**
   * Counts what is not known yet. What takes longer than WAIT_MS is missing in the answer, or may be outdated there.
   *
   * @param images Those to count. A peer may hold thousands of others, for recovery points.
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

  /** Counts again. Fails when the manifest is not here, or damaged. */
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

  /** Garbage collection keeps the chunks of every manifest, so an image stays complete. */
  #isCurrent(image: ImageId): boolean {
    const held = this.#held.get(image)
    return held !== undefined && (held.missing === 0 || held.storeBytes === this.#ports.chunks.bytes())
  }

  /** It also counts the images that are queued meanwhile. */
  *#countQueued(): Routine {
    for (const image of this.#queue) {
      this.#queue.delete(image)
      yield* attempt(this.count(image))
    }
  }
}
