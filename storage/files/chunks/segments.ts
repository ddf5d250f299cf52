/**
 * Append-only files of frames, with one writer. Frames that arrive during a write form the next write, in order, so a
 * crash leaves whole frames and at most one torn tail in the last segment. A failed write is cut off again.
 *
 * After a failed sync the kernel marks the pages as clean, so the next sync would succeed without writing them.
 * Therefore everything written since the last successful sync is given up and reported to `lost`, and later frames go
 * to a new segment:
 *
 *   ... synced | written ──sync fails──▶ ... synced ▌ (cut)    next segment: all later frames
 */
import { open, stat, statfs, type FileHandle } from 'node:fs/promises'
import { giveBack, lend } from '../../../protocols/buffers.ts'
import { GodwitError } from '../../../protocols/errors.ts'
import type { ChunkId } from '../../../protocols/ids.ts'
import { DISK_RESERVE_SHARE, SEGMENT_BYTES_MAX } from '../../../protocols/limits.ts'
import { namingFullDisk } from '../system/durable.ts'
import { openFiles, type OpenFiles } from './open-files.ts'
import { type FrameKeys, mustHave, NO_KEYS, SEALED_BYTES } from './frame-keys.ts'
import {
  encodeRecord,
  frameIn,
  HEADER_BYTES,
  type Link,
  type ChunkLocation,
  type Position,
} from './segment-frame.ts'
import { pathOf, type SegmentHomes } from './segment-homes.ts'
import { keyOfSegment, scanSegment } from './segment-scan.ts'

export type Segments = {
  /**
   * Appends a frame, and resolves when the kernel has it. If the disk is full, the promise rejects and nothing of the
   * frame remains.
   */
  append(id: ChunkId, frame: Uint8Array, chunkBytes: number, link?: Link): Promise<ChunkLocation>
  /** Reads a frame. Returns `undefined` if the frame is missing, has changed on disk, or is in a bad sector. */
  read(id: ChunkId, place: ChunkLocation): Promise<Uint8Array | undefined>
  /**
   * Syncs all earlier appends, and returns the position up to which data is on disk. Rejects if some of these appends
   * were lost.
   */
  sync(): Promise<Position>
  /** Returns the size of every segment, keyed by its number. */
  sizes(): ReadonlyMap<number, number>
  /** Returns the size that the chunk at this location has as a whole, unencrypted frame. */
  frameBytes(place: ChunkLocation): number
  /** Returns the size that a new frame takes on disk. */
  recordBytes(frame: Uint8Array): number
  /** Returns whether the segment's encryption key, or lack of one, differs from that of new frames. */
  isOutdated(segment: number): boolean
  /** Returns whether the segment is outside the pool in which new segments are created. */
  isMisplaced(segment: number): boolean
  /** Returns the name of the segment's pool, or `undefined` if the segment is in the data folder. */
  poolOf(segment: number): string | undefined
  /** Returns whether the disk for new segments has more free space than the reserve. */
  hasRoom(): Promise<boolean>
  /** Starts a new segment and resolves with its number; earlier ones do not change any more. */
  seal(): Promise<number>
  /** Unlinks a segment file that `seal` has closed to writes. Later reads from it find nothing. */
  remove(segment: number): Promise<void>
  close(): Promise<void>
}

/** The size limit of one write, which bounds how long later frames wait. */
const WRITE_BYTES_MAX = 8 * 1024 * 1024

/**
 * A sync starts in the background once this much is unsynced. A guest's flush on the same disk waits for all that a sync has sent before
 * it, so one sync of a whole recovery point would stall the guest for as long as the disk needs to write that point.
 */
const SYNC_AHEAD_BYTES = 2 * 1024 * 1024

/**
 * The number of segments whose headers are read concurrently when a store is opened. A terabyte has thousands of
 * segments.
 */
const PARALLEL_READS = 64

type QueuedFrame = {
  readonly buffers: readonly Uint8Array[]
  readonly bytes: number
  readonly chunkBytes: number
  readonly link: Link | undefined
  readonly resolve: (place: ChunkLocation) => void
  readonly reject: (error: unknown) => void
}

