/** Writes chunks of an image into a disk that no guest uses, through a qemu-nbd process. */
import { noteBulk } from '../../../../../protocols/engine-flags.ts'
import { GodwitError } from '../../../../../protocols/errors.ts'
import { free } from '../../../../../protocols/buffers.ts'
import { contentOf } from '../../../../../storage/files/export/export.ts'
import type { ChunkStore } from '../../../../../storage/images/chunk-store.ts'
import { chunkAt, type Manifest } from '../../../../../storage/images/manifest.ts'
import type { NbdExport } from '../../../../../storage/nbd/client.ts'
import type { OnProgress } from '../../../common/work.ts'
import { isZeros } from '../../../../../storage/zeros.ts'
import { openOverlay, type Overlay } from './overlays.ts'

/** Chunks read, unpacked and written at once: enough for two cores and a disk, with 8 MiB of memory. */
const PARALLEL_CHUNKS = 8
/** QEMU's default. What is equal to the base in a whole cluster takes no room in the overlay. */
const CLUSTER_BYTES = 64 * 1024

/** Returns when they are on disk. `chunks` has what is not zeros. `place` is for temporary files. */
export async function writeChunks(
  { place, ...overlay }: Overlay & { readonly place: string },
  manifest: Manifest,
  indexes: readonly number[],
  chunks: ChunkStore,
  { onProgress, signal }: { readonly onProgress: OnProgress; readonly signal: AbortSignal },
): Promise<void> {
  let written = 0
  await using stack = new AsyncDisposableStack()
  stack.adopt(chunks.hold(), (hold) => hold.release())
  const disk = await openOverlay(overlay, {
    args: ['--discard=unmap', '--detect-zeroes=unmap'],
    contexts: [],
    isWritable: true,
    place,
    inUse: () => new GodwitError({ code: 'IO', path: overlay.path, why: 'another process uses it' }),
  })
  stack.defer(() => disk.close())
  // The workers share it. A worker that fails closes it, which ends the others.
  const left = indexes.values().map((index) => () => writeChunk(disk, manifest, index, chunks))
  const workers = Array.from({ length: PARALLEL_CHUNKS }, async () => {
    for (const write of left) {
      signal.throwIfAborted()
      await write()
      onProgress(++written * manifest.chunkBytes, indexes.length * manifest.chunkBytes)
    }
  })
  // All of them end before the disk is closed.
  await Promise.allSettled(workers)
  await Promise.all(workers)
  await disk.flush()
}

async function writeChunk(
  disk: NbdExport,
  manifest: Manifest,
  index: number,
  chunks: ChunkStore,
): Promise<void> {
  const position = index * manifest.chunkBytes
  // The disk may be longer than the image; there it has zeros.
  const length = Math.min(manifest.chunkBytes, disk.bytes - position)
  const [before, after] = [Buffer.alloc(length), Buffer.alloc(length)]
  noteBulk(length)
  const id = chunkAt(manifest, index)
  const read = disk.read(position, before)
  read.catch(() => {})
  if (id !== undefined) {
    const content = await contentOf(manifest, chunks, id, index)
    after.set(content)
    free(content)
  }
  await read
  await Promise.all(
    changedRuns(before, after).map(([from, to]) => disk.write(position + from, after.subarray(from, to))),
  )
}

/** Where clusters differ. Those of zeros are apart, because QEMU stores a write of zeros alone without content. */
function changedRuns(before: Buffer, after: Buffer): [from: number, to: number][] {
  const runs: [number, number][] = []
  let isOpen = false
  for (let at = 0; at < after.length; at += CLUSTER_BYTES) {
    const end = Math.min(at + CLUSTER_BYTES, after.length)
    const isSame = before.compare(after, at, end, at, end) === 0
    const isEmpty = isZeros(after, at, end)
    const last = runs.at(-1)
    if (!isSame && !isEmpty && isOpen && last !== undefined) last[1] = end
    else if (!isSame) runs.push([at, end])
    isOpen = !isSame && !isEmpty
  }
  return runs
}
