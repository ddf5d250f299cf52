/**
 * Caches the index objects of one repository in files on this host. An object never changes, so it is downloaded once.
 * The tables in a large object are read from its file on demand. A file holds the decrypted content, followed by its
 * CRC-32.
 *
 * The cache is optional: if the disk lacks space, the objects stay in memory.
 */
import { closeSync, openSync, readSync } from 'node:fs'
import { mkdir, readdir, readFile, rename, rm, stat, statfs, utimes, writeFile } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { crc32 } from 'node:zlib'
import { u32 } from '../../protocols/big-endian.ts'
import { PARTIAL } from '../files/system/durable.ts'
import type { Table } from './blob-table.ts'

/**
 * The content of an index object. A table from `tableAt` stays valid as long as it is in use. Read `content` once, and
 * keep no reference to it.
 */
export type IndexContent = { readonly content: Buffer; tableAt(start: number, end: number): Table }

/**
 * An index object below this size stays in memory, and takes no file descriptor. Each backup writes such a small
 * object.
 */
const FILE_BYTES_MIN = 256 * 1024
/** The size of one read from a cached file, which covers the table of a typical pack. */
const WINDOW_BYTES = 4_096
/** Nothing is cached if the disk has less free space than this, because guests need the space more. */
const FREE_BYTES_MIN = 2 * 1024 ** 3
/** The cache of a repository is deleted when it has not been used for this long. */
const UNUSED_MS = 30 * 86_400_000

export class IndexFiles {
  readonly #folder: string

  /** @param folder The cache folder of this repository. Its sibling folders are the caches of other repositories. */
  constructor(folder: string) {
    this.#folder = folder
  }

  /**
   * Deletes the cached objects that are not in `names`, and the caches of repositories that have been unused for
   * `UNUSED_MS`.
   */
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

  /**
   * Returns an index object from the cache, or downloads and caches it.
   * @param download Returns `undefined` if the object is gone or damaged.
   */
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
    const sum = u32(crc32(content))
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

/**
 * Closes a cached index file when the last of its tables is garbage-collected. It cannot be closed earlier, because
 * jobs may keep using an index after a clean-up of the backup repository has replaced its objects.
 */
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