type SealCall = { readonly resolve: (segment: number) => void; readonly reject: (error: unknown) => void }

export type SegmentsOptions = {
  readonly segmentBytesMax?: number
  readonly keys?: FrameKeys
  /** The position from which the segments are scanned. `found` is called for each frame after it. */
  readonly from: Position
  readonly found: (id: ChunkId, place: ChunkLocation) => void
  /** Reports that the last segment was truncated at `from`, because later appends could not be synced. */
  readonly lost: (from: Position, why: unknown) => void
  /** Replaces `datasync` in tests. */
  readonly datasync?: Datasync
}

type Datasync = (file: FileHandle) => Promise<void>

/**
 * Opens the chunk store's segment files. If a storage pool is unavailable, opening is deferred until `ready` is called
 * with the pool present.
 * @throws GodwitError as `openSegments`.
 */
export async function segmentsIn(
  homes: SegmentHomes,
  opening: SegmentsOptions,
): Promise<Segments & { ready(): Promise<unknown> }> {
  let opened = homes.mount.isAway ? undefined : await openSegments(homes, opening)
  let pending = opened && Promise.resolve(opened)
  const ready = (): Promise<Segments> =>
    (pending ??= openSegments(homes, opening).then(
      (segments) => (opened = segments),
      (error: unknown) => ((pending = undefined), Promise.reject(error)),
    ))
  const now = (): Segments => opened as Segments
  return {
    ready,
    append: (...record) => now().append(...record),
    read: (id, place) => homes.mount.read(() => now().read(id, place)),
    sync: () => now().sync(),
    sizes: () => opened?.sizes() ?? new Map(),
    frameBytes: (place) => now().frameBytes(place),
    recordBytes: (frame) => now().recordBytes(frame),
    isOutdated: (segment) => now().isOutdated(segment),
    isMisplaced: (segment) => homes.isMisplaced(segment),
    poolOf: (segment) => homes.poolOf(segment),
    hasRoom: () => now().hasRoom(),
    seal: () => now().seal(),
    remove: (segment) => now().remove(segment),
    close: async () => opened?.close(),
  }
}

/** @throws GodwitError STORE_KEY when a segment needs a key that is not among those given. */
async function openSegments(homes: SegmentHomes, opening: SegmentsOptions): Promise<Segments> {
  await homes.tidy()
  const { folder, numbers } = homes
  const last = numbers.at(-1)
  let end: Position = { segment: last ?? 1, offset: 0 }
  const { datasync = (file: FileHandle): Promise<void> => file.datasync() } = opening
  const sizes = new Map<number, number>()
  const { keys: frameKeys = NO_KEYS } = opening
  const keyed = new Map<number, number>()
  for (let at = 0; at < numbers.length; at += PARALLEL_READS) {
    const inspect = async (segment: number): Promise<void> => {
      sizes.set(segment, (await stat(pathOf(folder, segment))).size)
      const key = await keyOfSegment(pathOf(folder, segment), frameKeys)
      if (key !== undefined) keyed.set(segment, key)
      if (key !== undefined && key !== 0) mustHave(frameKeys, key, folder)
    }
    await Promise.all(numbers.slice(at, at + PARALLEL_READS).map(inspect))
  }
  for (const segment of numbers) {
    if (segment < opening.from.segment && segment !== last) continue
    const file = await open(pathOf(folder, segment), 'r+')
    try {
      const start = segment === opening.from.segment ? opening.from.offset : 0
      const found: (readonly [ChunkId, ChunkLocation])[] = []
      const offset = await scanSegment(
        file,
        segment,
        segment < opening.from.segment ? 0 : start,
        (id, place) => found.push([id, place]),
      )
      if (segment === last) {
        await file.truncate(offset)
        // Frames that a killed process wrote may not be on disk yet, but must be before the index names them.
        await datasync(file).catch(async (error: unknown) => {
          await file.truncate(segment < opening.from.segment ? offset : start)
          throw error
        })
        end = { segment, offset }
        sizes.set(segment, offset)
      }
      for (const each of found) opening.found(...each)
    } finally {
      await file.close()
    }
  }
  // All frames of a segment file have the same encryption key, so a new segment starts if the key, or the storage pool,
  // has changed.
  const hasOtherKey = keyed.get(end.segment) !== (frameKeys.writing?.id ?? 0)
  if (end.offset > 0 && (hasOtherKey || homes.isMisplaced(end.segment)))
    end = { segment: end.segment + 1, offset: 0 }
  const { segmentBytesMax = SEGMENT_BYTES_MAX } = opening
  const { lost } = opening
  return new SegmentFiles(homes, end, { sizes, keyed, keys: frameKeys, segmentBytesMax, lost, datasync })
}

