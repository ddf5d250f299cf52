/**
 * Remembers the images that downloads of this process have completed. The download of a later image of the same disk
 * looks up only the chunks that differ. The store drops a chunk that it finds damaged, so after COMPLETE_MS a download
 * looks up all chunks again, and fetches any dropped chunk.
 */
import type { ImageId } from '../../protocols/ids.ts'
import { COMPLETE_IMAGES_MAX, COMPLETE_MS } from '../../protocols/limits.ts'

export class CompleteImages {
  /**
   * The time at which each image's chunks were last all looked up, possibly as part of an earlier image. The oldest
   * image comes first.
   */
  readonly #checkedMs = new Map<ImageId, number>()

  /** Returns when the image was found complete, or undefined if that was never or more than COMPLETE_MS ago. */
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
