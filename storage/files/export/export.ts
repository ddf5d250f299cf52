/** Writes an image as a raw file, or verifies all of its chunks. */
import { setImmediate } from 'node:timers/promises'
import { failureOf, GodwitError } from '../../../protocols/errors.ts'
import { free, giveBack } from '../../../protocols/buffers.ts'
import type { ChunkId } from '../../../protocols/ids.ts'
import { failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import { toPromise } from '../../images/answer-promise.ts'
import { unpack } from '../../images/chunk-content.ts'
import type { ChunkStore } from '../../images/chunk-store.ts'
import {
  chunkAt,
  chunkCount,
  chunkLength,
  type Manifest,
  nextContent,
  pauseAfter,
} from '../../images/manifest.ts'
import { fileFailure, writeWhole } from '../system/durable.ts'
import { writeAt } from '../system/full-writes.ts'

export type ExportOptions = {
  /** Reports the bytes of the disk that are done, and the total. Chunks of zeros count as done. */
  readonly onProgress?: (doneBytes: number, bytes: number) => void
  readonly signal?: AbortSignal
  /**
   * Returns substitute content for the chunk at `index` if that chunk is damaged or missing. Without this function,
   * such a chunk fails the export.
   */
  readonly standIn?: ((index: number) => Promise<Uint8Array>) | undefined
}

/**
 * The number of chunks that are read, unpacked and written at once: enough for two cores and a disk, with 8 MiB of
 * memory.
 */
const PARALLEL_CHUNKS = 8
/** The number of ids that are looked up in the store at once. */
const LOOKUP_IDS = 4_096
/** The most damaged or missing chunks that a result lists by id. Its counts always include all of them. */
const NAMED_MAX = 1_000

/**
 * Writes the disk to a sparse raw file, which appears complete or not at all. Fails with CHUNK_MISSING, or with
 * CHUNK_CORRUPT when a chunk does not match the manifest.
 */
export async function materialise(
  manifest: Manifest,
  chunks: ChunkStore,
  path: string,
  { onProgress, signal, standIn }: ExportOptions = {},
  write = writeWhole<void>,
): Promise<Outcome<void>> {
  const hold = chunks.hold()
  try {
    const missing = standIn ? 0 : await countMissing(manifest, chunks)
    if (missing > 0) return failed({ code: 'CHUNK_MISSING', image: manifest.image, chunks: missing })
    await write(path, async (file) => {
      await file.truncate(manifest.bytes)
      await eachChunk(manifest, { signal, onProgress }, async (id, index) => {
        const content = await contentOf(manifest, chunks, id, index, standIn)
        await writeAt(file, content, index * manifest.chunkBytes)
        free(content)
      })
    })
    return ok(undefined)
  } catch (error) {
    return failed(fileFailure(error, path))
  } finally {
    hold.release()
  }
}

export type Verification = {
  readonly chunks: number
  readonly missing: number
  readonly corrupt: number
  /** The first NAMED_MAX missing or corrupt chunks. */
  readonly bad: readonly ChunkId[]
}

/** Reads and hashes every chunk of an image. */
export async function verifyImage(
  manifest: Manifest,
  chunks: ChunkStore,
  options: ExportOptions = {},
): Promise<Outcome<Verification>> {
  const verified = { chunks: 0, missing: 0, corrupt: 0, bad: [] as ChunkId[] }
  try {
    await eachChunk(manifest, options, async (id, index) => {
      verified.chunks++
      try {
        free(await contentOf(manifest, chunks, id, index))
      } catch (error) {
        const { code } = failureOf(error)
        if (code === 'CHUNK_MISSING') verified.missing++
        else if (code === 'CHUNK_CORRUPT') verified.corrupt++
        else throw error
        if (verified.bad.length < NAMED_MAX) verified.bad.push(id)
      }
    })
    return ok(verified)
  } catch (error) {
    return failed(failureOf(error))
  }
}

export async function countMissing(manifest: Manifest, chunks: ChunkStore): Promise<number> {
  let missing = 0
  let ids: ChunkId[] = []
  const ask = async (): Promise<void> => {
    const held = await toPromise<boolean[]>((done) => chunks.has(ids, done))
    missing += held.filter((each) => !each).length
    ids = []
  }
  const count = chunkCount(manifest)
  let pause = pauseAfter(0)
  for (let index = nextContent(manifest, 0); index < count; index = nextContent(manifest, index + 1)) {
    if (index >= pause) {
      await setImmediate()
      pause = pauseAfter(index)
    }
    ids.push(chunkAt(manifest, index) as ChunkId)
    if (ids.length === LOOKUP_IDS) await ask()
  }
  await ask()
  return missing
}

export async function contentOf(
  manifest: Manifest,
  chunks: ChunkStore,
  id: ChunkId,
  index: number,
  standIn?: ExportOptions['standIn'],
): Promise<Uint8Array> {
  try {
    const sound =
      chunks.content && (await toPromise<Uint8Array | undefined>((done) => chunks.content?.(id, done)))
    if (sound?.length === chunkLength(manifest, index)) return sound
    const frame = await toPromise<Uint8Array>((done) => chunks.read(id, done, 'any'))
    const content = await unpack(id, frame, chunkLength(manifest, index))
    giveBack(frame)
    if (content === undefined) throw new GodwitError({ code: 'CHUNK_CORRUPT', chunk: id, from: 'the disk' })
    return content
  } catch (error) {
    const { code } = failureOf(error)
    if (standIn === undefined || (code !== 'CHUNK_MISSING' && code !== 'CHUNK_CORRUPT')) throw error
    return standIn(index)
  }
}

/** Calls `run` for every chunk with content, PARALLEL_CHUNKS at a time, until one fails. */
async function eachChunk(
  manifest: Manifest,
  {
    onProgress,
    signal,
  }: { onProgress?: ExportOptions['onProgress'] | undefined; signal?: AbortSignal | undefined },
  run: (id: ChunkId, index: number) => Promise<void>,
): Promise<void> {
  const { bytes, chunkBytes } = manifest
  const count = chunkCount(manifest)
  let next = nextContent(manifest, 0)
  let doneBytes = 0
  const work = async (): Promise<void> => {
    while (next < count) {
      signal?.throwIfAborted()
      const index = next
      next = nextContent(manifest, index + 1)
      await run(chunkAt(manifest, index) as ChunkId, index)
      doneBytes = Math.max(doneBytes, Math.min(bytes, (index + 1) * chunkBytes))
      onProgress?.(doneBytes, bytes)
    }
  }
  const workers = Array.from({ length: PARALLEL_CHUNKS }, () =>
    work().catch((error: unknown) => {
      next = count
      throw error
    }),
  )
  const ended = await Promise.allSettled(workers)
  const fault = ended.find((each) => each.status === 'rejected')
  if (fault !== undefined) throw fault.reason
  if (doneBytes < bytes) onProgress?.(bytes, bytes)
}