/**
 * Returns the segment size for a file system of `totalBytes`. Space is freed in whole segments, so on a small file
 * system a segment has at most half the size of the reserve.
 */
export const segmentBytesFor = (totalBytes: number): number =>
  Math.max(1024 ** 2, Math.min(SEGMENT_BYTES_MAX, ((totalBytes || Infinity) * DISK_RESERVE_SHARE) / 2))

class SegmentFiles implements Segments {
  readonly #homes: SegmentHomes
  readonly #segmentBytesMax: number
  readonly #keys: FrameKeys
  /** The key id of each segment's records, or 0 if they are unencrypted. A segment with a damaged header has no entry. */
  readonly #keyed: Map<number, number>
  readonly #files: OpenFiles
  readonly #lost: SegmentsOptions['lost']
  readonly #datasync: Datasync
  #end: Position
  /** The end of the synced part of the last segment. */
  #synced: number
  /** The number of failed syncs, and the error of the last of them. */
  #losses = 0
  #lossReason: unknown
  /**
   * The queue that runs one sync at a time. With two concurrent syncs, the kernel would report a failure to only one of
   * them.
   */
  #syncing: Promise<unknown> = Promise.resolve()
  #isSyncingAhead = false
  /** The highest segment number that was ever used, including numbers whose file could not be created. */
  #highest: number
  #writer: FileHandle | undefined
  /** Whether a failed write or sync may have left bytes after `#end`. */
  #isTorn = false
  #waiting: QueuedFrame[] = []
  #writing: Promise<void> | undefined
  readonly #sizes: Map<number, number>
  /** Calls of `seal` that wait for the next segment. */
  #sealCalls: SealCall[] = []
  /** Whether the next write must start a new segment. */
  #mustStartNext = false

  constructor(
    homes: SegmentHomes,
    end: Position,
    found: {
      readonly sizes: Map<number, number>
      readonly keyed: Map<number, number>
      readonly keys: FrameKeys
      readonly segmentBytesMax: number
      readonly lost: SegmentsOptions['lost']
      readonly datasync: Datasync
    },
  ) {
    this.#homes = homes
    this.#end = end
    this.#synced = end.offset
    this.#highest = end.segment
    this.#lost = found.lost
    this.#datasync = found.datasync
    this.#sizes = found.sizes
    this.#keyed = found.keyed
    this.#keys = found.keys
    this.#segmentBytesMax = found.segmentBytesMax
    this.#files = openFiles((segment) => pathOf(homes.folder, segment))
  }

