/**
 * Stores block lists (the fingerprints of an image's blocks) in files beside the manifests
 * (storage/images/block-list.ts).
 *
 *   draft ──set──▶ NAME.partial, with holes ──finish: sum, sketch, fsync──▶ IMAGE.blocks
 *
 * Before its first use in a process a list is verified against its checksum; afterwards it is read in parts. A damaged
 * list is removed, and made again later. Drafts that a crash left are removed when the store is opened.
 */
import { closeSync, ftruncateSync, openSync } from 'node:fs'
import { open, rename, unlink, type FileHandle } from 'node:fs/promises'
import { join } from 'node:path'
import { crc32 } from 'node:zlib'
import { GodwitError } from '../../../protocols/errors.ts'
import type { ImageId } from '../../../protocols/ids.ts'
import { BLOCK_LIST_BLOCKS_MAX, SKETCH_FINGERPRINTS_MAX } from '../../../protocols/limits.ts'
import { type Done, failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import { answer } from '../../images/answer-promise.ts'
import {
  decodeListHead,
  decodeListTail,
  encodeListHead,
  encodeListTail,
  LIST_HEAD_BYTES,
  placeOf,
} from '../../images/block-list.ts'
import type { BlockLists, ListDraft } from '../../images/block-lists.ts'
import { BLOCK_BYTES, blockCount, FINGERPRINT_BYTES } from '../../images/fingerprint.ts'
import { SketchBuilder, type Sketch } from '../../images/sketch.ts'
import { isZeros } from '../../zeros.ts'
import { fileFailure, namesIn, PARTIAL, syncFolder } from '../system/durable.ts'
import { writeAt, writeAtSync } from '../system/full-writes.ts'

const FILE = /^([0-9a-f]{64})\.blocks$/
const DRAFT = /\.blocks\.[0-9-]+\.partial$/
/** The number of fingerprints that are read at once to verify an image's block list. */
const PART_BLOCKS = 128 * 1024
const TAIL_BYTES_MAX = 4 + 1 + SKETCH_FINGERPRINTS_MAX * FINGERPRINT_BYTES

export async function openBlockLists(folder: string): Promise<Outcome<BlockLists>> {
  try {
    return ok(new FileBlockLists(folder, await namesIn(folder, FILE, (file) => DRAFT.test(file))))
  } catch (error) {
    return failed(fileFailure(error, folder))
  }
}

class FileBlockLists implements BlockLists {
  readonly #folder: string
  readonly #images: Set<ImageId>
  /** The checksum verification of each image's list of block fingerprints, which runs only once in a process. */
  readonly #verifications = new Map<ImageId, Promise<void>>()

  constructor(folder: string, images: Set<ImageId>) {
    this.#folder = folder
    this.#images = images
  }

  list(): ImageId[] {
    return [...this.#images].sort()
  }

  sketch(image: ImageId, done: Done<Sketch>): void {
    this.#answer(done, () =>
      this.#with(image, async (file, blocks) => {
        const tail = Buffer.alloc(TAIL_BYTES_MAX)
        const { bytesRead } = await file.read(tail, 0, tail.length, placeOf(blocks))
        return decodeListTail(tail.subarray(0, bytesRead))
      }),
    )
  }

  read(image: ImageId, first: number, count: number, done: Done<Uint8Array>): void {
    this.#answer(done, () =>
      this.#with(image, async (file, blocks) => {
        await this.#verify(image)
        return readPart(file, first, Math.max(0, Math.min(count, blocks - first)))
      }),
    )
  }

  draft(chunkBytes: number): ListDraft {
    const path = join(this.#folder, `draft.blocks.${process.pid}-${++drafts}${PARTIAL}`)
    let file: number | undefined
    let fault: unknown
    const attempt = (run: () => void): void => {
      try {
        if (fault === undefined) run()
      } catch (error) {
        fault = error
      }
    }
    const opened = (): number => (file ??= openSync(path, 'wx+'))
    /** The numbers of the written parts of the image's list of block fingerprints. All other parts are zeros. */
    const written = new Set<number>()
    const close = (): void => {
      if (file !== undefined) closeSync(file)
      file = undefined
    }
    return {
      set: (index, fingerprints) =>
        attempt(() => {
          const block = (index * chunkBytes) / BLOCK_BYTES
          if (block >= BLOCK_LIST_BLOCKS_MAX) return
          writeAtSync(opened(), fingerprints, placeOf(block))
          written.add(Math.floor(block / PART_BLOCKS))
        }),
      finish: ({ image, bytes }, done) =>
        this.#answer(done, async () => {
          const blocks = blockCount(bytes)
          attempt(() => ftruncateSync(opened(), placeOf(blocks)))
          close()
          try {
            if (fault !== undefined) throw fault
            // The list of block fingerprints would be too large, so the image gets none.
            if (blocks > BLOCK_LIST_BLOCKS_MAX) return
            await seal(path, { image, blocks, written })
            await rename(path, this.#pathOf(image))
            await syncFolder(this.#folder)
            this.#verifications.set(image, Promise.resolve())
            this.#images.add(image)
          } finally {
            await unlink(path).catch(() => {})
          }
        }),
      drop: () => {
        if (file === undefined) return
        close()
        unlink(path).catch(() => {})
      },
    }
  }

  remove(image: ImageId, done: Done<void>): void {
    this.#answer(done, () => this.#remove(image))
  }

  async #remove(image: ImageId): Promise<void> {
    this.#verifications.delete(image)
    if (!this.#images.delete(image)) return
    await unlink(this.#pathOf(image))
    await syncFolder(this.#folder)
  }

  #pathOf(image: ImageId): string {
    return join(this.#folder, `${image}.blocks`)
  }

  /** Opens an image's block list and calls `use` with it. Deletes the list if it turns out to be damaged. */
  async #with<T>(image: ImageId, use: (file: FileHandle, blocks: number) => Promise<T>): Promise<T> {
    if (!this.#images.has(image))
      throw new GodwitError({ code: 'NOT_FOUND', what: 'block list', name: image })
    try {
      const file = await open(this.#pathOf(image))
      try {
        return await use(file, (await headOf(file, image)).blocks)
      } finally {
        await file.close()
      }
    } catch (error) {
      if (error instanceof GodwitError && error.failure.code === 'DATA_CORRUPT')
        await this.#remove(image).catch(() => {})
      throw error
    }
  }

  #verify(image: ImageId): Promise<void> {
    let reading = this.#verifications.get(image)
    if (reading === undefined) {
      reading = verify(this.#pathOf(image), image)
      this.#verifications.set(image, reading)
    }
    return reading
  }

  #answer<T>(done: Done<T>, run: () => Promise<T>): void {
    answer(done, run, (error) => fileFailure(error, this.#folder))
  }
}

let drafts = 0

async function headOf(file: FileHandle, image: ImageId): Promise<{ blocks: number; sum: number }> {
  const encoded = Buffer.alloc(LIST_HEAD_BYTES)
  const { bytesRead } = await file.read(encoded, 0, encoded.length, 0)
  const head = decodeListHead(encoded.subarray(0, bytesRead))
  if (head.image !== image) throw damaged('it is that of another image')
  return head
}

async function verify(path: string, image: ImageId): Promise<void> {
  const file = await open(path)
  try {
    const { blocks, sum } = await headOf(file, image)
    let read = 0
    await eachPart(file, blocks, (piece) => (read = sumWith(piece, read)))
    if (read !== sum) throw damaged('its checksum is another')
  } finally {
    await file.close()
  }
}

/**
 * Completes a file that already has its fingerprints: writes the sketch (a sample by which similar images are found)
 * and the header, and syncs the file.
 */
async function seal(
  path: string,
  { image, blocks, written }: { image: ImageId; blocks: number; written: ReadonlySet<number> },
): Promise<void> {
  const file = await open(path, 'r+')
  try {
    let sum = 0
    const sketching = new SketchBuilder()
    const add = (piece: Uint8Array): void => {
      if (piece.length === ZEROS.length && piece.buffer === ZEROS.buffer) sum = sumWithZeros(sum)
      else {
        sum = crc32(piece, sum)
        sketching.add(piece)
      }
    }
    await eachPart(file, blocks, add, (part) => written.has(part))
    const tail = encodeListTail(sketching.sketch())
    await writeAt(file, tail, placeOf(blocks))
    const head = encodeListHead({ image, blocks, sum })
    await writeAt(file, head, 0)
    await file.sync()
  } finally {
    await file.close()
  }
}

const ZEROS = Buffer.alloc(PART_BLOCKS * FINGERPRINT_BYTES)

/**
 * Adds a piece of an image's list of block fingerprints to a running CRC-32. Pieces of zeros take a shortcut, because
 * they make up most of the list of a large disk.
 */
const sumWith = (piece: Uint8Array, sum: number): number =>
  piece.length === ZEROS.length && isZeros(piece) ? sumWithZeros(sum) : crc32(piece, sum)

/**
 * Returns the CRC-32 that results from appending ZEROS to data with the CRC `sum`. A CRC is linear, so each bit of
 * `sum` contributes a precomputed term.
 */
function sumWithZeros(sum: number): number {
  parts ??= Array.from({ length: 33 }, (_, bit) => crc32(ZEROS, bit === 32 ? 0 : 2 ** bit))
  const [none = 0] = parts.slice(32)
  return (
    parts
      .slice(0, 32)
      .reduce((after, part, bit) => ((sum >>> bit) & 1 ? after ^ part ^ none : after), none) >>> 0
  )
}
let parts: readonly number[] | undefined

/**
 * Calls `use` with each part of an image's list of block fingerprints, and with zeros for a part that was not written.
 * `use` must not keep the buffer, which is reused.
 */
async function eachPart(
  file: FileHandle,
  blocks: number,
  use: (piece: Uint8Array) => void,
  isWritten: (part: number) => boolean = () => true,
): Promise<void> {
  const room = new Uint8Array(Math.min(PART_BLOCKS, blocks) * FINGERPRINT_BYTES)
  for (let first = 0; first < blocks; first += PART_BLOCKS) {
    const count = Math.min(PART_BLOCKS, blocks - first)
    if (isWritten(first / PART_BLOCKS)) use(await readPart(file, first, count, room))
    else use(ZEROS.subarray(0, count * FINGERPRINT_BYTES))
  }
}

async function readPart(
  file: FileHandle,
  first: number,
  count: number,
  room = new Uint8Array(count * FINGERPRINT_BYTES),
): Promise<Uint8Array> {
  const piece = room.subarray(0, count * FINGERPRINT_BYTES)
  for (let at = 0; at < piece.length;) {
    const { bytesRead } = await file.read(piece, at, piece.length - at, placeOf(first) + at)
    if (bytesRead === 0) throw damaged('it ends early')
    at += bytesRead
  }
  return piece
}

const damaged = (why: string): GodwitError =>
  new GodwitError({ code: 'DATA_CORRUPT', what: 'a block list', why })
