/**
 * Makes the NoCloud seed from which cloud-init configures a guest: an ISO 9660 image with the volume name cidata and
 * the files `user-data`, `meta-data` and `network-config`. ISO 9660 has no lower case, so the names are in Rock Ridge entries. The bytes
 * depend only on the VM, so the guest finds the same seed after a move.
 */
import assert from 'node:assert/strict'
import type { VmId } from '../../../protocols/ids.ts'
import { forRun, metaDataOf } from '../../vm/user-data/meta-data.ts'
import type { VmSpec } from '../../vm/spec/spec.ts'
import { networkConfig } from '../network/network-config.ts'
import { vendorDataOf } from './vendor-data.ts'

const SECTOR = 2048
/** Some readers reject discs shorter than 24 sectors, so the length is a multiple of this. */
const PADDING = 32
/** The sector of each part of the ISO 9660 image. The format reserves the first 16 sectors. */
const AT = { volume: 16, end: 17, pathsLittle: 18, pathsBig: 19, root: 20, files: 21 }

type File = { readonly name: string; readonly content: Uint8Array }

/** The empty user data for a VM whose spec has an address but no user data. */
const NO_USER_DATA = '#cloud-config\n{}\n'

/**
 * Returns a VM's seed image, or undefined if the spec needs nothing from cloud-init. The seeds of machine layout 1
 * never change.
 */
export function cloudInitSeed(vm: VmId, spec: VmSpec): Uint8Array | undefined {
  const { cloudInit, machine = 1 } = spec
  const network = networkConfig(vm, spec)
  if (cloudInit === undefined && network === undefined) return undefined
  const vendorData = vendorDataOf(spec)
  const files = {
    'meta-data': forRun(metaDataOf(vm, spec), cloudInit?.run),
    ...(network !== undefined && { 'network-config': network }),
    'user-data': cloudInit?.userData ?? NO_USER_DATA,
    ...(vendorData !== undefined && { 'vendor-data': vendorData }),
  }
  return isoImage(
    machine === 1 ? 'CIDATA' : 'cidata',
    Object.entries(files).map(([name, text]) => ({ name, content: Buffer.from(text) })),
  )
}

/**
 * Builds an ISO 9660 image with one directory.
 * @param files The files, sorted by name as ISO 9660 requires.
 */
function isoImage(volume: string, files: readonly File[]): Uint8Array {
  let sector = AT.files
  const placed = files.map((file) => {
    const at = sector
    // An empty file takes a sector as well, so that no two files share an address.
    sector += Math.max(1, Math.ceil(file.content.length / SECTOR))
    return { ...file, at }
  })
  const sectors = Math.ceil(sector / PADDING) * PADDING
  const image = Buffer.alloc(sectors * SECTOR)
  volumeDescriptor(image.subarray(AT.volume * SECTOR), volume, sectors)
  image.write('\xffCD001\x01', AT.end * SECTOR, 'latin1')
  image.set(PATH_TABLE.little, AT.pathsLittle * SECTOR)
  image.set(PATH_TABLE.big, AT.pathsBig * SECTOR)

  const directory = { at: AT.root, bytes: SECTOR, directory: true }
  const records = [
    record({ ...directory, identifier: '\0', system: [SHARING, EXTENSION, mode(true)] }),
    record({ ...directory, identifier: '\x01', system: [mode(true)] }),
    ...placed.map(({ name, content, at }) =>
      record({
        at,
        bytes: content.length,
        directory: false,
        identifier: `${name.toUpperCase().replaceAll('-', '_')}.;1`,
        system: [mode(false), alternateName(name)],
      }),
    ),
  ]
  const root = Buffer.concat(records)
  assert(root.length <= SECTOR, 'the directory must fit one sector')
  root.copy(image, AT.root * SECTOR)
  for (const { content, at } of placed) image.set(content, at * SECTOR)
  return image
}

function volumeDescriptor(out: Buffer, volume: string, sectors: number): void {
  out.write('\x01CD001\x01', 0, 'latin1')
  out.fill(' ', 8, 72).write(volume, 40, 'latin1')
  both32(out, 80, sectors)
  both16(out, 120, 1) // Number of discs in the set.
  both16(out, 124, 1) // Number of this disc.
  both16(out, 128, SECTOR)
  both32(out, 132, PATH_TABLE.little.length)
  out.writeUInt32LE(AT.pathsLittle, 140)
  out.writeUInt32BE(AT.pathsBig, 148)
  record({ at: AT.root, bytes: SECTOR, directory: true, identifier: '\0', system: [] }).copy(out, 156)
  // The optional names and dates stay empty, which means spaces for names and zeros for dates.
  out.fill(' ', 190, 813)
  for (let date = 813; date < 881; date += 17) out.fill('0', date, date + 16)
  out.writeUInt8(1, 881)
}

/**
 * The ISO 9660 path table, in both byte orders. Its only entry is the root directory: name length, sector, parent and
 * name.
 */
const PATH_TABLE = { little: [1, 0, AT.root, 0, 0, 0, 1, 0, 0, 0], big: [1, 0, 0, 0, 0, AT.root, 0, 1, 0, 0] }

type Entry = {
  readonly at: number
  readonly bytes: number
  readonly directory: boolean
  readonly identifier: string
  /** System use entries (IEEE P1281) of Rock Ridge. */
  readonly system: readonly Buffer[]
}

function record({ at, bytes, directory, identifier, system }: Entry): Buffer {
  const named = 33 + identifier.length
  const padded = named + (named % 2)
  const use = Buffer.concat(system)
  const out = Buffer.alloc(padded + use.length + (use.length % 2))
  out.writeUInt8(out.length, 0)
  both32(out, 2, at)
  both32(out, 10, bytes)
  out.writeUInt8(directory ? 2 : 0, 25)
  both16(out, 28, 1)
  out.writeUInt8(identifier.length, 32)
  out.write(identifier, 33, 'latin1')
  use.copy(out, padded)
  return out
}

const systemUse = (signature: string, payload: Uint8Array): Buffer =>
  Buffer.concat([Buffer.from(signature), Buffer.from([payload.length + 4, 1]), payload])

/** The SP entry, which declares that system use entries are present. */
const SHARING = systemUse('SP', Buffer.from([0xbe, 0xef, 0]))
/** The ER entry, which declares that the system use entries follow Rock Ridge. */
const EXTENSION = systemUse('ER', Buffer.concat([Buffer.from([10, 0, 0, 1]), Buffer.from('RRIP_1991A')]))
/** Returns the Rock Ridge NM entry, which holds the file name in lower case. */
const alternateName = (name: string): Buffer => systemUse('NM', Buffer.from(`\0${name}`, 'latin1'))

/** Returns the Rock Ridge PX entry (mode, link count, owner and group) for a file that root owns and all users can read. */
function mode(directory: boolean): Buffer {
  const payload = Buffer.alloc(32)
  both32(payload, 0, directory ? 0o040555 : 0o100444)
  both32(payload, 8, directory ? 2 : 1)
  return systemUse('PX', payload)
}

/** ISO 9660 stores most numbers twice, in both byte orders. */
function both32(out: Buffer, at: number, value: number): void {
  out.writeUInt32LE(value, at)
  out.writeUInt32BE(value, at + 4)
}

function both16(out: Buffer, at: number, value: number): void {
  out.writeUInt16LE(value, at)
  out.writeUInt16BE(value, at + 2)
}