  append(id: ChunkId, frame: Uint8Array, chunkBytes: number, link?: Link): Promise<ChunkLocation> {
    return new Promise((resolve, reject) => {
      const buffers = encodeRecord(id, frame, chunkBytes, this.#keys.writing, link)
      const bytes = buffers.reduce((sum, { length }) => sum + length, 0)
      this.#waiting.push({ buffers, bytes, chunkBytes, link, resolve, reject })
      this.#writing ??= this.#drain()
    })
  }

  async read(id: ChunkId, { segment, offset, frameBytes }: ChunkLocation): Promise<Uint8Array | undefined> {
    const { buffer, byteLength } = lend(HEADER_BYTES + frameBytes)
    const record = Buffer.from(buffer, 0, byteLength)
    const exists = await this.#files.read(segment, record, offset)
    // A segment file that is missing in its storage pool is an I/O error and not damage, because it takes some seconds
    // until a pool counts as unavailable.
    if (!exists && this.#homes.isInPool(segment))
      throw new GodwitError({
        code: 'IO',
        path: pathOf(this.#homes.folder, segment),
        why: 'it is missing in its pool',
      })
    const frame = exists ? frameIn(record, id, this.#keys) : undefined
    // The read buffer goes back to the buffer pool unless the frame uses it. A decrypted frame has a buffer of its own.
    if (frame?.buffer !== buffer) giveBack(record)
    return frame
  }

  async sync(): Promise<Position> {
    const end = this.#end
    // Only the last segment file is synced, because each earlier segment was synced when the next one was started.
    await this.#syncLast()
    return end
  }

  sizes(): ReadonlyMap<number, number> {
    return this.#sizes
  }

  frameBytes({ segment, frameBytes, link }: ChunkLocation): number {
    return link?.wholeBytes ?? frameBytes - ((this.#keyed.get(segment) ?? 0) === 0 ? 0 : SEALED_BYTES)
  }

  recordBytes({ length }: Uint8Array): number {
    return HEADER_BYTES + length + (this.#keys.writing === undefined ? 0 : SEALED_BYTES)
  }

  isOutdated(segment: number): boolean {
    return this.#keyed.get(segment) !== (this.#keys.writing?.id ?? 0)
  }

  isMisplaced(segment: number): boolean {
    return this.#homes.isMisplaced(segment)
  }

  poolOf(segment: number): string | undefined {
    return this.#homes.poolOf(segment)
  }

  seal(): Promise<number> {
    return new Promise((resolve, reject) => {
      this.#sealCalls.push({ resolve, reject })
      this.#writing ??= this.#drain()
    })
  }

  async hasRoom(): Promise<boolean> {
    const { bavail, blocks } = await statfs(this.#homes.home)
    return bavail > blocks * DISK_RESERVE_SHARE
  }

  async remove(segment: number): Promise<void> {
    await this.#homes.remove(segment)
    this.#sizes.delete(segment)
    this.#keyed.delete(segment)
    await this.#files.forget(segment)
  }

  async close(): Promise<void> {
    await this.#writing
    await this.#syncing
    await this.#writer?.close()
    await this.#files.close()
  }

  async #drain(): Promise<void> {
    // Frames that arrive in the same turn of the event loop go into one write.
    await new Promise(setImmediate)
    /**
     * The number of failed syncs at the last attempt to truncate the segment. A failed truncation is retried before the
     * next write.
     */
    let cut = 0
    while (this.#waiting.length > 0 || this.#sealCalls.length > 0 || this.#losses > cut) {
      cut = this.#losses
      if (this.#isTorn && this.#writer !== undefined) await this.#cut(this.#writer).catch(() => {})
      if (this.#sealCalls.length > 0) await this.#startNext(this.#sealCalls.splice(0))
      if (this.#waiting.length > 0) await this.#writeNext()
    }
    this.#writing = undefined
  }

  async #writeNext(): Promise<void> {
    let bytes = 0
    const over = this.#waiting.findIndex((each) => (bytes += each.bytes) > WRITE_BYTES_MAX)
    const group = this.#waiting.splice(0, over === -1 ? this.#waiting.length : Math.max(1, over))
    try {
      await this.#write(group)
    } catch (error) {
      for (const { reject } of group) reject(error)
    }
  }

  async #startNext(sealers: readonly SealCall[]): Promise<void> {
    try {
      this.#mustStartNext ||= this.#end.offset > 0
      await this.#writable()
      for (const { resolve } of sealers) resolve(this.#end.segment)
    } catch (error) {
      for (const { reject } of sealers) reject(error)
    }
  }

  async #write(group: readonly QueuedFrame[]): Promise<void> {
    const buffers = group.flatMap(({ buffers }) => buffers)
    for (;;) {
      const file = await this.#writable()
      const losses = this.#losses
      try {
        await writeAll(file, buffers, this.#end.offset)
      } catch (error) {
        this.#isTorn = true
        await this.#cut(file).catch(() => {})
        throw namingFullDisk(error, this.#homes.folder)
      }
      // If a sync failed during the write, the segment was abandoned, so the frames are written again to the next
      // segment.
      if (losses === this.#losses) break
    }
    let { segment, offset } = this.#end
    const places = group.map(({ bytes, chunkBytes, link }) => {
      const place = { segment, offset, frameBytes: bytes - HEADER_BYTES, chunkBytes, ...(link && { link }) }
      offset += bytes
      return place
    })
    this.#end = { segment, offset }
    this.#sizes.set(segment, offset)
    this.#keyed.set(segment, this.#keys.writing?.id ?? 0)
    for (const [i, { resolve }] of group.entries()) resolve(places[i] as ChunkLocation)
    if (!this.#isSyncingAhead && offset - this.#synced >= SYNC_AHEAD_BYTES) void this.#syncAhead()
  }

  /** Syncs the last segment in the background. A failure is reported to `lost`, like that of any other sync. */
  async #syncAhead(): Promise<void> {
    this.#isSyncingAhead = true
    await this.#syncLast().catch(() => {})
    this.#isSyncingAhead = false
  }

  /** Opens the last segment, or the next one if it is full. Earlier segments are synced by then. */
  async #writable(): Promise<FileHandle> {
    if (this.#writer !== undefined && this.#isTorn) await this.#cut(this.#writer)
    const isLeft = this.#mustStartNext || this.#end.offset >= this.#segmentBytesMax
    if (this.#writer !== undefined && !isLeft) return this.#writer
    await this.#syncLast()
    const left = this.#writer
    // A segment number is never reused, even if its directory entry could not be synced.
    const end = isLeft ? { segment: ++this.#highest, offset: 0 } : this.#end
    const file =
      end.offset === 0
        ? await this.#homes.create(end.segment)
        : await open(pathOf(this.#homes.folder, end.segment), 'r+')
    this.#writer = file
    this.#end = end
    this.#synced = end.offset
    this.#mustStartNext = false
    await this.#syncing
    await left?.close()
    return file
  }

  /** Resolves when the chunk store's last segment file is synced up to its end at the time of the call. */
  async #syncLast(): Promise<void> {
    const file = this.#writer
    const losses = this.#losses
    const { segment, offset } = this.#end
    if (file === undefined || offset === this.#synced) return
    const synced = this.#syncing.then(async () => {
      // The sync is skipped if the previous sync has already covered this offset.
      const isDue = losses === this.#losses && segment === this.#end.segment && offset > this.#synced
      if (isDue) await this.#datasync(file)
    })
    this.#syncing = synced.catch(() => {})
    try {
      await synced
    } catch (error) {
      this.#giveUpUnsynced(error)
    }
    if (losses !== this.#losses) throw this.#lossReason
    if (segment === this.#end.segment) this.#synced = Math.max(this.#synced, offset)
  }

  #giveUpUnsynced(why: unknown): void {
    this.#losses++
    this.#lossReason = why
    this.#end = { ...this.#end, offset: this.#synced }
    this.#sizes.set(this.#end.segment, this.#synced)
    this.#isTorn = true
    this.#mustStartNext = true
    this.#lost(this.#end, why)
    // The segment is truncated at once. Otherwise the next start would find the unsynced frames, and its sync would
    // succeed without writing them.
    this.#writing ??= this.#drain()
  }

  async #cut(file: FileHandle): Promise<void> {
    await file.truncate(this.#end.offset)
    this.#isTorn = false
  }
}

async function writeAll(file: FileHandle, buffers: readonly Uint8Array[], position: number): Promise<void> {
  let rest = [...buffers]
  let at = position
  while (rest.length > 0) {
    const { bytesWritten } = await file.writev(rest, at)
    at += bytesWritten
    rest = restAfter(rest, bytesWritten)
  }
}

/** Returns the rest of `buffers` after their first `bytes` bytes. */
function restAfter(buffers: readonly Uint8Array[], bytes: number): Uint8Array[] {
  let skip = bytes
  const first = buffers.findIndex((buffer) => {
    if (skip < buffer.length) return true
    skip -= buffer.length
    return false
  })
  return first === -1 ? [] : [(buffers[first] as Uint8Array).subarray(skip), ...buffers.slice(first + 1)]
}
