/**
 * This host's copies of the index objects of one place. An object never changes, so it is downloaded once, and the tables in a large one
 * are read from its file when they are needed. A file has the opened content, and then its CRC-32.
 *
 * Nothing depends on the copies: on a disk without room the objects stay in memory.
 */
import { closeSync, openSync, readSync } from 'node:fs'
import { mkdir, readdir, readFile, rename, rm, stat, statfs, utimes, writeFile } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { crc32 } from 'node:zlib'
import { PARTIAL } from '../files/system/durable.ts'
import type { Table } from './blob-table.ts'

/** `tableAt` stays valid while its result is in use. `content` is for one reading, and not to be kept. */
export type IndexContent = { readonly content: Buffer; tableAt(start: number, end: number): Table }

/** A smaller object stays in memory, and takes no file descriptor. Each backup writes one. */
const FILE_BYTES_MIN = 256 * 1024
/** Read at once: the table of a usual pack. */
const WINDOW_BYTES = 4_096
/** Guests need the disk more. */
const FREE_BYTES_MIN = 2 * 1024 ** 3
/** The copies for a place that was not used for this long are deleted. */
const UNUSED_MS = 30 * 86_400_000

export class IndexFiles {
  readonly #folder: string

  /** @param folder Its neighbours are those of other places. */
  constructor(folder: string) {
    this.#folder = folder
  }

  /** Deletes all other copies. */
  async keepOnly(names: readonly string[]): Promise<void> {
    const kept = new Set(names.map((name) => basename(name)))
    await mkdir(this.#folder, { recursive: true, mode: 0o700 })
    await utimes(this.#folder, new Date(), new Date())
    for (const file of await readdir(this.#folder)) if (!kept.has(file)) await rm(join(this.#folder, file))
    for (const place of await readdir(dirname(this.#folder))) {
      const folder = join(dirname(this.#folder), place)
      if (Date.now() - (await stat(folder)).mtimeMs > UNUSED_MS) await rm(folder, { recursive: true })
    }
  }

  /** @param download Undefined if the object is gone or damaged. */
  async read(name: string, download: () => Promise<Buffer | undefined>): Promise<IndexContent | undefined> {
    const path = join(this.#folder, basename(name))
    const copy = await readFile(path).catch(() => Buffer.alloc(0))
    if (copy.length >= 4 && crc32(copy.subarray(0, -4)) === copy.readUInt32BE(copy.length - 4))
      return inFile(path, copy.subarray(0, -4))
    const content = await download()
    return content && (await this.#write(path, content).catch(() => inMemory(content)))
  }

  async #write(path: string, content: Buffer): Promise<IndexContent> {
    const { bavail, bsize } = await statfs(this.#folder)
    if (bavail * bsize < FREE_BYTES_MIN) return inMemory(content)
    const sum = Buffer.alloc(4)
    sum.writeUInt32BE(crc32(content))
    await writeFile(path + PARTIAL, [content, sum], { mode: 0o600 })
    await rename(path + PARTIAL, path)
    return inFile(path, content)
  }
}

export const inMemory = (content: Buffer): IndexContent => ({
  content,
  tableAt: (start, end) => content.subarray(start, end),
})

function inFile(path: string, content: Buffer): IndexContent {
  if (content.length < FILE_BYTES_MIN) return inMemory(content)
  const file = new OpenFile(path)
  return { content, tableAt: (start, end) => new FileTable(file, start, end - start) }
}

class FileTable implements Table {
  readonly length: number
  readonly #file: OpenFile
  readonly #start: number

  constructor(file: OpenFile, start: number, length: number) {
    this.#file = file
    this.#start = start
    this.length = length
  }

  subarray(start: number, end: number): Buffer {
    return this.#file.read(this.#start + start, Math.min(end, this.length) - start)
  }
}

/** Jobs may go on with an index after a sweep has replaced its objects, so a file is closed when the last of its tables is collected. */
const descriptors = new FinalizationRegistry<number>(closeSync)

class OpenFile {
  readonly #fd: number
  #window = Buffer.alloc(0)
  #windowStart = 0

  constructor(path: string) {
    this.#fd = openSync(path, 'r')
    descriptors.register(this, this.#fd)
  }

  read(start: number, length: number): Buffer {
    if (start < this.#windowStart || start + length > this.#windowStart + this.#window.length) {
      const window = Buffer.allocUnsafe(Math.max(length, WINDOW_BYTES))
      this.#window = window.subarray(0, readSync(this.#fd, window, { position: start }))
      this.#windowStart = start
    }
    return this.#window.subarray(start - this.#windowStart, start - this.#windowStart + length)
  }
}
