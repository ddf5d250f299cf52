/**
 * Reads, checks and changes the headers of qcow2 files. A header names other files, and a program that opens the disk
 * opens them too. A QEMU that its guest has compromised can rewrite the header. So the header is checked before a
 * program reads the disk as root, and before a QEMU is given the base that the header names.
 */
import { open } from 'node:fs/promises'
import { dirname, resolve } from 'node:path'
import { GodwitError } from '../../../../../protocols/errors.ts'
import { writeAt } from '../../../../../storage/files/system/full-writes.ts'
import { ifMissing } from '../../../../../storage/files/system/missing.ts'

const MAGIC = 0x5146_49fb
/** The header, its extensions and the name of the base lie in the first cluster, which has at least this size. */
const CLUSTER_BYTES = 64 * 1024
const AT = { version: 4, baseOffset: 8, baseLength: 16, snapshots: 60, features: 72, headerLength: 100 }
const VERSION_2_BYTES = 72
const FEATURE_DATA_FILE = 4n
const EXTENSION_BASE_FORMAT = 0xe279_2aca
/** The largest write that a disk performs atomically. */
const SECTOR_BYTES = 512
/**
 * The two offsets in a qcow2 file at which the name of its backing file may be written. Both lie after everything that
 * QEMU writes in the header.
 */
const NAME_PLACES = [2_048, 3_072]
/**
 * The longest backing chain: the top overlay, the frozen overlay, the empty overlay of the previous merge, and the
 * base.
 */
const CHAIN_MAX = 4

type Header = {
  readonly base: string | undefined
  readonly formats: string[]
  /** The file offset of the last header extension that names a backing format. */
  readonly formatAt: number
  readonly hasDataFile: boolean
  /** Whether the backing file's name lies beyond the part of the qcow2 file that was read. */
  readonly isBeyond: boolean
  readonly snapshots: number
}

/** Returns the backing file name in a qcow2 header, or undefined if there is none. */
export const backingOf = async (path: string): Promise<string | undefined> => (await headerOf(path))?.base

/** Returns whether a qcow2 file has internal snapshots. */
export const hasSnapshots = async (path: string): Promise<boolean> =>
  ((await headerOf(path))?.snapshots ?? 0) > 0

/** Returns the backing files of an overlay, with the base last. Call `checkBacking` first. */
export async function chainUnder(path: string): Promise<string[]> {
  const chain: string[] = []
  for (let file = path; file.endsWith('.qcow2') && chain.length < CHAIN_MAX;) {
    const name = await backingOf(file)
    if (name === undefined) break
    chain.push((file = resolve(dirname(path), name)))
  }
  return chain
}

/**
 * Checks that an overlay's backing chain contains only the disk's own files.
 * @param layers Matches the names of the disk's other files in the same folder, if the disk has been merged.
 * @throws GodwitError DATA_CORRUPT when the chain has any file other than these layers and the raw file `base`.
 */
export async function checkBacking(path: string, base: string, layers?: RegExp, depth = 1): Promise<void> {
  const header = await headerOf(path)
  if (header === undefined) return
  const { base: name, formats, hasDataFile, isBeyond } = header
  const format = name?.endsWith('.qcow2') === true ? 'qcow2' : 'raw'
  const isOwn =
    name === undefined || ((name === base || layers?.test(name) === true) && formats.join() === format)
  if (!isOwn || hasDataFile || isBeyond || depth === CHAIN_MAX)
    throw new GodwitError({
      code: 'DATA_CORRUPT',
      what: path,
      why: `it refers to another file than the raw base ${base}`,
    })
  if (name !== undefined && format === 'qcow2')
    await checkBacking(resolve(dirname(path), name), base, layers, depth + 1)
}

/**
 * Changes an overlay's backing file to the raw file `base`. No program may be writing the overlay. qemu-img would
 * overwrite the old name, and a power cut could tear that write. This function syncs the new name at another offset,
 * then switches to it with a write of one sector.
 */
export async function setRawBacking(path: string, base: string): Promise<void> {
  const { formatAt = 0 } = (await headerOf(path)) ?? {}
  if (formatAt === 0 || formatAt + 16 > SECTOR_BYTES)
    throw new GodwitError({ code: 'DATA_CORRUPT', what: path, why: 'it names no base' })
  await using file = await open(path, 'r+')
  const sector = Buffer.alloc(SECTOR_BYTES)
  await file.read(sector, 0, SECTOR_BYTES, 0)
  const place = NAME_PLACES.find((each) => BigInt(each) !== sector.readBigUInt64BE(AT.baseOffset)) as number
  await writeAt(file, Buffer.from(base), place)
  await file.datasync()
  sector.writeBigUInt64BE(BigInt(place), AT.baseOffset)
  sector.writeUInt32BE(Buffer.byteLength(base), AT.baseLength)
  // The format name is replaced in place, because both `raw` and `qcow2` take 8 bytes with their padding.
  sector.writeUInt32BE('raw'.length, formatAt + 4)
  sector.fill(0, formatAt + 8, formatAt + 16).write('raw', formatAt + 8)
  await writeAt(file, sector, 0)
  await file.datasync()
}

/** Parses a qcow2 header. Returns undefined for a file that is missing or is not qcow2, which QEMU will refuse anyway. */
async function headerOf(path: string): Promise<Header | undefined> {
  await using file = await open(path, 'r').catch(ifMissing(undefined))
  if (file === undefined) return undefined
  const buffer = Buffer.alloc(CLUSTER_BYTES)
  await file.read(buffer, 0, CLUSTER_BYTES, 0)
  if (buffer.readUInt32BE(0) !== MAGIC) return undefined
  const isOld = buffer.readUInt32BE(AT.version) < 3
  const from = Number(buffer.readBigUInt64BE(AT.baseOffset))
  const formats: string[] = []
  let formatAt = 0
  // QEMU reads qcow2 header extensions up to the offset of the backing file's name.
  let at = isOld ? VERSION_2_BYTES : buffer.readUInt32BE(AT.headerLength)
  while (at + 8 <= Math.min(from, CLUSTER_BYTES) && buffer.readUInt32BE(at) !== 0) {
    const length = buffer.readUInt32BE(at + 4)
    if (buffer.readUInt32BE(at) === EXTENSION_BASE_FORMAT) {
      formats.push(buffer.toString('utf8', at + 8, at + 8 + length))
      formatAt = at
    }
    at += 8 + Math.ceil(length / 8) * 8
  }
  return {
    base: from === 0 ? undefined : buffer.toString('utf8', from, from + buffer.readUInt32BE(AT.baseLength)),
    formats,
    formatAt,
    isBeyond: from + buffer.readUInt32BE(AT.baseLength) > CLUSTER_BYTES,
    snapshots: buffer.readUInt32BE(AT.snapshots),
    hasDataFile: !isOld && (buffer.readBigUInt64BE(AT.features) & FEATURE_DATA_FILE) !== 0n,
  }
}
