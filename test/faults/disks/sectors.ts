/**
 * The model of a disk: one number for each sector, its *stamp*, from which its 512 bytes follow. guest/orders.h has the same rules.
 * No order touches the first MiB of a disk, because the first disk has the guest's program there.
 */
import { closeSync, fstatSync, ftruncateSync, openSync, readSync, writeSync } from 'node:fs'

/** Sectors of a MiB. */
export const MIB = 2048
export const SECTOR_BYTES = 512
/** The stamp of a sector whose bytes follow from no stamp. */
export const GARBAGE = 0xffffffff
/** Stamps from here on fill their sector, which compresses well. Lower ones are the seed of noise, and 0 means zeros. */
export const PLAIN = 2 ** 31
const WORDS = SECTOR_BYTES / 4

export type Stamps = Uint32Array
export type Disks = readonly Stamps[]

/** guest/orders.h says what the fields mean for each kind. */
export type Order = {
  readonly kind: 'write' | 'scatter' | 'zero' | 'trim'
  readonly disk: number
  readonly sector: number
  readonly count: number
  readonly stamp?: number
  readonly step?: number
  readonly isUnflushed?: true
}

const next = (x: number): number => (Math.imul(x, 1664525) + 1013904223) | 0
const scrambled = (x: number): number => (x ^ (x >>> 15)) >>> 0

/** Calls `each` for every sector that an order writes, in the guest's order. A trim counts as zeros. */
export function eachWritten(order: Order, each: (sector: number, stamp: number) => void): void {
  const { count, kind, sector, stamp = 0, step = 0 } = order
  for (let i = 0, x = stamp; i < count; i++) {
    if (kind !== 'scatter') {
      each(sector + i, kind === 'write' ? (stamp + i * step) >>> 0 : 0)
      continue
    }
    x = next(x)
    const first = MIB + (scrambled(x) % Math.floor((sector - MIB) / step)) * step
    for (let j = 0; j < step; j++) each(first + j, (stamp + i * step + j) >>> 0)
  }
}

export function apply(disks: Disks, order: Order): void {
  const stamps = disks[order.disk] as Stamps
  eachWritten(order, (sector, stamp) => void (stamps[sector] = stamp))
}

export const copyOf = (disks: Disks): Stamps[] => disks.map((stamps) => stamps.slice())

/** The same stamps on a disk of another size. */
export function resized(stamps: Stamps | undefined, sectors: number): Stamps {
  const result = new Uint32Array(sectors)
  result.set(stamps?.subarray(0, sectors) ?? [])
  return result
}

/** How many MiB of these disks are not zeros. */
export const dataMiB = (disks: Disks): number =>
  disks.reduce((sum, stamps) => sum + stamps.filter((stamp) => stamp !== 0).length, 0) / MIB

/** The hash with which a guest answers for the MiB that begins at this sector. */
export const hashOf = (stamps: Stamps, first: number): number =>
  stamps.subarray(first, first + MIB).reduce((hash, stamp) => (Math.imul(hash, 16777619) + stamp) >>> 0, 0)

/** The bytes of consecutive sectors. */
function bytesOf(stamps: Stamps): Buffer {
  const words = new Uint32Array(stamps.length * WORDS)
  for (const [sector, stamp] of stamps.entries()) {
    const at = sector * WORDS
    if (stamp === 0 || stamp >= PLAIN) {
      words.fill(stamp, at, at + WORDS)
      continue
    }
    words[at] = stamp
    for (let word = 1, x = next(stamp); word < WORDS; word++, x = next(x)) words[at + word] = scrambled(x)
  }
  return Buffer.from(words.buffer)
}

/** Writes a sparse raw file that begins with `program`. */
export function writeRaw(path: string, stamps: Stamps, program: Buffer): void {
  const file = openSync(path, 'w')
  writeSync(file, program)
  for (let first = MIB; first < stamps.length; first += MIB) {
    const part = stamps.subarray(first, first + MIB)
    if (part.some(Boolean)) writeSync(file, bytesOf(part), 0, undefined, first * SECTOR_BYTES)
  }
  ftruncateSync(file, stamps.length * SECTOR_BYTES)
  closeSync(file)
}

/** The stamps of a raw file. Every byte is compared, also those of the `program` with which the file has to begin. */
export function readRaw(path: string, program?: Buffer): Stamps {
  const file = openSync(path, 'r')
  const stamps = new Uint32Array(Math.ceil(fstatSync(file).size / SECTOR_BYTES))
  const found = Buffer.alloc(MIB * SECTOR_BYTES)
  for (let first = 0; first < stamps.length; first += MIB) {
    const part = stamps.subarray(first, first + MIB)
    readSync(file, found, { position: first * SECTOR_BYTES })
    if (first > 0) for (const i of part.keys()) part[i] = found.readUInt32LE(i * SECTOR_BYTES)
    const right = bytesOf(part)
    if (first === 0) program?.copy(right)
    if (right.equals(found.subarray(0, right.length))) continue
    for (const i of part.keys()) {
      const from = i * SECTOR_BYTES
      const to = (i + 1) * SECTOR_BYTES
      if (right.compare(found, from, to, from, to) !== 0) part[i] = GARBAGE
    }
  }
  closeSync(file)
  return stamps
}
