/**
 * The file format of manifests, version 3: the pages lie in the slots of one file (part-file.ts), where a manifest
 * shares its unchanged pages with the manifest from which it was derived. No manifest refers to another, so they can be
 * deleted in any order.
 *
 *   file   the head as in version 2 (manifest-file.ts), the top of each group, u32 slot of each group's table, u32 CRC-32 of all that
 *   table  u32 slot of the group's leaves, 256 times u32 slot of a part, u32 CRC-32 of all that
 *
 * Slot 0 stands for a part or a group of zeros. A manifest counts as a reference to its tables, and a table as a
 * reference to its slots.
 */
import { closeSync, openSync, readFileSync, readSync } from 'node:fs'
import { crc32 } from 'node:zlib'
import { GodwitError } from '../../../protocols/errors.ts'
import type { ImageId } from '../../../protocols/ids.ts'
import { GROUP_PARTS, groupCount, HASH_BYTES, imageOf, zeroLeaves } from '../../images/merkle.ts'
import { decodeHead, encodeHead, HEAD_BYTES, type ManifestHead, type Pages } from './manifest-file.ts'
import type { PartFile } from './part-file.ts'

const VERSION = 3
const TABLE_BYTES = (1 + GROUP_PARTS + 1) * 4

export type SharedHead = ManifestHead & {
  /** For each group of the manifest, the slot of the group's page table in the file of shared pages. */
  readonly tables: readonly number[]
}

export const encodeShared = (head: SharedHead): Buffer =>
  sealed(Buffer.concat([encodeHead(head, VERSION), head.tops, encodeSlots(head.tables)]))

/**
 * Reads a manifest file of version 3. Returns `undefined` if the file has another version or is damaged, and throws if
 * it cannot be read.
 */
export function readShared(path: string, image: ImageId): SharedHead | undefined {
  const start = Buffer.alloc(HEAD_BYTES)
  const fd = openSync(path, 'r')
  try {
    readSync(fd, start, 0, HEAD_BYTES, 0)
  } finally {
    closeSync(fd)
  }
  const head = decodeHead(start, VERSION)
  if (!('image' in head) || head.image !== image) return undefined
  const bytes = readFileSync(path)
  const groups = groupCount(head.size)
  const end = HEAD_BYTES + groups * HASH_BYTES
  if (bytes.length !== end + groups * 4 + 4 || !isSealed(bytes)) return undefined
  const tops = new Uint8Array(bytes.subarray(HEAD_BYTES, end))
  if (imageOf(head.size, tops) !== image) return undefined
  return { ...head, tops, tables: decodeSlots(bytes.subarray(end, -4)) }
}

export const sharedPages = (
  file: PartFile,
  { size, tables }: Pick<SharedHead, 'size' | 'tables'>,
): Pages => ({
  path: file.path,
  leaves(group, into) {
    const table = tables[group] ?? 0
    if (table === 0) zeroLeaves(size, group).copy(into)
    else file.read(readTable(file, table)[0] ?? 0, into)
  },
  part(part, into) {
    const slots = readTable(file, tables[Math.floor(part / GROUP_PARTS)] ?? 0)
    file.read(slots[1 + (part % GROUP_PARTS)] ?? 0, into)
  },
})

/**
 * Returns the file slots in the table of one group of a manifest's chunk hashes: first the slot of its Merkle leaves,
 * then the slots of its parts.
 * @throws GodwitError DATA_CORRUPT or IO
 */
export function readTable(file: PartFile, table: number): number[] {
  const bytes = file.read(table, Buffer.allocUnsafe(TABLE_BYTES))
  const slots = decodeSlots(bytes.subarray(0, -4))
  if (table === 0 || (isSealed(bytes) && slots.every((slot) => file.has(slot)))) return slots
  throw new GodwitError({ code: 'DATA_CORRUPT', what: file.path, why: `slot ${table} is not what it was` })
}

export const encodeTable = (slots: readonly number[]): Buffer => sealed(encodeSlots(slots))

/**
 * Adds a reference to each of a manifest's tables in the file of shared pages, or to none if it throws.
 * @throws GodwitError DATA_CORRUPT or IO
 */
export function retainTables(file: PartFile, tables: readonly number[]): void {
  const unused = tables.filter((table) => table !== 0 && !file.isUsed(table))
  for (const slots of unused.map((table) => readTable(file, table)))
    for (const slot of slots) file.retain(slot)
  for (const table of tables) file.retain(table)
}

export function releaseTables(file: PartFile, tables: readonly number[]): void {
  for (const table of tables) {
    try {
      if (file.release(table)) for (const slot of readTable(file, table)) file.release(slot)
    } catch {
      // If a manifest's table is unreadable, its slots in the file of shared pages stay in use until the peer's next
      // start.
    }
  }
  file.trim()
}

function encodeSlots(slots: readonly number[]): Buffer {
  const bytes = Buffer.alloc(slots.length * 4)
  slots.forEach((slot, at) => bytes.writeUInt32BE(slot, at * 4))
  return bytes
}

function decodeSlots(bytes: Buffer): number[] {
  const slots: number[] = []
  for (let at = 0; at < bytes.length; at += 4) slots.push(bytes.readUInt32BE(at))
  return slots
}

const sealed = (bytes: Buffer): Buffer => Buffer.concat([bytes, encodeSlots([crc32(bytes)])])
const isSealed = (bytes: Buffer): boolean =>
  crc32(bytes.subarray(0, -4)) === bytes.readUInt32BE(bytes.length - 4)
