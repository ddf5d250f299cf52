/**
 * A worker thread of pack-pool.ts; it runs one task at a time. For an import it first hashes chunks and keeps them; the
 * import looks them up, and the same worker packs only the new ones. Other results that need every byte of an image
 * (block fingerprints, the hashes of a torrent's pieces) are computed in the same pass.
 */
import { createHash, hash } from 'node:crypto'
import { constants, zstdCompressSync, type ZstdOptions } from 'node:zlib'
import type { ChunkId } from '../../../protocols/ids.ts'
import type { DeltaInput, StoredChunk } from '../../images/block-work.ts'
import { chunkIdOf, pack } from '../../images/chunk-content.ts'
import type { FrameForm } from '../../images/chunk-store.ts'
import { rawFrame } from '../../images/raw-frame.ts'
import { encodeDelta } from '../../images/delta.ts'
import { blockCount, FINGERPRINT_BYTES, fingerprintsOf } from '../../images/fingerprint.ts'
import { free } from '../../../protocols/buffers.ts'
import { CHUNK_FRAME_SLACK } from '../../../protocols/limits.ts'
import { HASH_BYTES } from '../../images/manifest.ts'
import {
  type Chain,
  joinedPatches,
  type PatchBase,
  patchBetween,
  patchTo,
  rebuilt,
} from '../../images/patch.ts'
import { storedContent } from '../../images/stored-content.ts'
import { isZeros, zeroPieces } from '../../zeros.ts'
import {
  type ChunkAt,
  compareChunks,
  type Compared,
  type Comparison,
  fingerprintsOfOverlaid,
  type Overlaid,
  readFully,
  readOverlaid,
  runsOf,
  writeBlocks,
  type Writes,
} from '../in-place/overlaid-chunks.ts'
import { writeAtSync } from '../system/full-writes.ts'
import { serve } from './thread.ts'

type Scan = {
  /** The position of each chunk on the disk, in ascending order. */
  readonly chunks: readonly ChunkAt[]
  /** The chunks, concatenated, or the open files to read them from. */
  readonly from: Uint8Array | number | Overlaid
  readonly fingerprints: boolean
  /**
   * Requests the hashes of torrent pieces of size `bytes`, on a disk of size `diskBytes`. Gaps between the chunks of a
   * piece count as zeros.
   */
  readonly pieces?: { readonly bytes: number; readonly diskBytes: number }
}

type Scanned = {
  /** The SHA-256 of each chunk, concatenated. A chunk of zeros has 32 zero bytes. */
  readonly hashes: Uint8Array
  /** The block fingerprints of each chunk, as in fingerprint.ts, or `undefined` for a chunk of zeros. */
  readonly fingerprints?: readonly (Uint8Array | undefined)[]
  /** The index and SHA-1 of each torrent piece that contains any of the chunks. */
  readonly pieces?: readonly (readonly [index: number, sha1: Uint8Array])[]
}

type Packed = {
  readonly frames: readonly Uint8Array[]
  readonly arePatches: readonly boolean[]
  readonly room: ArrayBuffer
}

type Tasks = {
  readonly scan: (scan: Scan) => Scanned
  /**
   * Compresses chunks of the last scan, given by their position in that scan. The frames go into the buffer `room`, or
   * into a larger buffer if needed.
   */
  readonly pack: (job: {
    readonly wanted: readonly number[]
    readonly level: number
    readonly room: ArrayBuffer
    /**
     * The patch base for each chunk, in the order of `wanted`. A chunk becomes a patch if the patch takes at most
     * `bytesMax`.
     */
    readonly bases?: readonly ((PatchBase & { readonly bytesMax: number }) | undefined)[]
  }) => Packed
  /** Tasks for merging a disk's overlay into its base file (../in-place/overlaid-chunks.ts). */
  readonly compare: (comparison: Comparison) => Compared
  readonly write: (job: { readonly file: number; readonly writes: readonly Writes[] }) => void
  /**
   * Verifies a chunk, and writes its content into a file. Returns undefined if the content does not match `id`. For a
   * sample, `frameBytes` is the size of a newly compressed frame.
   */
  readonly land: (chunk: {
    readonly file: number
    readonly id: ChunkId
    readonly chain: Chain
    readonly chunkBytes: number
    readonly position: number
    readonly isSample: boolean
  }) => { readonly frameBytes: number; readonly fingerprints: Uint8Array } | undefined
  /** Makes one zstd frame. */
  readonly compress: (job: {
    readonly content: Uint8Array
    readonly level: number
    readonly dictionary?: Uint8Array
  }) => Uint8Array
  /** Tasks for images/block-work.ts; they throw CHUNK_CORRUPT for a frame that cannot be unpacked. */
  readonly unpack: (chunks: readonly StoredChunk[]) => readonly Uint8Array[]
  readonly fingerprints: (chunk: StoredChunk) => Uint8Array
  readonly seal: (chunk: { readonly id: ChunkId; readonly content: Uint8Array }) => readonly Uint8Array[]
  readonly press: (pressed: DeltaInput) => Uint8Array
  /** Makes a patch from `base` to `frame`. Here and in `join`, the result is empty if too much of the chunk changes. */
  readonly patchOn: (job: { readonly base: PatchBase; readonly frame: Uint8Array }) => Uint8Array
  readonly join: (job: { readonly patches: readonly Uint8Array[]; readonly chunkBytes: number }) => Uint8Array
  /**
   * Rebuilds a chunk's content from its chain: a whole chunk and the patches on top of it. The result is empty if the
   * content does not match `id`.
   */
  readonly content: (chunk: { readonly id: ChunkId; readonly chain: Chain }) => Uint8Array
  /**
   * Rebuilds a chunk as one frame, which is empty in the form `none`. Returns no frame if the content does not match
   * `id`.
   */
  readonly rebuild: (chunk: {
    readonly id: ChunkId
    readonly chain: Chain
    readonly form: FrameForm | 'none'
  }) => readonly Uint8Array[]
}

