/**
 * Reads VMA, the backup format of Proxmox VMs:
 *
 *   header: configuration files and devices │ extent: 59 entries, then their blocks │ extent │ …
 *
 * An entry stands for a cluster of a device, and says which of its 16 blocks are stored; the others are zeros. Clusters
 * come in any order. Checksums cover headers only, and nothing marks the end. Invariant: a backup is complete when each
 * cluster has appeared exactly once.
 */
import { hash } from 'node:crypto'
import { IMAGE_BYTES_MAX } from '../../../protocols/limits.ts'
import { tooLarge } from '../../../storage/images/file-kinds.ts'
import { MIB, refuse } from './foreign-vm.ts'

export const EXTENT_HEAD_BYTES = 512
const BLOCK_BYTES = 4_096
const CLUSTER_BYTES = 16 * BLOCK_BYTES
/** The offsets of the header's tables, each of which has ENTRIES entries. */
const AT = { names: 2_044, texts: 3_068, devices: 4_096, blobs: 12_288 }
const ENTRIES = 256
/** The largest header, which has space for ENTRIES configuration files of 64 KiB. */
const HEADER_BYTES_MAX = 17 * MIB
/**
 * The largest total size of all disk devices in a Proxmox VMA backup. The bitmap with one bit for each cluster then
 * takes 128 MiB.
 */
const BYTES_MAX = 4 * IMAGE_BYTES_MAX

type Device = { readonly name: string; readonly bytes: number; readonly seen: Uint8Array }

/** A contiguous range to copy: `length` bytes from offset `from` of an extent's blocks to offset `to` of the device. */
type Run = { readonly device: string; readonly from: number; readonly to: number; length: number }

export const isVma = (head: Buffer): boolean => head.toString('latin1', 0, 4) === 'VMA\0'

const damaged = (why: string): never => refuse(`the backup is damaged: ${why}`)
const CUT_HEADER = 'the backup is incomplete: it ends within its header'

export function headerBytesOf(head: Buffer): number {
  if (head.length < AT.blobs) refuse(CUT_HEADER)
  if (head.readUInt32BE(4) !== 1) refuse(`it is a VMA of version ${head.readUInt32BE(4)}, not 1`)
  const bytes = head.readUInt32BE(56)
  return bytes >= AT.blobs && bytes <= HEADER_BYTES_MAX ? bytes : damaged(`its header has ${bytes} bytes`)
}

export class Vma {
  /** Configuration files by name. */
  readonly files = new Map<string, string>()
  readonly sizes = new Map<string, number>()
  totalBytes = 0
  doneBytes = 0
  readonly #devices = new Map<number, Device>()
  readonly #uuid: Buffer

  constructor(header: Buffer) {
    if (header.length < headerBytesOf(header)) refuse(CUT_HEADER)
    if (!hasSum(header, 32)) damaged('the checksum of its header is wrong')
    this.#uuid = header.subarray(8, 24)
    for (let id = 0; id < ENTRIES; id++) {
      const file = blobOf(header, AT.names + 4 * id)
      if (file !== undefined) this.files.set(file, blobOf(header, AT.texts + 4 * id) ?? '')
      const name = blobOf(header, AT.devices + 32 * id)
      if (name === undefined) continue
      const bytes = Number(header.readBigUInt64BE(AT.devices + 32 * id + 8))
      this.totalBytes += bytes
      if (bytes > IMAGE_BYTES_MAX) refuse(tooLarge(bytes))
      if (this.totalBytes > BYTES_MAX) refuse(`its disks have more than ${BYTES_MAX / MIB ** 2} TiB`)
      if (!/^[\w-]{1,64}$/.test(name) || this.sizes.has(name) || bytes === 0 || id === 0)
        damaged(`device ${id} has an invalid name or size`)
      this.sizes.set(name, bytes)
      this.#devices.set(id, { name, bytes, seen: new Uint8Array(Math.ceil(bytes / CLUSTER_BYTES / 8)) })
    }
  }

  /** Parses the header of an extent. Returns the number of data bytes that follow the header, and where they belong. */
  extent(head: Buffer): { bytes: number; runs: Run[] } {
    if (head.length < EXTENT_HEAD_BYTES) this.incomplete()
    if (head.toString('latin1', 0, 4) !== 'VMAE' || !hasSum(head, 24))
      damaged('the checksum of an extent is wrong')
    if (!head.subarray(8, 24).equals(this.#uuid)) damaged('an extent belongs to another backup')
    const runs: Run[] = []
    let from = 0
    for (let at = 40; at < EXTENT_HEAD_BYTES; at += 8) {
      const id = head.readUInt8(at + 3)
      const cluster = head.readUInt32BE(at + 4)
      if (id === 0) continue
      const { bytes, name } = this.#count(id, cluster)
      for (
        let mask = head.readUInt16BE(at), to = cluster * CLUSTER_BYTES;
        mask > 0;
        mask >>= 1, to += BLOCK_BYTES
      ) {
        if ((mask & 1) === 0) continue
        const last = runs.at(-1)
        const length = Math.max(0, Math.min(BLOCK_BYTES, bytes - to))
        if (last?.device === name && last.to + last.length === to && last.from + last.length === from)
          last.length += length
        else if (length > 0) runs.push({ device: name, from, to, length })
        from += BLOCK_BYTES
      }
    }
    if (from !== head.readUInt16BE(6) * BLOCK_BYTES) damaged('an extent has another size than its entries')
    return { bytes: from, runs }
  }

  incomplete(): never {
    const percent = Math.min(99, Math.floor((100 * this.doneBytes) / this.totalBytes))
    return refuse(`the backup is incomplete: it ends after ${percent}% of its disks. Make or copy it again`)
  }

  #count(id: number, cluster: number): Device {
    const device = this.#devices.get(id) ?? damaged(`it has no device ${id}`)
    const { bytes, name, seen } = device
    if (cluster * CLUSTER_BYTES >= bytes) damaged(`it has data past the end of ${name}`)
    const known = seen[cluster >>> 3] ?? 0
    const bit = 1 << (cluster & 7)
    if ((known & bit) !== 0) damaged(`it has cluster ${cluster} of ${name} twice`)
    seen[cluster >>> 3] = known | bit
    this.doneBytes += Math.min(CLUSTER_BYTES, bytes - cluster * CLUSTER_BYTES)
    return device
  }
}

/** Whether the MD5 checksum at offset `at` is right. It is computed over the part with the checksum field zeroed. */
const hasSum = (part: Buffer, at: number): boolean =>
  hash('md5', Buffer.from(part).fill(0, at, at + 16)) === part.toString('hex', at, at + 16)

/**
 * Reads the text that a pointer in the header refers to. The length of a blob is little-endian, unlike every other
 * number.
 */
function blobOf(header: Buffer, pointer: number): string | undefined {
  const offset = header.readUInt32BE(pointer)
  if (offset === 0) return undefined
  const start = header.readUInt32BE(48) + offset + 2
  const end = start > header.length ? Infinity : start + header.readUInt16LE(start - 2)
  return end > header.length
    ? damaged('a name lies outside its header')
    : header.toString('utf8', start, end).replace(/\0$/, '')
}
