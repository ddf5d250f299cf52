/** Writes chunks of an image into a disk that no guest uses, through a qemu-nbd process. */
import { GodwitError } from '../../../protocols/errors.ts'
import { free } from '../../../protocols/buffers.ts'
import { contentOf } from '../../../storage/files/export.ts'
import type { ChunkStore } from '../../../storage/images/chunk-store.ts'
import { chunkAt, type Manifest } from '../../../storage/images/manifest.ts'
import type { NbdExport } from '../../../storage/nbd/client.ts'
import { openOverlay } from './overlays.ts'

/** Chunks read, unpacked and written at once: enough for two cores and a disk, with 8 MiB of memory. */
const PARALLEL_CHUNKS = 8
/** QEMU's default. What is equal to the base in a whole cluster takes no room in the overlay. */
const CLUSTER_BYTES = 64 * 1024
const ZEROS = Buffer.alloc(CLUSTER_BYTES)

type Overlay = {
  readonly path: string
  readonly bytes: number
  /** What serves its base until the file is complete. */
  readonly socket: string | undefined
  /** For temporary files. */
  readonly place: string
}

/** Returns when they are on disk. `chunks` has what is not zeros. */
export async function writeChunks(
  overlay: Overlay,
  manifest: Manifest,
  indexes: readonly number[],
  chunks: ChunkStore,
  signal: AbortSignal,
): Promise<void> {
  const { path } = overlay
  const hold = chunks.hold()
  const disk = await openOverlay({
    ...overlay,
    args: ['--discard=unmap', '--detect-zeroes=unmap'],
    contexts: [],
    isWritable: true,
    inUse: () => new GodwitError({ code: 'IO', path, why: 'another process uses it' }),
    refused: (why) => new GodwitError({ code: 'IO', path, why }),
  }).catch((error: unknown) => {
    hold.release()
    throw error
  })
  try {
    let next = 0
    const work = async (): Promise<void> => {
      while (next < indexes.length) {
        signal.throwIfAborted()
        await writeChunk(disk, manifest, indexes[next++] as number, chunks)
      }
    }
    const workers = Array.from({ length: PARALLEL_CHUNKS }, () =>
      work().catch((error: unknown) => {
        next = indexes.length
        throw error
      }),
    )
    const fault = (await Promise.allSettled(workers)).find((each) => each.status === 'rejected')
    if (fault !== undefined) throw fault.reason
    await disk.flush()
  } finally {
    await disk.close()
    hold.release()
  }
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
    const isEmpty = ZEROS.compare(after, at, end, 0, end - at) === 0
    const last = runs.at(-1)
    if (!isSame && !isEmpty && isOpen && last !== undefined) last[1] = end
    else if (!isSame) runs.push([at, end])
    isOpen = !isSame && !isEmpty
  }
  return runs
}