export type Task = keyof Tasks
export type Input<T extends Task> = Parameters<Tasks[T]>[0]
export type Output<T extends Task> = ReturnType<Tasks[T]>

let contents: Uint8Array[] = []
let room = Buffer.alloc(0)

const FRAME_MAKERS = { compressed: pack, any: rawFrame, none: (): Uint8Array => new Uint8Array() }

const TASKS: Tasks = {
  scan(scan) {
    if (contents[0] !== undefined && contents[0].buffer !== room.buffer) free(contents[0])
    contents = contentsOf(scan)
    const hashes = Buffer.alloc(contents.length * HASH_BYTES)
    const isEmpty = contents.map((chunk) => isZeros(chunk))
    for (const [i, chunk] of contents.entries())
      if (isEmpty[i] !== true) hash('sha256', chunk, 'buffer').copy(hashes, i * HASH_BYTES)
    return {
      hashes,
      ...(scan.fingerprints && {
        fingerprints: fingerprintsOfScan(scan, isEmpty),
      }),
      ...(scan.pieces !== undefined && { pieces: piecesOf(scan, scan.pieces) }),
    }
  },
  pack({ bases = [], wanted, level, room }) {
    const chunks = wanted.map((i) => contents[i] as Uint8Array)
    const most = chunks.reduce((sum, { length }) => sum + length + CHUNK_FRAME_SLACK, 0)
    const into = room.byteLength < most ? new ArrayBuffer(most) : room
    let at = 0
    const arePatches: boolean[] = []
    const frames = chunks.map((chunk, each) => {
      const base = bases[each]
      const patch = base && patchTo(base, chunk)
      const isPatch = patch !== undefined && patch.length <= (base?.bytesMax ?? 0)
      const frame = isPatch ? patch : pack(chunk, level)
      arePatches.push(isPatch)
      const copy = new Uint8Array(into, at, frame.length)
      copy.set(frame)
      at += frame.length
      free(frame)
      return copy
    })
    return { frames, arePatches, room: into }
  },
  compare: compareChunks,
  write({ file, writes }) {
    for (const each of writes) {
      writeBlocks(file, each)
      free(each.data)
    }
  },
  land: ({ chain, chunkBytes, file, id, isSample, position }) =>
    freeing(rebuilt(id, chain), (content) => {
      if (content?.length !== chunkBytes) return undefined
      writeAtSync(file, content, position)
      const frameBytes = isSample ? freeing(pack(content), ({ length }) => length) : (chain[0]?.length ?? 0)
      return { frameBytes, fingerprints: fingerprintsOf(content) }
    }),
  compress({ content, level, dictionary }) {
    const options: ZstdOptions = { params: { [constants.ZSTD_c_compressionLevel]: level } }
    return moved(zstdCompressSync(content, dictionary === undefined ? options : { ...options, dictionary }))
  },
  unpack: (chunks) => chunks.map((chunk) => moved(storedContent(chunk))),
  fingerprints: (chunk) => freeing(storedContent(chunk), (content) => moved(fingerprintsOf(content))),
  seal: ({ id, content }) => (chunkIdOf(content) === id ? [moved(pack(content))] : []),
  press: ({ literals, level, dictionary }) =>
    freeing(dictionary.map(storedContent), (contents) => moved(encodeDelta([literals], level, contents))),
  patchOn: ({ base, frame }) => moved(patchBetween(base, frame)),
  join: ({ chunkBytes, patches }) => moved(joinedPatches(patches, chunkBytes)),
  content: ({ id, chain }) => moved(rebuilt(id, chain)),
  rebuild: ({ id, chain, form }) =>
    freeing(rebuilt(id, chain), (content) => (content ? [moved(FRAME_MAKERS[form](content))] : [])),
}

