/**
 * Writes the raw file of an image while guests read the disk from here. A read of a chunk that is not in the file yet
 * writes it first. base-process.ts runs this in a process of its own.
 *
 * The writer depends on no other process once it knows where the frames are (../chunks/frame-places.ts): it keeps the
 * segments open, so garbage collection may delete them. Only a chunk in a held file can go away meanwhile; the process
 * then exits, and is started again. On a full disk reads go on, and the file is finished when there is free space.
 *
 * While an image is still being fetched, the chunks that are here already can be written ahead. The file is served and
 * finished only from the chunk locations of the whole image, which arrive when the image is complete.
 *
 * Guests may also run on an image that is still being fetched (`contentMap`). A read of a chunk whose location is
 * unknown reports the miss, and fails after MISS_MS. Only the chunks that guests read are written until the image is
 * complete, so that the file takes no space from the download.
 *
 * Invariant: `path` is complete and on disk, or does not exist. No other process writes `partial`.
 */
import { open, rename, statfs, type FileHandle } from 'node:fs/promises'
import { dirname } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { free } from '../../../protocols/buffers.ts'
import { GodwitError } from '../../../protocols/errors.ts'
import { DISK_RESERVE_SHARE } from '../../../protocols/limits.ts'
import { unpack, unpackSync } from '../../images/chunk-content.ts'
import { chunkCount, chunkLength } from '../../images/manifest.ts'
import type { DiskSize } from '../../images/merkle.ts'
import { rebuilt } from '../../images/patch.ts'
import { syncFolder } from '../system/durable.ts'
import { readFully } from '../system/bad-sectors.ts'
import { type FrameKeys, frameKeys } from '../chunks/frame-keys.ts'
import { type FramePlace, FramePlaces, IN_FILE, POSITION_BYTES } from '../chunks/frame-places.ts'
import { HeldFiles } from '../in-place/held-files.ts'
import { frameIn, HEADER_BYTES } from '../chunks/segment-frame.ts'
import { pathOf } from '../chunks/segment-homes.ts'
import { writeAt } from '../system/full-writes.ts'
import { isDeleted } from '../system/nfs-placeholders.ts'

export type BaseOrder = DiskSize & {
  /** The number of chunks that are not all zeros. */
  readonly content: number
  /** For an image that is still being fetched, a bitmap of the chunks that are not all zeros, in Base64. */
  readonly contentMap?: string
  /** The folder of the chunk store's segment files. */
  readonly segments: string
  /** The folders of held files, which are raw files that the chunk store refers to instead of copying their chunks. */
  readonly held: readonly string[]
  /** Keys of encrypted frames, in hexadecimal digits. */
  readonly keys: readonly { readonly id: number; readonly key: string }[]
  /** The temporary path of the file while it is being written. */
  readonly partial: string
  readonly path: string
}

/** The number of chunks that are written concurrently, besides the chunks that guests read. */
const PARALLEL_CHUNKS = 4
/** The number of chunks (16 MiB) that are written between two checks of the free disk space. */
const ROOM_CHUNKS = 64
const ROOM_MS = 3_000
/** The number of chunks (128 MiB) that are synced together. */
const SYNC_CHUNKS = 512
/**
 * The longest wait of a read for chunks that have not arrived. QEMU answers no command that has to wait for such a read,
 * whereas an error makes it pause the guest and repeat the read later.
 */
const MISS_MS = 5_000

export class BaseWriter {
  readonly #order: BaseOrder
  readonly #places: FramePlaces
  readonly #keys: FrameKeys
  readonly #file: FileHandle
  readonly #held = new HeldFiles()
  /** A bitmap of the chunks that have been written to the file. */
  readonly #written: Uint8Array
  /** Content of the chunks that are being written. */
  readonly #writing = new Map<number, Promise<Uint8Array>>()
  readonly #segments = new Map<number, Promise<FileHandle>>()
  /** Callbacks to run when more chunk locations have arrived. */
  readonly #waiting = new Set<() => void>()
  readonly #missed: (index: number) => void
  isWhole = false

