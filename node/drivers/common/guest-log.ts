/**
 * Reads the serial log of a VM on this host, one part at a time. The log is in up to three files, in this order: the
 * output from the VM's earlier host, serial.log.1 which the keeper has rotated, and serial.log. Files are rotated and
 * VMs move, so a position is identified by the bytes just before it. Those bytes are searched for in all files.
 */
import { mkdir, readFile, writeFile } from 'node:fs/promises'
import { exists } from '../../../storage/files/system/durable.ts'
import type { LogPart } from '../guest-port.ts'
import { readPart } from './host-files.ts'
import type { MachineFolder } from './machine-folder.ts'

const EARLIER_LOG = 'earlier.log'

/** The size limit of one part of a guest's serial log, which fits into an answer even after JSON escaping. */
const PART_BYTES_MAX = 64 * 1024
/**
 * The number of bytes that identify a position in the log. They are usually unique, because guests print times and
 * counters.
 */
const MARK_BYTES = 48

type Position = { readonly offset: number; readonly mark: Buffer }

export async function readLog(folder: MachineFolder, after: string): Promise<LogPart> {
  const from = readCursor(after)
  const next = from && ((await following(folder, from)) ?? (await found(folder, from)))
  return next ?? end(folder, (from?.mark.length ?? 0) > 0)
}

/** Reads on from a position in the usual case, in which serial.log has only grown. */
async function following(folder: MachineFolder, { offset, mark }: Position): Promise<LogPart | undefined> {
  if (offset < mark.length) return undefined
  const { bytes, size } = await readPart(folder.serialLog, mark.length + PART_BYTES_MAX, offset - mark.length)
  if (size === undefined || !bytes.subarray(0, mark.length).equals(mark)) return undefined
  return partOf(bytes, mark.length, offset - mark.length, size > offset + PART_BYTES_MAX)
}

/**
 * Searches all files of a VM's serial log for a read position, which is needed after serial.log was rotated or the VM
 * has moved.
 */
async function found(folder: MachineFolder, { mark }: Position): Promise<LogPart | undefined> {
  if (mark.length === 0) return undefined
  const { bytes, serialAt } = await wholeLog(folder)
  const at = bytes.lastIndexOf(mark)
  if (at < 0) return undefined
  const next = at + mark.length
  const read = bytes.subarray(at, next + PART_BYTES_MAX)
  return partOf(read, mark.length, at - serialAt, bytes.length > next + PART_BYTES_MAX)
}

async function end(folder: MachineFolder, isCut: boolean): Promise<LogPart> {
  const { bytes, serialAt } = await wholeLog(folder)
  const from = Math.max(0, bytes.length - PART_BYTES_MAX)
  // The part starts at the beginning of a line, so that no UTF-8 character is split.
  const start = from === 0 ? 0 : bytes.indexOf(0x0a, from) + 1
  return { ...partOf(bytes.subarray(start), 0, start - serialAt, false), isCut }
}

/** Concatenates the log files: at most 64 KiB from an earlier host, 1 MiB of serial.log.1, and the end of serial.log. */
async function wholeLog(folder: MachineFolder): Promise<{ bytes: Buffer; serialAt: number }> {
  const read = (path: string): Promise<Buffer> => readFile(path).catch(() => Buffer.alloc(0))
  const older = [await read(folder.file(EARLIER_LOG)), await read(`${folder.serialLog}.1`)]
  const { bytes: newest, size = 0 } = await readPart(folder.serialLog, SERIAL_BYTES_MAX)
  const skipped = Math.max(0, size - SERIAL_BYTES_MAX)
  // If the start of serial.log is skipped, the older files are left out too, so that the result has no gap.
  const bytes = Buffer.concat([...(skipped > 0 ? [] : older), newest])
  return { bytes, serialAt: bytes.length - newest.length - skipped }
}

/**
 * How much of the end of serial.log is searched. The keeper rotates the file at 8 MiB, but older positions are of no
 * interest.
 */
const SERIAL_BYTES_MAX = 2 * 1024 * 1024

/**
 * Builds a part of a guest's serial log, and the cursor after it, from the bytes that were read.
 * @param readAt The offset of `read` in serial.log, which is negative in an older file.
 */
function partOf(read: Buffer, skip: number, readAt: number, hasMore: boolean): LogPart {
  const whole = wholeCharacters(read)
  const mark = read.subarray(Math.max(0, whole - MARK_BYTES), whole)
  return {
    text: read.subarray(Math.min(skip, whole), whole).toString('utf8'),
    cursor: `${readAt + whole}.${mark.toString('base64url')}`,
    hasMore,
    isCut: false,
  }
}

/** Returns the length of `bytes` without an incomplete UTF-8 character at the end. */
function wholeCharacters(bytes: Buffer): number {
  for (let back = 1; back <= Math.min(3, bytes.length); back++) {
    const byte = bytes[bytes.length - back] ?? 0
    if ((byte & 0xc0) === 0x80) continue
    const length = byte >= 0xf0 ? 4 : byte >= 0xe0 ? 3 : byte >= 0xc0 ? 2 : 1
    return length > back ? bytes.length - back : bytes.length
  }
  return bytes.length
}

function readCursor(text: string): Position | undefined {
  const [, offset, mark] = /^(-?\d{1,16})\.([\w-]{0,64})$/.exec(text) ?? []
  return offset === undefined
    ? undefined
    : { offset: Number(offset), mark: Buffer.from(mark ?? '', 'base64url') }
}

export const hasEarlierLog = (folder: MachineFolder): Promise<boolean> => exists(folder.file(EARLIER_LOG))

/**
 * Stores the log from the VM's earlier host. Use it only for a guest that was started here, so that `forget` deletes it
 * with the guest's other files.
 */
export async function writeEarlierLog(folder: MachineFolder, log: Uint8Array): Promise<void> {
  await mkdir(folder.path, { recursive: true, mode: 0o700 })
  await writeFile(folder.file(EARLIER_LOG), log, { mode: 0o600 })
}
