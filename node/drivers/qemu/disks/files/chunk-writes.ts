/** Writes chunks of an image into a disk that no guest uses, through a qemu-nbd process. */
import { mapAtOnce } from '../../../../../storage/files/system/at-once.ts'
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

/**
 * The number of chunks that are read, decompressed and written in parallel. It keeps two cores and a disk busy, with 8
 * MiB of memory.
 */
const PARALLEL_CHUNKS = 8
/** QEMU's default cluster size. A cluster that equals the base is not written, and so takes no space in the overlay. */
const CLUSTER_BYTES = 64 * 1024

/**
 * Writes the image's chunks at `indexes` into an overlay, and resolves when they are on disk. The store `chunks` must
 * have every chunk that is not all zeros. `place` is the folder for temporary files.
 */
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
  const rooms: Buffer[] = []
  const write = async (index: number): Promise<void> => {
    signal.throwIfAborted()
    const room = rooms.pop() ?? Buffer.alloc(2 * manifest.chunkBytes)
    await writeChunk(disk, manifest, index, chunks, room)
    rooms.push(room)
    onProgress(++written * manifest.chunkBytes, indexes.length * manifest.chunkBytes)
  }
  await mapAtOnce(indexes, write, PARALLEL_CHUNKS)
  await disk.flush()
}

/** @param room A buffer for two chunks. */
async function writeChunk(
  disk: NbdExport,
  manifest: Manifest,
  index: number,
  chunks: ChunkStore,
  room: Buffer,
): Promise<void> {
  const position = index * manifest.chunkBytes
  // The disk may be longer than the image. The part beyond the image is filled with zeros.
  const length = Math.min(manifest.chunkBytes, disk.bytes - position)
  const before = room.subarray(0, length)
  const after = room.subarray(length, 2 * length)
  noteBulk(length)
  const id = chunkAt(manifest, index)
  const read = disk.read(position, before)
  read.catch(() => {})
  const content = id === undefined ? undefined : await contentOf(manifest, chunks, id, index)
  after.fill(0, content?.length)
  if (content !== undefined) {
    after.set(content)
    free(content)
  }
  await read
  await Promise.all(
    changedRuns(before, after).map(([from, to]) => disk.write(position + from, after.subarray(from, to))),
  )
}

/**
 * Returns the runs of clusters that differ. Each cluster of zeros is a separate run, because QEMU allocates no space
 * for a write that contains only zeros.
 */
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
