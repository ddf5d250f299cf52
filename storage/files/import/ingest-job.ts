/**
 * One job of an import: hashes a few neighbouring chunks in a worker thread, and stores those that the store lacks.
 * ingest.ts and stream-import.ts run several jobs at once.
 */
import { noteBulk } from '../../../protocols/engine-flags.ts'
import { failureOf } from '../../../protocols/errors.ts'
import type { ChunkId } from '../../../protocols/ids.ts'
import { toPromise } from '../../images/answer-promise.ts'
import type { BlockLists } from '../../images/block-lists.ts'
import { LEVEL } from '../../images/chunk-content.ts'
import type { ChunkStore, ManifestDraft, ManifestStore, NewBase } from '../../images/chunk-store.ts'
import type { Read } from '../../images/image-reader.ts'
import { chunkLength, HASH_BYTES } from '../../images/manifest.ts'
import type { DiskSize } from '../../images/merkle.ts'
import { isZeroHash } from '../../images/runs.ts'
import type { Salvage } from '../chunks/chunk-damage.ts'
import type { Located } from '../in-place/in-place.ts'
import { type ChunkAt, type Overlaid, runsOf } from '../in-place/overlaid-chunks.ts'
import { type PackPool, withWorker } from '../workers/pack-pool.ts'

export type Stores = {
  readonly chunks: ChunkStore & { readonly salvage?: Salvage }
  readonly manifests: ManifestStore
  readonly lists?: BlockLists
  /** The zstd level for new chunks. */
  readonly level?: number
  /** Is called with the chunks of a new image before the image relies on those that the store already has. */
  readonly beforeReuse?: ((ids: readonly ChunkId[]) => Promise<void>) | undefined
}

export type JobOptions = {
  /**
   * Registers new chunks by reference instead of the store's `put`, so that their data stays in the file from which it
   * was read.
   */
  readonly inPlace?: (chunks: readonly Located[]) => Promise<void>
  /**
   * Returns where the worker can read these chunks by itself. If it returns `undefined`, or the worker hits a bad
   * sector, the chunks are read as usual.
   */
  readonly locate?: (chunks: readonly ChunkAt[]) => Promise<Overlaid | undefined>
  /** The worker pool that runs the jobs instead of the shared pool. */
  readonly workers?: PackPool
  /**
   * Called in any order for each chunk that is read and not zeros, with the fingerprints of its blocks
   * (images/fingerprint.ts).
   */
  readonly onFingerprints?: (index: number, fingerprints: Uint8Array) => void
  /**
   * Hashes the pieces of a torrent of the disk: a piece is one chunk or a power of two of them, at most
   * PIECE_BYTES_MAX. `onPiece` gets the SHA-1 of each piece with content, in any order. This works only when a whole
   * disk is imported.
   */
  readonly pieces?: {
    readonly bytes: number
    readonly onPiece: (index: number, sha1: Uint8Array) => void
  }
}

type JobOf = {
  readonly disk: DiskSize & { readonly draft: Pick<ManifestDraft, 'set'> }
  readonly job: readonly number[]
  readonly from: Read | number
  readonly options: JobOptions
  readonly buffer: FrameBuffer
  /** Returns the chunk that an earlier image of the disk has at `index`. */
  readonly likeAt?: (index: number) => ChunkId | undefined
}

/**
 * The reusable buffer of one import loop. It is transferred to the worker with a job, filled with frames there, and
 * transferred back.
 */
type FrameBuffer = { room: ArrayBuffer }

/**
 * Hashes the chunks of one job, stores the new ones, and returns their size. Chunks in `inProgress`, which another job
 * is storing, do not count as new.
 */
