/**
 * Images that downloads of this process have completed. The download of a later image of the same disk looks up only the chunks
 * that differ. The store drops a chunk that it finds damaged, so after COMPLETE_MS a download looks up all chunks again, and fetches it.
 */
import type { ImageId } from '../../protocols/ids.ts'
import { COMPLETE_IMAGES_MAX, COMPLETE_MS } from '../../protocols/limits.ts'

export class CompleteImages {
  /** When all of its chunks were looked up, some of them for an earlier image. The oldest image first. */
  readonly #checkedMs = new Map<ImageId, number>()

  /** Undefined when the image is not known to be complete. */
  checkedMs(image: ImageId, nowMs: number): number | undefined {
    const checkedMs = this.#checkedMs.get(image)
    return checkedMs !== undefined && nowMs - checkedMs < COMPLETE_MS ? checkedMs : undefined
  }

  add(image: ImageId, checkedMs: number): void {
    this.#checkedMs.delete(image)
    this.#checkedMs.set(image, checkedMs)
    for (const oldest of this.#checkedMs.keys()) {
      if (this.#checkedMs.size <= COMPLETE_IMAGES_MAX) break
      this.#checkedMs.delete(oldest)
    }
  }

  forget(image: ImageId): void {
    this.#checkedMs.delete(image)
  }
}
