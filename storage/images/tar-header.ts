/**
 * Parses the headers of tar archives: POSIX, GNU, and the three forms in which GNU tar stores sparse files (image
 * builders of the large clouds pack a sparse disk). This file is pure.
 *
 * No library does this: `tar` skips a sparse member of GNU's format, and neither it nor `tar-stream`, `modern-tar` or
 * `nanotar` reads the maps of any form.
 */
import type { Extent } from './image-reader.ts'

export const BLOCK_BYTES = 512

/** Fields of a header that this peer needs. Attributes of a preceding extended header have priority. */
export type TarHeader = {
  readonly type: string
  readonly name: string
  /** The target of a link. */
  readonly link: string
  /** The numbers of a device node, as `MAJOR:MINOR`. */
  readonly device: string
  /** The size of the data that follows the header in the archive, without padding. */
  readonly bytes: number
  /** The real size and the first extents of a sparse file in GNU's own format. */
  readonly sparse?: {
    readonly realBytes: number
    readonly map: readonly Extent[]
    readonly continues: boolean
  }
}

/** Parses a header block. Returns `undefined` if its checksum is wrong, which means that the block is not a header. */
export function parseHeader(block: Buffer): TarHeader | undefined {
  let sum = 0
  for (let at = 0; at < block.length; at++) sum += at >= 148 && at < 156 ? 0x20 : (block[at] ?? 0)
  if (numberAt(block, 148, 8) !== sum) return undefined
  const type = String.fromCharCode(block[156] ?? 0)
  const isPosix = block.toString('latin1', 257, 263) === 'ustar\0'
  const prefix = isPosix ? textAt(block, 345, 155) : ''
  const name = textAt(block, 0, 100)
  return {
    type: type === '\0' ? '0' : type,
    name: prefix === '' ? name : `${prefix}/${name}`,
    link: textAt(block, 157, 100),
    device: `${numberAt(block, 329, 8)}:${numberAt(block, 337, 8)}`,
    bytes: numberAt(block, 124, 12),
    ...(type === 'S' && {
      sparse: {
        realBytes: numberAt(block, 483, 12),
        map: mapIn(block, 386, 4),
        continues: block[482] === 1,
      },
    }),
  }
}

/** Rewrites a device's header so that it describes /dev/null. */
export function toNullDevice(block: Buffer): void {
  block.write('3', 156)
  block.write('0000001\u00000000003\0', 329)
  const sum = block.fill(' ', 148, 156).reduce((total, byte) => total + byte)
  block.write(`${sum.toString(8).padStart(6, '0')}\0`, 148)
}

/** Parses a block that continues the map of a sparse file. */
export const parseMapBlock = (block: Buffer): { map: readonly Extent[]; continues: boolean } => ({
  map: mapIn(block, 0, 21),
  continues: block[504] === 1,
})

const ENTRY_BYTES = 24

function mapIn(block: Buffer, from: number, entries: number): Extent[] {
  return Array.from({ length: entries }, (_, i) => from + i * ENTRY_BYTES)
    .filter((at) => block[at] !== 0)
    .map((at) => ({ start: numberAt(block, at, 12), length: numberAt(block, at + 12, 12) }))
}

/** Reads a numeric field, which has octal digits or, for large numbers, GNU's binary form. */
function numberAt(block: Buffer, at: number, length: number): number {
  if (((block[at] ?? 0) & 0x80) !== 0) return block.readUIntBE(at + length - 6, 6)
  return Number.parseInt(textAt(block, at, length).trim() || '0', 8)
}

function textAt(block: Buffer, at: number, length: number): string {
  const end = block.indexOf(0, at)
  return block.toString('utf8', at, end < 0 || end > at + length ? at + length : end)
}

/** Parses the records of a PAX extended header, each of the form `LENGTH KEY=VALUE\n`. */
export function parseAttributes(content: Buffer): Map<string, string> {
  const found = new Map<string, string>()
  for (let at = 0; at < content.length;) {
    const space = content.indexOf(0x20, at)
    const length = Number.parseInt(content.toString('latin1', at, Math.max(at, space)), 10)
    if (!(length > 0)) break
    const record = content.toString('utf8', space + 1, at + length - 1)
    const equals = record.indexOf('=')
    found.set(record.slice(0, equals), record.slice(equals + 1))
    at += length
  }
  return found
}

/** Parses a sparse map of format 0.1, which is `START,LENGTH,...`. */
export function parseMap(text: string): Extent[] {
  const numbers = text.split(',').map(Number)
  return Array.from({ length: Math.floor(numbers.length / 2) }, (_, i) => ({
    start: numbers[2 * i] ?? 0,
    length: numbers[2 * i + 1] ?? 0,
  }))
}
