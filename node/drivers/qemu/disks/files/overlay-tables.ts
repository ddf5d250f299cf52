/**
 * Gives a new overlay its tables in advance, so that a guest's first write to a block changes no reference count. QEMU would otherwise
 * rewrite a whole block of reference counts, 128 KiB, at the next flush. The clusters that the tables point to are holes without any
 * subcluster, so the overlay still has no content, and each GiB of the disk takes only the 144 KiB of its table and its counts.
 *
 *   what qemu-img has written │ more blocks of reference counts │ L2 tables │ the clusters, in the order of the disk
 *
 * QEMU's `preallocation=metadata` does the same, but for the whole of a large disk that is nearly empty. Its `lazy-refcounts` must not be
 * used: QEMU then writes a table before the data that it points to is synced, and after a power cut a block that was being rewritten
 * reads as zeros (test/drills/disks/flushes.test.ts).
 */
import type { Stats } from 'node:fs'
import { type FileHandle, open, stat } from 'node:fs/promises'
import { dirname } from 'node:path'
import { hasSparseFiles, roomOf } from '../../../../../storage/files/system/sparse-files.ts'
import { chunkCount, type Manifest, nextContent } from '../../../../../storage/images/manifest.ts'
import { spareBytes } from '../../../common/host-files.ts'
import { writeAt } from '../../../../../storage/files/system/full-writes.ts'

export const CLUSTER_BYTES = 128 * 1024
/** An extended L2 entry has the offset of its cluster, and two bits for each subcluster. */
const ENTRY_BYTES = 16
const TABLE_ENTRIES = CLUSTER_BYTES / ENTRY_BYTES
/** The part of the disk that one L2 table maps: 1 GiB. */
const TABLE_SPAN_BYTES = TABLE_ENTRIES * CLUSTER_BYTES
const COUNT_OF_ONE = Buffer.of(0, 1)
const COUNTS_PER_BLOCK = CLUSTER_BYTES / COUNT_OF_ONE.length
/**
 * The highest bit of a qcow2 table entry says that no snapshot shares its cluster. It is given as a part of the upper
 * 32 bits.
 */
const COPIED = 0x8000_0000
const AT = { l1: 40, countTable: 48 }
/** The number of leading L2 tables that even a blank disk gets, because a guest fills a disk from its start. */
const FIRST_TABLES = 4
/**
 * Preallocated qcow2 tables only save writes, so they are left out if they would take more than this share of the spare
 * disk space.
 */
const SPARE_SHARE = 1 / 16

/**
 * Preallocates the qcow2 L2 tables for those parts of the disk in which `content` has data. The file is not synced.
 *
 * @param path An overlay that qemu-img has just made, and that no record names yet.
 * @param bytes The size of the disk.
 */
export async function addTables(path: string, bytes: number, content: Manifest): Promise<void> {
  const tables = tablesFor(bytes, content)
  if (tables.length * CLUSTER_BYTES > SPARE_SHARE * (await spareBytes(dirname(path)))) return
  await using file = await open(path, 'r+')
  const used = Math.ceil((await file.stat()).size / CLUSTER_BYTES)
  // The preallocated clusters would take their full size on a file system without sparse files.
  if (!(await hasSparseFiles(file))) return

  const entriesOf = (table: number): number =>
    Math.min(TABLE_ENTRIES, Math.ceil(bytes / CLUSTER_BYTES) - table * TABLE_ENTRIES)
  const counted = tables.reduce((sum, table) => sum + 1 + entriesOf(table), used)
  // The qcow2 file has one block of reference counts already, and each further block needs a reference count itself.
  const addedBlocks = Math.ceil((counted - 1) / (COUNTS_PER_BLOCK - 1)) - 1
  const clusters = counted + addedBlocks
  await file.truncate(clusters * CLUSTER_BYTES)

  const countTable = await offsetAt(file, AT.countTable)
  await writeAt(file, entriesFor(used, addedBlocks, 8, 0), countTable + 8)
  for (let block = 0; block <= addedBlocks; block++) {
    const count = Math.min(COUNTS_PER_BLOCK, clusters - block * COUNTS_PER_BLOCK)
    const counts = Buffer.alloc(count * COUNT_OF_ONE.length, COUNT_OF_ONE)
    await writeAt(file, counts, await offsetAt(file, countTable + block * 8))
  }

  const l1 = await offsetAt(file, AT.l1)
  const firstTable = used + addedBlocks
  for (const [index, table] of tables.entries()) {
    // Only the last table of a disk can be short.
    const firstCluster = firstTable + tables.length + index * TABLE_ENTRIES
    const entries = entriesFor(firstCluster, entriesOf(table), ENTRY_BYTES, COPIED)
    await writeAt(file, entries, (firstTable + index) * CLUSTER_BYTES)
    await writeAt(file, entriesFor(firstTable + index, 1, 8, COPIED), l1 + table * 8)
  }
}

/** Returns the bytes that were written to an overlay, or 0 if its file is missing or cannot be read. */
export const writtenBytes = (path: string): Promise<number> => stat(path).then(writtenBytesIn, () => 0)

/**
 * Returns the disk space that an overlay takes without its tables. The size of the tables is computed from the file's
 * length.
 */
export function writtenBytesIn({ blocks, size }: Stats): number {
  const tableBytes = Math.floor(size / CLUSTER_BYTES) * (ENTRY_BYTES + COUNT_OF_ONE.length)
  return Math.max(0, roomOf({ blocks }) - tableBytes)
}

/** Returns the numbers of the L2 tables to preallocate, in ascending order. */
function tablesFor(bytes: number, content: Manifest): number[] {
  const chunksPerTable = TABLE_SPAN_BYTES / content.chunkBytes
  const all = Math.ceil(bytes / TABLE_SPAN_BYTES)
  const tables = Array.from({ length: Math.min(FIRST_TABLES, all) }, (_, table) => table)
  for (let table = tables.length; table < all; table++) {
    const chunk = nextContent(content, table * chunksPerTable)
    if (chunk >= chunkCount(content)) break
    table = Math.floor(chunk / chunksPerTable)
    tables.push(table)
  }
  return tables
}

/** Returns table entries that point to `count` consecutive clusters of the file, starting at cluster `first`. */
function entriesFor(first: number, count: number, entryBytes: number, flags: number): Buffer {
  const entries = Buffer.alloc(count * entryBytes)
  for (let index = 0; index < count; index++) {
    const offset = (first + index) * CLUSTER_BYTES
    entries.writeUInt32BE(flags + Math.floor(offset / 2 ** 32), index * entryBytes)
    entries.writeUInt32BE(offset % 2 ** 32, index * entryBytes + 4)
  }
  return entries
}

async function offsetAt(file: FileHandle, position: number): Promise<number> {
  const { buffer } = await file.read(Buffer.alloc(8), 0, 8, position)
  return Number(buffer.readBigUInt64BE())
}
