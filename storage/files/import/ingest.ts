/**
 * Imports images into the chunk store: a whole file, or the changes of a disk since an earlier image. Chunks of zeros
 * cost nothing, known chunks are only hashed, and new ones are compressed by worker threads. Memory is bounded.
 */
import assert from 'node:assert/strict'
import { open, type FileHandle } from 'node:fs/promises'
import { setImmediate } from 'node:timers/promises'
import { type Failure, failureOf, GodwitError } from '../../../protocols/errors.ts'
import type { ChunkId } from '../../../protocols/ids.ts'
import { CHUNK_BYTES, IMAGE_BYTES_MAX } from '../../../protocols/limits.ts'
import { failed, must, ok, type Outcome } from '../../../protocols/outcome.ts'
import { toPromise } from '../../images/answer-promise.ts'
import type { ManifestDraft } from '../../images/chunk-store.ts'
import { ChunkSet } from '../../images/chunk-set.ts'
import type { Hold } from '../../images/chunks-in-use.ts'
import type { ContainerImage } from '../../images/container-settings.ts'
import { withFile } from '../../images/file-kinds.ts'
import type {
  ChangedExtents,
  Content,
  Extent,
  Extents,
  ImageReader,
  Read,
} from '../../images/image-reader.ts'
import {
  chunkAt,
  chunkCount,
  chunkLength,
  dataBytesOf,
  HASH_BYTES,
  invalidImage,
  type Manifest,
  nextContent,
  readableChunkAt,
} from '../../images/manifest.ts'
import { type DiskSize, GROUP_CHUNKS } from '../../images/merkle.ts'
import { fileFailure } from '../system/durable.ts'
import type { Pace } from '../system/pace.ts'
import { DamagedChunks, type ReadAround } from './damaged-chunks.ts'
import { claim, type SourceTerms } from './image-source.ts'
import { type JobOptions, runJob, type Stores } from './ingest-job.ts'
import { JOB_BYTES, WORKERS } from '../workers/pack-pool.ts'
import { ingestStream } from './stream-import.ts'

export type { Stores }

export type Ingested = {
  readonly manifest: Manifest
  /** The total size of the chunks that are not all zeros. */
  readonly dataBytes: number
  /** The part of `dataBytes` that the store did not have. */
  readonly newBytes: number
  /** The container's metadata, if this peer has converted the image from a container. */
  readonly container?: ContainerImage
  /** Notes to show to the operator. */
  readonly notes?: readonly string[]
}

export type ImportOptions = JobOptions & {
  /** Reports the bytes read so far, and the total that has to be read. */
  readonly onProgress?: (doneBytes: number, bytes: number) => void
  /** Ends the import with the signal's reason. Chunks that are stored by then stay. */
  readonly signal?: AbortSignal
  /** A throttle through which each job runs. Without it the import runs at full speed. */
  readonly pace?: Pace
  /** A last check before the image is created. If it throws, no image is created. */
  readonly confirm?: () => Promise<void>
}

/** The largest torrent piece. A job consists of whole pieces, and each worker holds a whole job in memory. */
const PIECE_BYTES_MAX = 16 * 1024 * 1024

/** The most ids in one look-up, so that other users of the store do not wait long. */
const LOOKUP_IDS = 4_096

type Wanted = SourceTerms & { readonly path: string; readonly chunkBytes?: number }

/**
 * Imports a whole image. Fails with IMAGE_INVALID if the source is not an image, is in use, or changes while it is
 * read.
 */
export async function importImage(
  image: Wanted,
  reader: ImageReader,
  stores: Stores,
  options: ImportOptions = {},
): Promise<Outcome<Ingested>> {
  const { path, label = path, chunkBytes = CHUNK_BYTES } = image
  try {
    const { signal } = options
    const claimed = await claim(path, { ...image, ...(signal !== undefined && { signal }) }, reader)
    const { container, source, notes } = claimed
    const confirmed = { ...options, confirm: claimed.confirm }
    const told = (ingested: Ingested): Outcome<Ingested> =>
      ok({ ...ingested, ...(container && { container }), notes: [...notes, ...(ingested.notes ?? [])] })
    try {
      if (source.kind === 'stream') {
        const given = { ...claimed, stream: source.stream, chunkBytes, isPlain: image.format === 'raw' }
        return told(await ingestStream(given, stores, confirmed, reader.scratch))
      }
      const opened = must(await reader.open(source))
      try {
        const { bytes } = opened
        if (bytes < 1 || bytes > IMAGE_BYTES_MAX)
          throw invalidImage(label, `its disk has ${bytes} bytes, not 1..${IMAGE_BYTES_MAX}`)
        const disk = { bytes, chunkBytes }
        const toRead = await chunksIn(opened.extents, disk, options)
        // The total is reported before the first write. So an import onto a disk that is too full even for that write
        // is refused with the size that it needs.
        options.onProgress?.(0, toRead.bytes)
        return told(await ingest({ disk, toRead, source: opened.content }, stores, confirmed))
      } finally {
        await opened.close()
      }
    } finally {
      await claimed.release()
    }
  } catch (error) {
    const failure = readFailure(error, path)
    if (failure.code !== 'IMAGE_INVALID') return failed(failure)
    // The error gets the source's name, because a tool names the file that it was given, which may be a temporary copy.
    return failed({ ...failure, path: label, why: withFile(failure.why, label) })
  }
}

