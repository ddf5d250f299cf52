/** Reads from the start of an ISO file how long the file has to be, so that a partial copy is refused. Pure. */
import { CUT_SHORT, SECTOR_BYTES } from './file-kinds.ts'

/** The number of bytes at the start of a file that `isoFault` needs. The anchor of UDF is at 512 KiB. */
export const ISO_HEAD_BYTES = 1024 ** 2

const BLOCK_BYTES = 2048
/** The volume descriptors of both ISO 9660 and UDF begin at this block. A list of them has at most this many blocks. */
const DESCRIPTORS = 16
const UDF = { anchorBlock: 256, anchorTag: 2, partitionTag: 5 }

/** Returns why a file is an incomplete ISO, or undefined if it is complete or is no ISO. */
export function isoFault(head: Buffer, fileBytes: number): string | undefined {
  const volumeBytes = Math.max(iso9660Bytes(head), udfBytes(head))
  if (volumeBytes === 0) return undefined
  // A hybrid ISO may have partitions behind its volume, such as the one that UEFI boots from. Other partitions do not
  // count, because they may include padding that a complete copy of the disc lacks.
  const appended = partitionsOf(head).filter(({ start }) => start >= volumeBytes)
  const wholeBytes = Math.max(volumeBytes, ...appended.map(({ end }) => end))
  return fileBytes < wholeBytes ? `${CUT_SHORT} (it has ${fileBytes} of ${wholeBytes} bytes)` : undefined
}

/** Returns whether a file has a UDF volume whose size the first 64 KiB do not confirm. */
export const needsIsoHead = (head: Buffer, fileBytes: number): boolean =>
  hasUdf(head) && iso9660Bytes(head) !== fileBytes

function iso9660Bytes(head: Buffer): number {
  const primary = blocksFrom(head, DESCRIPTORS).find(
    (block) => block.toString('latin1', 0, 6) === '\x01CD001',
  )
  return primary === undefined ? 0 : primary.readUInt32LE(80) * primary.readUInt16LE(128)
}

const hasUdf = (head: Buffer): boolean =>
  blocksFrom(head, DESCRIPTORS).some((block) => /^NSR0[23]$/.test(block.toString('latin1', 1, 6)))

/** Returns where the last partition of a UDF volume ends (ECMA-167, part 3), or 0 if that is unknown. */
function udfBytes(head: Buffer): number {
  if (!hasUdf(head)) return 0
  const [anchor] = blocksFrom(head, UDF.anchorBlock)
  if (anchor === undefined) return (UDF.anchorBlock + 1) * BLOCK_BYTES
  if (anchor.readUInt16LE(0) !== UDF.anchorTag) return 0
  const ends = blocksFrom(head, anchor.readUInt32LE(20))
    .filter((block) => block.readUInt16LE(0) === UDF.partitionTag)
    .map((block) => block.readUInt32LE(188) + block.readUInt32LE(192))
  return Math.max(0, ...ends) * BLOCK_BYTES
}

/** Returns the byte ranges of the partitions in a GPT, or else in an MBR. */
function partitionsOf(head: Buffer): { start: number; end: number }[] {
  const range = (first: number, next: number) =>
    next > first ? { start: first * SECTOR_BYTES, end: next * SECTOR_BYTES } : []
  if (head.toString('latin1', 512, 520) === 'EFI PART')
    return recordsOf(head, head.readUInt32LE(584) * SECTOR_BYTES, 128, 8).flatMap((entry) =>
      range(entry.readUIntLE(32, 6), entry.readUIntLE(40, 6) + 1),
    )
  const entries = head.readUInt16LE(510) === 0xaa55 ? recordsOf(head, 446, 16, 4) : []
  // An entry begins with 0 or 0x80. Anything else there is boot code.
  if (entries.some((entry) => entry.readUInt8(0) % 0x80 !== 0)) return []
  return entries.flatMap((entry) =>
    range(entry.readUInt32LE(8), entry.readUInt32LE(8) + entry.readUInt32LE(12)),
  )
}

const blocksFrom = (head: Buffer, first: number): Buffer[] =>
  recordsOf(head, first * BLOCK_BYTES, BLOCK_BYTES, DESCRIPTORS)

/** Returns those of `count` consecutive records that are completely within `head`. */
const recordsOf = (head: Buffer, start: number, bytes: number, count: number): Buffer[] =>
  Array.from({ length: count }, (_, at) =>
    head.subarray(start + at * bytes, start + (at + 1) * bytes),
  ).filter((record) => record.length === bytes)