export async function runJob(
  { disk, job, from, options, buffer, likeAt }: JobOf,
  stores: Stores,
  inProgress: Set<ChunkId>,
): Promise<number> {
  const { chunks: store, level = LEVEL } = stores
  const { inPlace, locate, onFingerprints, pieces } = options
  const chunks = job.map((index) => ({ position: index * disk.chunkBytes, length: chunkLength(disk, index) }))
  const read = async (): Promise<Uint8Array | number> =>
    typeof from === 'number' ? from : readAll(chunks, from)
  const located = await locate?.(chunks)
  const content = located ?? (await read())
  const terms = {
    chunks,
    fingerprints: onFingerprints !== undefined,
    ...(pieces !== undefined && { pieces: { bytes: pieces.bytes, diskBytes: disk.bytes } }),
  }
  let newChunks: NewChunk[] = []
  let links: (NewBase['link'] | undefined)[] = []
  const frames = await (options.workers?.withWorker ?? withWorker)(async (ask) => {
    const scan = (source: typeof content) =>
      ask(
        'scan',
        { ...terms, from: source },
        source instanceof Uint8Array ? [source.buffer as ArrayBuffer] : [],
      )
    const scanned = await scan(content).catch(async (error: unknown) => {
      if (located === undefined || failureOf(error).code !== 'IO') throw error
      return scan(await read())
    })
    for (const [i, index] of job.entries()) {
      const list = scanned.fingerprints?.[i]
      if (list !== undefined) onFingerprints?.(index, list)
    }
    for (const [index, sha1] of scanned.pieces ?? []) pieces?.onPiece(index, sha1)
    newChunks = await newChunksOf({ disk, job }, scanned.hashes, stores, inProgress)
    if (newChunks.length === 0) return []
    // If chunks are stored as references into their disk's file, only the first is compressed, to estimate the frame
    // size of all.
    const wanted = newChunks.slice(0, inPlace && 1).map(({ at }) => at)
    const bases = await Promise.all(
      wanted.map((at) => baseIn(store, inPlace ? undefined : likeAt?.(job[at] as number))),
    )
    const chains = bases.flatMap((base) => base?.chain.map((frame) => frame.buffer as ArrayBuffer) ?? [])
    const packed = await ask('pack', { wanted, level, bases, room: buffer.room }, [buffer.room, ...chains])
    links = bases.map((base, at) => (packed.arePatches[at] === true ? base?.link : undefined))
    buffer.room = packed.room
    return packed.frames
  })
  const placed = newChunks.map(({ at, id, length }) => ({ id, chunkBytes: length, index: job[at] as number }))
  if (inPlace === undefined) {
    const packed = placed.map(({ chunkBytes, id }, i) => ({
      id,
      chunkBytes,
      frame: frames[i] as Uint8Array,
      link: links[i],
    }))
    await toPromise<void>((done) => store.put(packed, done))
  } else {
    const wholeBytes = frames[0]?.length ?? 0
    await inPlace(
      placed.map(({ index, ...chunk }) => ({ ...chunk, position: index * disk.chunkBytes, wholeBytes })),
    )
  }
  for (const { id } of newChunks) inProgress.delete(id)
  return newChunks.reduce((sum, { length }) => sum + length, 0)
}

const baseIn = async (store: ChunkStore, like: ChunkId | undefined): Promise<NewBase | undefined> =>
  like === undefined || store.baseOf === undefined
    ? undefined
    : toPromise((done) => store.baseOf?.(like, done))

/**
 * Adds the hashes of a job (a few neighbouring chunks of an import) to the image's manifest. Returns the new chunks,
 * and adds them to `inProgress`.
 */
async function newChunksOf(
  { disk, job }: Pick<JobOf, 'disk' | 'job'>,
  hashes: Uint8Array,
  { beforeReuse, chunks: store }: Stores,
  inProgress: Set<ChunkId>,
): Promise<NewChunk[]> {
  const distinct = new Map<ChunkId, NewChunk>()
  for (const [i, index] of job.entries()) {
    const hash = Buffer.from(hashes.buffer, hashes.byteOffset + i * HASH_BYTES, HASH_BYTES)
    disk.draft.set(index, hash)
    const id = hash.toString('hex')
    if (!isZeroHash(hash, 0) && !inProgress.has(id))
      distinct.set(id, { id, length: chunkLength(disk, index), at: i })
  }
  const candidates = [...distinct.values()]
  const ids = candidates.map(({ id }) => id)
  await beforeReuse?.(ids)
  const held = await toPromise<boolean[]>((done) => store.has(ids, done))
  const newChunks = candidates.filter(({ id }, i) => held[i] !== true && !inProgress.has(id))
  for (const { id } of newChunks) inProgress.add(id)
  return newChunks
}

/** A chunk to store. `at` is its position in its job. */
type NewChunk = { readonly id: ChunkId; readonly length: number; readonly at: number }

/**
 * Reads the chunks into one buffer, which is transferred to the worker without a copy. Neighbouring chunks are read
 * with one call.
 */
async function readAll(chunks: readonly ChunkAt[], read: Read): Promise<Uint8Array<ArrayBuffer>> {
  const bytes = chunks.reduce((sum, { length }) => sum + length, 0)
  noteBulk(bytes)
  const content = new Uint8Array(Buffer.allocUnsafeSlow(bytes).buffer)
  await Promise.all(
    runsOf(chunks).map(({ length, offset, start }) => read(offset, content.subarray(start, start + length))),
  )
  return content
}
