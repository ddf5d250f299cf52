/**
 * The worker thread's part of a merge (../workers/pack-worker.ts): it reads chunks of a base with a frozen overlay on
 * top, compares them with the base's own, and writes the blocks that differ. It uses blocking calls on files that the
 * main thread has open, because a chunk has up to 64 scattered blocks, and an asynchronous call costs several times as
 * much as the block that it reads.
 */
import { readSync, writeSync } from 'node:fs'
import { free } from '../../../protocols/buffers.ts'
import type { ChunkId } from '../../../protocols/ids.ts'
import { chunkIdOf } from '../../images/chunk-content.ts'
import { BLOCK_BYTES, blockCount, FINGERPRINT_BYTES, fingerprintsOf } from '../../images/fingerprint.ts'
import type { ChangedExtent, Extent } from '../../images/image-reader.ts'
import { differingRuns, patchOfRuns } from '../../images/patch.ts'
import { isZeros } from '../../zeros.ts'

/** The position and length of a chunk on its disk. */
export type ChunkAt = { readonly position: number; readonly length: number }

/** An instruction to fill a part of a buffer from `offset` in a file, or with zeros if there is no offset. */
export type Part = Extent & { readonly offset: number | undefined }

type FileParts = { readonly file: number; readonly parts: readonly Part[] }

/**
 * The instructions for reading some chunks into one buffer, one after the other: first the parts of the base, and then
 * those of the overlay.
 */
export type Overlaid = {
  readonly base: FileParts
  readonly overlay: FileParts
  /** The block fingerprints of the ranges that are read from the base file, if they are known. */
  readonly baseFingerprints?: Uint8Array | undefined
}

/** The content of some chunks in the base alone (`before`), and with the overlay on top (`after`). */
type Contents = { readonly before: Uint8Array; readonly after: Uint8Array }

export type Comparison = {
  readonly chunks: readonly ChunkAt[]
  readonly from: Overlaid | Contents
  /** A chunk's old content is kept as a patch against its new content only if at most this share of the bytes differs. */
  readonly patchShareMax: number
}

export type ComparedChunk = {
  /** The chunk's ids before and after the merge. A chunk of zeros has no id. */
  readonly oldId: ChunkId | undefined
  readonly newId: ChunkId | undefined
  /** A patch that turns the new content into the old content. */
  readonly patch: Uint8Array | undefined
}

/** Writes to a disk. `data` holds the new bytes of all extents in `places`, concatenated. */
export type Writes = { readonly places: readonly Extent[]; readonly data: Uint8Array<ArrayBuffer> }

/** The result of comparing chunks. `holes` are the parts of the disk that have become zeros. */
export type Compared = {
  readonly chunks: readonly ComparedChunk[]
  readonly writes: Writes
  readonly holes: readonly Extent[]
}

/** A read buffer that each thread reuses, because faulting in the pages of a new buffer would cost as much as the read. */
let room = Buffer.alloc(0)

/** Returns the reads that put these chunks of a disk into one buffer, one after the other. Neighbouring chunks share a read. */
export function runsOf(chunks: readonly ChunkAt[]): (Extent & { readonly offset: number })[] {
  const runs: { start: number; length: number; offset: number }[] = []
  let start = 0
  for (const { length, position } of chunks) {
    const last = runs.at(-1)
    if (last !== undefined && last.offset + last.length === position) last.length += length
    else runs.push({ start, length, offset: position })
    start += length
  }
  return runs
}

/**
 * Reads chunks of the base with the overlay on top.
 * @throws An error with the code EIO at a bad sector. The caller then reads around that sector
 * (../system/bad-sectors.ts).
 */
export function readOverlaid({ base, overlay }: Overlaid, into: Uint8Array): void {
  readParts(base, into)
  readParts(overlay, into)
}

