/**
 * The header of a qcow2 file names other files, and a program that opens the disk opens them too. A QEMU that its guest has taken over can write
 * that header, so it is checked before a program of root reads the disk, and before a QEMU is given the base that it names.
 */
import { open } from 'node:fs/promises'
import { GodwitError } from '../../../protocols/errors.ts'

const MAGIC = 0x5146_49fb
/** The header, its extensions and the name of the base lie in the first cluster, which has this size in all overlays. */
const CLUSTER_BYTES = 64 * 1024
const AT = { version: 4, baseOffset: 8, baseLength: 16, snapshots: 60, features: 72, headerLength: 100 }
const VERSION_2_BYTES = 72
const FEATURE_DATA_FILE = 4n
const EXTENSION_BASE_FORMAT = 0xe279_2aca

type Header = {
  readonly base: string | undefined
  readonly formats: string[]
  readonly hasDataFile: boolean
  readonly snapshots: number
}

/** The base as the file names it; undefined without one. */
export const backingOf = async (path: string): Promise<string | undefined> => (await headerOf(path))?.base

/** Whether the file has snapshots inside. */
export const hasSnapshots = async (path: string): Promise<boolean> =>
  ((await headerOf(path))?.snapshots ?? 0) > 0

/** @throws GodwitError DATA_CORRUPT when the file refers to anything but the raw file `base`. */
export async function checkBacking(path: string, base: string): Promise<void> {
  const header = await headerOf(path)
  if (header === undefined) return
  const isOwn = header.base === undefined || (header.base === base && header.formats.join() === 'raw')
  if (isOwn && !header.hasDataFile) return
  throw new GodwitError({
    code: 'DATA_CORRUPT',
    what: path,
    why: `it refers to another file than the raw base ${base}`,
  })
}

/** Undefined for a file that QEMU will refuse: one that is missing, or is not a qcow2 file. */
async function headerOf(path: string): Promise<Header | undefined> {
  await using file = await open(path, 'r').catch((error: NodeJS.ErrnoException): undefined => {
    if (error.code !== 'ENOENT') throw error
  })
  if (file === undefined) return undefined
  const buffer = Buffer.alloc(CLUSTER_BYTES)
  await file.read(buffer, 0, CLUSTER_BYTES, 0)
  if (buffer.readUInt32BE(0) !== MAGIC) return undefined
  const isOld = buffer.readUInt32BE(AT.version) < 3
  const from = Number(buffer.readBigUInt64BE(AT.baseOffset))
  const formats: string[] = []
  // QEMU reads extensions up to the name of the base.
  let at = isOld ? VERSION_2_BYTES : buffer.readUInt32BE(AT.headerLength)
  while (at + 8 <= Math.min(from, CLUSTER_BYTES) && buffer.readUInt32BE(at) !== 0) {
    const length = buffer.readUInt32BE(at + 4)
    if (buffer.readUInt32BE(at) === EXTENSION_BASE_FORMAT)
      formats.push(buffer.toString('utf8', at + 8, at + 8 + length))
    at += 8 + Math.ceil(length / 8) * 8
  }
  return {
    base: from === 0 ? undefined : buffer.toString('utf8', from, from + buffer.readUInt32BE(AT.baseLength)),
    formats,
    snapshots: buffer.readUInt32BE(AT.snapshots),
    hasDataFile: !isOld && (buffer.readBigUInt64BE(AT.features) & FEATURE_DATA_FILE) !== 0n,
  }
}
