/** Finds earlier versions of a disk by their manifests alone: they have most of its chunks at the same indexes. */
import type { ImageId } from '../../protocols/ids.ts'
import { oneByOne } from '../../protocols/tasks.ts'
import type { ManifestStore } from '../../storage/images/chunk-store.ts'
import { chunkCount, type Manifest, nextReadable, readableChunkAt } from '../../storage/images/manifest.ts'

/** The most images that are compared with a disk in the search for its earlier versions. */
const COMPARED_MAX = 64
/**
 * The most chunks of each image that are compared with a disk, in the search for its earlier versions. They are spread
 * over the disk.
 */
const SAMPLES = 256

/** Finds the image that shares the most chunks with `manifest`. It must share more than half of the sampled chunks. */
export function findSimilar(
  manifests: Pick<ManifestStore, 'get'>,
  manifest: Manifest,
  images: readonly ImageId[],
  done: (similar: Manifest | undefined) => void,
): void {
  const samples = samplesOf(manifest)
  let best: Manifest | undefined
  let bestShared = samples.length / 2
  const compare = (image: ImageId, next: () => void): void =>
    manifests.get(image, (found) => {
      const shared = found.ok ? countShared(manifest, found.value, samples) : 0
      if (found.ok && shared > bestShared) [best, bestShared] = [found.value, shared]
      next()
    })
  oneByOne(images.slice(0, COMPARED_MAX), compare, () => done(best))
}

/**
 * Returns the indexes of the chunks to compare. It skips chunks of zeros, so that a sparse disk also has useful
 * samples.
 */
function samplesOf(manifest: Manifest): number[] {
  const count = chunkCount(manifest)
  let samples: number[] = []
  let stride = 1
  for (let index = nextReadable(manifest, 0); index < count; index = nextReadable(manifest, index + stride)) {
    samples.push(index)
    if (samples.length < SAMPLES) continue
    samples = samples.filter((_, nth) => nth % 2 === 0)
    stride *= 2
  }
  return samples
}

/** Counts the sampled chunks that are equal in both images. The images may differ in size, because a disk can grow. */
function countShared(manifest: Manifest, other: Manifest, samples: readonly number[]): number {
  if (manifest.chunkBytes !== other.chunkBytes) return 0
  const count = chunkCount(other)
  return samples.filter(
    (index) => index < count && readableChunkAt(manifest, index) === readableChunkAt(other, index),
  ).length
}