/**
 * Makes the image of a disk from an earlier one, `base`: reads only the chunks in `changed` that may have data, through `read`.
 * The disk may have grown or shrunk since.
 */
export async function ingestRanges(
  disk: { readonly base: Manifest; readonly bytes: number; readonly changed: ChangedExtents },
  read: ReadAround,
  stores: Stores,
  options: Omit<ImportOptions, 'pieces' | 'confirm'> = {},
): Promise<Outcome<Ingested>> {
  const { base, bytes, changed } = disk
  try {
    const { chunkBytes } = base
    const next = { bytes, chunkBytes }
    const zeros: Extent[] = []
    const withData: Extents = (each) =>
      changed(({ start, length, isZeros }) => {
        const first = Math.ceil(start / chunkBytes)
        const end = Math.floor(Math.min(start + length, bytes) / chunkBytes)
        if (isZeros !== true || first >= end) return each({ start, length })
        zeros.push({ start: first, length: end - first })
        each({ start, length: first * chunkBytes - start })
        each({ start: end * chunkBytes, length: start + length - end * chunkBytes })
      })
    const toRead = await chunksIn(withData, next, options)
    // If the old or the new disk ends inside a chunk, that chunk differs between them.
    for (const end of base.bytes === bytes ? [] : [base.bytes, bytes])
      if (end % chunkBytes !== 0) toRead.add({ start: end - 1, length: 1 })
    const damaged = new DamagedChunks(next, { base, changed, read }, stores.chunks.salvage)
    await damaged.mendBase(toRead)
    if (base.bytes === bytes && toRead.count + zeros.length === 0 && stores.manifests.has(base.image))
      return ok({ manifest: base, dataBytes: dataBytesOf(base), newBytes: 0 })
    return ok(
      await ingest(
        { disk: next, toRead, source: { read: damaged.read }, base, zeros, damaged },
        stores,
        options,
      ),
    )
  } catch (error) {
    return failed(readFailure(error, base.image))
  }
}

/**
 * Converts an error to a failure that names the source. DISK_FULL keeps its own path, because the full disk is the
 * store's and not the source's.
 */
function readFailure(error: unknown, source: string): Failure {
  const failure = failureOf(error)
  return failure.code === 'DISK_FULL' ? failure : fileFailure(error, source)
}

async function chunksIn(extents: Extents, disk: DiskSize, { signal }: ImportOptions): Promise<ChunkSet> {
  const chunks = new ChunkSet(disk)
  await extents((extent) => {
    signal?.throwIfAborted()
    chunks.add(extent)
  })
  return chunks
}

type Task = {
  readonly disk: DiskSize
  readonly toRead: ChunkSet
  readonly source: Content
  /** The earlier image, which provides the chunks that are not read. */
  readonly base?: Manifest
  /** Runs of chunks that are zeros, whatever the earlier image has there. */
  readonly zeros?: readonly Extent[]
  readonly damaged?: DamagedChunks
}
type Disk = DiskSize & {
  readonly draft: ManifestDraft
  readonly base: Manifest | undefined
  readonly damaged: DamagedChunks | undefined
}

