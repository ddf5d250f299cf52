/**
 * Numbers and frames of the NBD protocol, as far as Godwit needs them (github.com/NetworkBlockDevice/nbd,
 * doc/proto.md; with its names). All integers are big-endian.
 */
import { u32 } from '../../protocols/big-endian.ts'
import { failureOf, GodwitError } from '../../protocols/errors.ts'

/** Returns the error for a protocol violation or a refused request. `at` names the export to the operator. */
export const nbdFault = (at: string, why: string): GodwitError =>
  new GodwitError({ code: 'IO', path: at, why: `NBD: ${why}`.slice(0, 300) })

/**
 * Returns whether the server has answered a request with EIO, which is 5 in the protocol. The connection is still
 * usable then.
 */
export function isReadError(error: unknown): boolean {
  const failure = failureOf(error)
  return failure.code === 'IO' && /^NBD: error 5\b/.test(failure.why)
}

/**
 * A parser yields buffers, which are filled from the stream one after the other, and throws an `nbdFault` for invalid
 * bytes. It holds only the buffers that it asked for, so a server cannot make it grow.
 */
export type Parser<T> = Generator<Uint8Array, T, void>

// Handshake -------------------------------------------------------------------------------------------------------

/** The size of the server's greeting: "NBDMAGIC", "IHAVEOPT" and the server's flags. */
export const GREETING_BYTES = 18
export const GREETING = Buffer.from('NBDMAGICIHAVEOPT', 'latin1')
export const FLAG_FIXED_NEWSTYLE = 1
export const FLAG_NO_ZEROES = 2

export const OPTION = { GO: 7, STRUCTURED_REPLY: 8, SET_META_CONTEXT: 10 } as const
export const OPTION_REPLY_MAGIC = 0x3e889045565a9n
export const OPTION_REPLY_BYTES = 20
export const REPLY = { ACK: 1, INFO: 3, META_CONTEXT: 4 } as const
/** Reply types from this value on are errors. */
export const REPLY_ERROR = 2 ** 31
export const REPLY_UNSUPPORTED = REPLY_ERROR + 1
export const INFO = { EXPORT: 0, BLOCK_SIZE: 3 } as const

export const OPTION_MAGIC = 'IHAVEOPT'

export function optionFrame(option: number, data: Uint8Array): Buffer {
  const head = Buffer.alloc(16)
  head.write(OPTION_MAGIC, 'latin1')
  head.writeUInt32BE(option, 8)
  head.writeUInt32BE(data.length, 12)
  return Buffer.concat([head, data])
}

/** Encodes a string with a 32-bit length prefix. */
export function counted(text: string): Buffer {
  const bytes = Buffer.from(text, 'utf8')
  return Buffer.concat([u32(bytes.length), bytes])
}

// Transmission ----------------------------------------------------------------------------------------------------

export const COMMAND = { READ: 0, WRITE: 1, DISCONNECT: 2, FLUSH: 3, BLOCK_STATUS: 7 } as const
export const REQUEST_MAGIC = 0x25609513
export const SIMPLE_REPLY_MAGIC = 0x67446698
export const CHUNK_MAGIC = 0x668e33ef
export const CHUNK_DONE = 1
/** Types of chunks of a structured reply. */
export const CHUNK = {
  NONE: 0,
  OFFSET_DATA: 1,
  OFFSET_HOLE: 2,
  BLOCK_STATUS: 5,
  ERROR: 0x8001,
  ERROR_OFFSET: 0x8002,
} as const

/** This flag of a READ asks for an answer in one chunk. */
export const DONT_FRAGMENT = 4
/** This flag of a BLOCK_STATUS asks for the first run only. */
export const ONE_RUN = 8
/** The flag of the context `base:allocation` that means that a range reads as zeros. */
export const STATE_ZERO = 2

export function requestFrame(
  command: number,
  cookie: bigint,
  position: number,
  length: number,
  flags = 0,
): Buffer {
  const frame = Buffer.alloc(28)
  frame.writeUInt32BE(REQUEST_MAGIC, 0)
  frame.writeUInt16BE(flags, 4)
  frame.writeUInt16BE(command, 6)
  frame.writeBigUInt64BE(cookie, 8)
  frame.writeBigUInt64BE(BigInt(position), 16)
  frame.writeUInt32BE(length, 24)
  return frame
}
