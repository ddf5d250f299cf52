/** Finds earlier versions of a disk by their manifests alone: they have most of its chunks at the same places. */
import type { ImageId } from '../../protocols/ids.ts'
import { oneByOne } from '../../protocols/tasks.ts'
import type { ManifestStore } from '../../storage/images/chunk-store.ts'
import { chunkCount, type Manifest, nextReadable, readableChunkAt } from '../../storage/images/manifest.ts'

/** Images that are compared with the disk. */
const COMPARED_MAX = 64
/** Chunks compared, spread over the disk. */
const SAMPLES = 256

/** The one of `images` that shares most chunks with `manifest`, if that is more than half of them. */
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

/** Indexes of chunks that are not zeros, so that a sparse disk has samples too. */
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

/** A disk may have grown since. */
function countShared(manifest: Manifest, other: Manifest, samples: readonly number[]): number {
  if (manifest.chunkBytes !== other.chunkBytes) return 0
  const count = chunkCount(other)
  return samples.filter(
    (index) => index < count && readableChunkAt(manifest, index) === readableChunkAt(other, index),
  ).length
}