async function ingest(
  { disk, toRead, source, base, zeros = [], damaged }: Task,
  stores: Stores,
  options: ImportOptions,
): Promise<Ingested> {
  // The hold keeps garbage collection from removing chunks that the import reuses. They are not stored again, and the
  // new manifest names them only when the import ends.
  const hold = stores.chunks.hold()
  const { manifests } = stores
  try {
    const draft = await toPromise<ManifestDraft>((done) =>
      base === undefined
        ? manifests.begin(disk, undefined, done)
        : manifests.derive(base, disk, undefined, done),
    )
    try {
      for (const run of zeros) await clearHashes(run, draft)
      const ingested = await ingestChunks(
        { ...disk, draft, base, damaged },
        toRead,
        source,
        stores,
        options,
        hold,
      )
      if (base !== undefined && !manifests.has(base.image))
        await confirmChunks(ingested.manifest, stores.chunks)
      return ingested
    } catch (error) {
      draft.drop()
      throw error
    }
  } finally {
    hold.release()
  }
}

/**
 * Checks that the store has all chunks of a new image. If its base image was deleted meanwhile, garbage collection may
 * have removed the chunks that were not read.
 * @throws GodwitError CHUNK_MISSING
 */
async function confirmChunks(manifest: Manifest, chunks: Stores['chunks']): Promise<void> {
  const count = chunkCount(manifest)
  const damaged = new Set(await chunks.salvage?.list())
  for (let at = nextContent(manifest, 0); at < count;) {
    const ids: ChunkId[] = []
    for (; at < count && ids.length < LOOKUP_IDS; at = nextContent(manifest, at + 1))
      ids.push(chunkAt(manifest, at) as ChunkId)
    const missing = (await toPromise<boolean[]>((done) => chunks.has(ids, done))).filter(
      (has, each) => !has && !damaged.has(ids[each] as ChunkId),
    )
    if (missing.length > 0)
      throw new GodwitError({ code: 'CHUNK_MISSING', image: manifest.image, chunks: missing.length })
  }
}

async function clearHashes({ start, length }: Extent, draft: ManifestDraft): Promise<void> {
  for (let done = 0; done < length; done += GROUP_CHUNKS) {
    draft.set(start + done, new Uint8Array(Math.min(GROUP_CHUNKS, length - done) * HASH_BYTES))
    await setImmediate()
  }
}

async function ingestChunks(
  disk: Disk,
  toRead: ChunkSet,
  source: Content,
  stores: Stores,
  options: ImportOptions,
  hold: Hold,
): Promise<Ingested> {
  const { onProgress, pace, signal, pieces } = options
  const pieceChunks = (pieces?.bytes ?? disk.chunkBytes) / disk.chunkBytes
  assert(pieceChunks * disk.chunkBytes <= PIECE_BYTES_MAX && Number.isInteger(Math.log2(pieceChunks)))
  const jobs = toRead.batches(Math.max(1, Math.floor(JOB_BYTES / disk.chunkBytes)), pieceChunks)
  const total = toRead.bytes
  let doneBytes = 0
  let newBytes = 0
  const inProgress = new Set<ChunkId>()
  const { base } = disk
  const likeAt = (index: number): ChunkId | undefined =>
    base !== undefined && index < chunkCount(base) ? readableChunkAt(base, index) : undefined

  const work = async (from: Read | number): Promise<void> => {
    const buffer = { room: new ArrayBuffer(0) }
    for (const job of jobs) {
      const run = (): Promise<number> => {
        signal?.throwIfAborted()
        return runJob({ disk, job, from, options, buffer, likeAt }, stores, inProgress)
      }
      const jobNewBytes = await (pace === undefined ? run() : pace.turn(run))
      newBytes += jobNewBytes
      doneBytes += job.reduce((sum, index) => sum + chunkLength(disk, index), 0)
      onProgress?.(doneBytes, total)
    }
  }
  let file: FileHandle | undefined
  try {
    if ('path' in source) file = await open(source.path)
    const from = 'path' in source ? (file as FileHandle).fd : source.read
    // Each worker has two loops: while one loop stores frames, the other loop's job runs on the worker. A loop that
    // fails ends the shared iterator of jobs, and so all other loops.
    const loops = Array.from({ length: WORKERS * 2 }, () => work(from))
    const fault = (await Promise.allSettled(loops)).find((each) => each.status === 'rejected')
    if (fault !== undefined) throw fault.reason
  } finally {
    await file?.close()
  }
  signal?.throwIfAborted()
  await disk.damaged?.settle(disk.draft)
  await options.confirm?.()
  await toPromise<void>((done) => stores.chunks.sync(done, hold))
  const manifest = await toPromise<Manifest>((done) => disk.draft.finish(done))
  return { manifest, dataBytes: dataBytesOf(manifest), newBytes }
}