  /** @param missed Is called with each chunk of an incomplete image that a read needs, and whose location is unknown. */
  constructor(order: BaseOrder, file: FileHandle, missed: (index: number) => void = () => {}) {
    const { content, contentMap } = order
    this.#missed = missed
    this.#order = order
    this.#file = file
    this.#places = new FramePlaces(
      content,
      contentMap === undefined ? undefined : Buffer.from(contentMap, 'base64'),
    )
    this.#keys = frameKeys(order.keys.map(({ id, key }) => ({ id, key: Buffer.from(key, 'hex') })))
    this.#written = new Uint8Array(Math.ceil(chunkCount(order) / 8))
  }

  /** Reads the locations of all chunks of the image from `records`. */
  async learn(records: AsyncIterable<Buffer>): Promise<void> {
    await this.#learn(this.#places, records)
    if (!this.#places.isComplete && this.#order.contentMap === undefined)
      throw new Error('the peer ended before all places were known')
  }

  /** Reads chunk locations into `places`, and opens their segments at once, because the segments may be deleted later. */
  async #learn(places: FramePlaces, records: AsyncIterable<Buffer>): Promise<void> {
    let learned = 0
    for await (const data of records) {
      places.add(data)
      // The segments are opened in the same turn of the event loop, so that a reader that finds a location also finds
      // its segment.
      for (; learned < places.count; learned++) {
        const place = places.at(learned)
        for (const { segment } of [place, ...place.chain])
          if (segment !== IN_FILE && !this.#segments.has(segment))
            this.#segments.set(segment, open(pathOf(this.#order.segments, segment), 'r'))
      }
      await Promise.all(this.#segments.values())
      for (const resume of this.#waiting) resume()
    }
  }

  /** Writes the chunks that `records` lists, until the chunk locations of the whole image begin to arrive. */
  async #writeAhead(records: AsyncIterable<Buffer>): Promise<void> {
    const places = new FramePlaces(this.#order.content)
    await this.#learn(places, records)
    for (let at = 0; at < places.count && this.#places.count === 0; at++) {
      if (at % ROOM_CHUNKS === 0) await this.#waitForRoom()
      // Errors are ignored, because merging a disk's overlay may have moved the chunk. The chunk locations that arrive
      // later for the whole image lead to the chunk, or show the damage.
      await this.#writeOnce(places.at(at)).catch(() => {})
    }
    // Syncing early leaves little for the final sync, which the file's readers wait for.
    if (this.#places.count === 0) await this.#file.datasync()
  }

  /**
   * Writes the whole file.
   * @param ahead The locations of the chunks that are stored before the whole image has arrived.
   */
  async write(ahead?: AsyncIterable<Buffer>): Promise<void> {
    await this.#file.truncate(this.#order.bytes)
    if (ahead !== undefined) await this.#writeAhead(ahead)
    while (this.#order.contentMap !== undefined && !this.#places.isComplete) await this.#moreKnown()
    let next = 0
    let synced = Promise.resolve()
    // The disk takes one stretch while the next is verified. Linux would otherwise leave all of it to the final sync.
    const syncBehind = (): Promise<void> => {
      const earlier = synced
      synced = earlier.then(() => this.#file.datasync())
      synced.catch(() => {})
      return earlier
    }
    const work = async (): Promise<void> => {
      while (next < this.#order.content) {
        const at = next++
        while (at >= this.#places.count) await this.#moreKnown()
        const { index } = this.#places.at(at)
        if (at % ROOM_CHUNKS === 0) await this.#waitForRoom()
        if (at % SYNC_CHUNKS === SYNC_CHUNKS - 1) await syncBehind()
        for (;;) {
          await this.#contentOf(index)
          if (this.#isWritten(index)) break
          await sleep(ROOM_MS)
        }
      }
    }
    await Promise.all(Array.from({ length: PARALLEL_CHUNKS }, work))
    await synced
    await this.#file.sync()
    await rename(this.#order.partial, this.#order.path)
    await syncFolder(dirname(this.#order.path))
    this.isWhole = true
    // The chunk store's segment files are closed because they may have been deleted, and would keep their disk space
    // for as long as guests stay connected.
    for (const segment of this.#segments.values()) await (await segment).close()
  }

  /** Returns undefined if a part of the data has not arrived within MISS_MS. */
  async read(position: number, length: number): Promise<Buffer | undefined> {
    const { chunkBytes, contentMap } = this.#order
    if (contentMap !== undefined && !(await this.#hasArrived(position, length))) return undefined
    const into = Buffer.alloc(length)
    for (let at = position; at < position + length;) {
      const index = Math.floor(at / chunkBytes)
      const end = Math.min(position + length, (index + 1) * chunkBytes)
      const content = await this.#contentOf(index)
      const part = into.subarray(at - position, end - position)
      // The last sector may extend beyond the end of the disk, so `part` may be filled only partly.
      if (content === undefined) await readFully(this.#file, at, part)
      else part.set(content.subarray(at - index * chunkBytes, end - index * chunkBytes))
      at = end
    }
    return into
  }

  /** Reports all missing chunks of a range at once, so that they are fetched together, and waits for them. */
  async #hasArrived(position: number, length: number): Promise<boolean> {
    const { chunkBytes } = this.#order
    const isMissing = (index: number): boolean => this.#places.find(index) === 'unknown'
    const missing: number[] = []
    for (let index = Math.floor(position / chunkBytes); index * chunkBytes < position + length; index++)
      if (isMissing(index)) missing.push(index)
    if (missing.length === 0) return true
    missing.forEach((index) => this.#missed(index))
    const deadline = AbortSignal.timeout(MISS_MS)
    while (missing.some(isMissing) && !deadline.aborted) await this.#moreKnown(deadline)
    return !missing.some(isMissing)
  }

  isDeleted(): Promise<boolean> {
    return isDeleted(this.#file)
  }

  /**
   * Writes a chunk to the file, and returns its content. Returns `undefined` if the chunk is in the file already, or
   * consists of zeros.
   */
  async #contentOf(index: number): Promise<Uint8Array | undefined> {
    if (this.#isWritten(index)) return undefined
    let place = this.#places.find(index)
    for (; place === 'unknown'; place = this.#places.find(index)) await this.#moreKnown()
    return place && this.#writeOnce(place)
  }

  async #writeOnce(place: FramePlace): Promise<Uint8Array> {
    const { index } = place
    const running = this.#writing.get(index)
    if (running !== undefined) return running
    const writing = this.#writeChunk(place)
    this.#writing.set(index, writing)
    try {
      const content = await writing
      // All who wait for the chunk copy what they need of it in this turn of the event loop.
      setImmediate(free, content)
      return content
    } finally {
      this.#writing.delete(index)
    }
  }

  async #frameAt(
    { segment, offset, frameBytes, id }: FramePlace,
    chunkBytes: number,
  ): Promise<Uint8Array | undefined> {
    if (segment === IN_FILE) {
      // A disk merge may have added the raw file that holds this chunk since the folders of such files were last read.
      if (!this.#held.has(offset)) for (const folder of this.#order.held) await this.#held.attach(folder)
      return this.#held.readFrame(offset, frameBytes * POSITION_BYTES, chunkBytes)
    }
    const record = Buffer.allocUnsafeSlow(HEADER_BYTES + frameBytes)
    const file = await this.#segments.get(segment)
    const { bytesRead = 0 } = (await file?.read(record, 0, record.length, offset)) ?? {}
    return frameIn(record.subarray(0, bytesRead), id, this.#keys)
  }

  async #writeChunk(place: FramePlace): Promise<Uint8Array> {
    const { chain, id, index } = place
    const chunkBytes = chunkLength(this.#order, index)
    const frames = await Promise.all([...chain, place].map((each) => this.#frameAt(each, chunkBytes)))
    const [first] = frames.every((frame) => frame !== undefined) ? frames : []
    // Chunks that are written before the whole image has arrived are decompressed on this thread. No guest is waiting
    // yet, and the thread pool would only add copying.
    const unpackFrame = this.#places.count === 0 ? unpackSync : unpack
    const content =
      first &&
      (chain.length === 0 ? await unpackFrame(id, first, chunkBytes) : rebuilt(id, frames as Uint8Array[]))
    for (const frame of frames) if (frame !== undefined) free(frame)
    if (content === undefined) throw new GodwitError({ code: 'CHUNK_CORRUPT', chunk: id, from: 'the disk' })
    try {
      await writeAt(this.#file, content, index * this.#order.chunkBytes)
      this.#written[index >> 3] = (this.#written[index >> 3] ?? 0) | (1 << (index & 7))
    } catch (error) {
      // A full disk is ignored, because guests' reads can be served without the image's raw file, and there may be
      // space later.
      if ((error as NodeJS.ErrnoException).code !== 'ENOSPC') throw error
    }
    return content
  }

  #moreKnown(deadline?: AbortSignal): Promise<void> {
    return new Promise((resolve) => {
      const resume = (): void => {
        this.#waiting.delete(resume)
        deadline?.removeEventListener('abort', resume)
        resolve()
      }
      this.#waiting.add(resume)
      deadline?.addEventListener('abort', resume)
    })
  }

  async #waitForRoom(): Promise<void> {
    for (;;) {
      const { bavail, blocks } = await statfs(dirname(this.#order.path))
      if (bavail >= blocks * DISK_RESERVE_SHARE) return
      await sleep(ROOM_MS)
    }
  }

  #isWritten(index: number): boolean {
    return ((this.#written[index >> 3] ?? 0) & (1 << (index & 7))) !== 0
  }
}