/** The tasks that keep or return the buffers of their input. All others free them. */
const KEEPING: ReadonlySet<Task> = new Set(['scan', 'pack', 'compare', 'write'])

/**
 * Frees all buffers in `value` after their use. Left to the garbage collector, they would take 18 MiB in each worker, and
 * new memory would have to be mapped again and again.
 */
function freeing<T, R>(value: T, use: (value: T) => R): R {
  try {
    return use(value)
  } finally {
    for (const bytes of buffersIn(value)) free(bytes)
  }
}

function buffersIn(value: unknown): Uint8Array[] {
  if (value instanceof Uint8Array) return [value]
  return value instanceof Object ? Object.values(value).flatMap(buffersIn) : []
}

/** Moves a library's result into a buffer of its own size, which can be transferred. */
const moved = (bytes: Uint8Array = new Uint8Array()): Uint8Array =>
  freeing(bytes, (content) => new Uint8Array(content))

function contentsOf({ chunks, from }: Scan): Uint8Array[] {
  const bytes = chunks.reduce((sum, { length }) => sum + length, 0)
  const isGiven = from instanceof Uint8Array
  if (!isGiven && room.length < bytes) room = Buffer.alloc(bytes)
  if (typeof from === 'number') readAll(from, chunks)
  else if (!isGiven) readOverlaid(from, room)
  const content = isGiven ? from : room
  let at = 0
  return chunks.map(({ length }) => content.subarray(at, (at += length)))
}

function fingerprintsOfScan({ from }: Scan, isEmpty: readonly boolean[]): (Uint8Array | undefined)[] {
  if (typeof from === 'number' || from instanceof Uint8Array)
    return contents.map((chunk, i) => (isEmpty[i] === true ? undefined : fingerprintsOf(chunk)))
  const bytes = contents.reduce((sum, { length }) => sum + length, 0)
  const all = fingerprintsOfOverlaid(from, room.subarray(0, bytes))
  let at = 0
  const lists = contents.map(({ length }) => all.subarray(at, (at += blockCount(length) * FINGERPRINT_BYTES)))
  return lists.map((list, i) => (isEmpty[i] === true ? undefined : list))
}

/** Reads chunks into `room`, one after the other. */
function readAll(file: number, chunks: Scan['chunks']): void {
  for (const { length, offset, start } of runsOf(chunks))
    if (readFully(file, offset, room.subarray(start, start + length)) < length)
      throw Object.assign(new Error('it became shorter while it was read'), { code: 'EIO' })
}

/**
 * Returns the SHA-1 of each torrent piece in a batch of scanned chunks. The batch must contain every non-zero chunk of
 * these pieces.
 */
function piecesOf(
  { chunks }: Scan,
  { bytes, diskBytes }: NonNullable<Scan['pieces']>,
): [number, Uint8Array][] {
  const pieces: [number, Uint8Array][] = []
  for (let next = 0; next < chunks.length;) {
    const index = Math.floor((chunks[next]?.position ?? 0) / bytes)
    const end = Math.min((index + 1) * bytes, diskBytes)
    const sum = createHash('sha1')
    const zeros = (length: number): void => {
      for (const piece of zeroPieces(length)) sum.update(piece)
    }
    let at = index * bytes
    for (let chunk = chunks[next]; chunk !== undefined && chunk.position < end; chunk = chunks[next]) {
      zeros(chunk.position - at)
      sum.update(contents[next++] as Uint8Array)
      at = chunk.position + chunk.length
    }
    zeros(end - at)
    pieces.push([index, new Uint8Array(sum.digest())])
  }
  return pieces
}

/** Returns the large buffers in a task's result, which are transferred to the main thread without a copy. */
function transferOf(value: Output<Task>): ArrayBuffer[] {
  if (value === undefined || 'hashes' in value || 'frameBytes' in value) return []
  if ('room' in value) return [value.room]
  const large = 'writes' in value ? [value.writes.data, value.chunks.map(({ patch }) => patch)] : value
  return buffersIn(large).map(({ buffer }) => buffer as ArrayBuffer)
}

serve({
  task: <T extends Task>({ task, input }: { task: T; input: Input<T> }) => {
    const run = TASKS[task] as (input: Input<T>) => Output<T>
    const value = KEEPING.has(task) ? run(input) : freeing(input, run)
    return { value, transfer: transferOf(value) }
  },
})