/** Returns the fingerprints of what `readOverlaid` has read. Only the blocks of the overlay are hashed, if those of the base are known. */
export function fingerprintsOfOverlaid(
  { baseFingerprints, overlay }: Overlaid,
  content: Uint8Array,
): Uint8Array {
  if (baseFingerprints?.length !== blockCount(content.length) * FINGERPRINT_BYTES)
    return fingerprintsOf(content)
  for (const { length, start } of overlay.parts) {
    const first = Math.floor(start / BLOCK_BYTES)
    const blocks = content.subarray(first * BLOCK_BYTES, blockCount(start + length) * BLOCK_BYTES)
    baseFingerprints.set(fingerprintsOf(blocks), first * FINGERPRINT_BYTES)
  }
  return baseFingerprints
}

/**
 * Compares a base file's chunks with and without its overlay, and returns the writes that merge them. Both contents are
 * hashed here, so that no record of the chunk store depends on data that a guest's QEMU may have changed since the
 * overlay was sealed (frozen and hashed).
 */
export function compareChunks({ chunks, from, patchShareMax }: Comparison): Compared {
  const bytes = chunks.reduce((sum, { length }) => sum + length, 0)
  const contents = 'base' in from ? readBoth(from, bytes) : from
  const places: Extent[] = []
  const holes: Extent[] = []
  const blocks: Buffer[] = []
  let at = 0
  const compared = chunks.map(({ length, position }): ComparedChunk => {
    const before = Buffer.from(contents.before.buffer, contents.before.byteOffset + at, length)
    const after = Buffer.from(contents.after.buffer, contents.after.byteOffset + at, length)
    at += length
    const runs = differingRuns(before, after)
    for (const run of runs) {
      const place = { start: position + run.start, length: run.length }
      if (run.isZeros) holes.push(place)
      else {
        places.push(place)
        blocks.push(after.subarray(run.start, run.start + run.length))
      }
    }
    const oldId = idOf(before)
    if (runs.length === 0) return { oldId, newId: oldId, patch: undefined }
    const newId = idOf(after)
    const isPatched = oldId !== undefined && newId !== undefined && bytesIn(runs) <= length * patchShareMax
    return { oldId, newId, patch: isPatched ? movedOut(patchOfRuns(before, runs)) : undefined }
  })
  const data = Buffer.allocUnsafeSlow(bytesIn(places))
  blocks.reduce((filled, block) => filled + block.copy(data, filled), 0)
  return { chunks: compared, writes: { places, data }, holes }
}

/** Writes blocks to a file without syncing them. */
export function writeBlocks(file: number, { data, places }: Writes): void {
  let from = 0
  for (const { length, start } of places) {
    for (let done = 0; done < length;) done += writeSync(file, data, from + done, length - done, start + done)
    from += length
  }
}

function readBoth({ base, overlay }: Overlaid, bytes: number): Contents {
  if (room.length < 2 * bytes) room = Buffer.allocUnsafeSlow(2 * bytes)
  const before = room.subarray(0, bytes)
  const after = room.subarray(bytes, 2 * bytes)
  readParts(base, before)
  after.set(before)
  readParts(overlay, after)
  return { before, after }
}

/** Reads the parts of a file into `into`. Bytes beyond the end of the file read as zeros. */
function readParts({ file, parts }: FileParts, into: Uint8Array): void {
  for (const { length, offset, start } of parts) {
    const part = into.subarray(start, start + length)
    part.fill(0, offset === undefined ? 0 : readFully(file, offset, part))
  }
}

/** Fills `into` from a file, and returns the number of bytes read. The number is smaller only at the end of the file. */
export function readFully(file: number, offset: number, into: Uint8Array): number {
  let done = 0
  while (done < into.length) {
    const bytes = readSync(file, into, done, into.length - done, offset + done)
    if (bytes === 0) break
    done += bytes
  }
  return done
}

/** Moves bytes into a buffer of their own, which can be transferred to another thread. */
function movedOut(bytes: Uint8Array): Uint8Array {
  const copy = new Uint8Array(bytes)
  free(bytes)
  return copy
}

const idOf = (content: Uint8Array): ChunkId | undefined => (isZeros(content) ? undefined : chunkIdOf(content))

const bytesIn = (extents: readonly ChangedExtent[]): number =>
  extents.reduce((sum, { length }) => sum + length, 0)
