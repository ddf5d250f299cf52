/**
 * The server's side of an NBD connection, as a state machine without I/O. It serves one disk for reading, without
 * structured replies, as far as QEMU needs it. The client's bytes go in; answers come out through `send`, and reads
 * through `read`.
 *
 *   greeting ─▶ options, refused except for GO ─▶ READ … ─▶ DISCONNECT
 *
 * Whatever else a client sends ends the connection with an `nbdFault`.
 */
import { u16, u32, u64 } from '../../protocols/big-endian.ts'
import {
  COMMAND,
  FLAG_FIXED_NEWSTYLE,
  FLAG_NO_ZEROES,
  GREETING,
  INFO,
  nbdFault,
  OPTION,
  OPTION_MAGIC,
  OPTION_REPLY_MAGIC,
  type Parser,
  REPLY,
  REPLY_UNSUPPORTED,
  REQUEST_MAGIC,
  SIMPLE_REPLY_MAGIC,
} from './wire.ts'

export type ReadRequest = { readonly cookie: bigint; readonly position: number; readonly length: number }

type Served = {
  /** The name of the disk in error messages. */
  readonly at: string
  readonly bytes: number
  /** Passes bytes to the client, in order. */
  readonly send: (bytes: Uint8Array) => void
  /** Handles a READ. Each read must be answered with `readReply` or `errorReply`, in any order. */
  readonly read: (request: ReadRequest) => void
}

/** The longest READ that is served, which is the size that every server must accept. */
const READ_BYTES_MAX = 32 * 1024 * 1024
/** The size limit of an option. QEMU sends a name and a list of contexts, each of which may have 4,096 bytes. */
const OPTION_BYTES_MAX = 16 * 1024
/** The export's transmission flags: HAS_FLAGS, READ_ONLY and CAN_MULTI_CONN. */
const FLAGS = 1 | 2 | 256

export function* session(served: Served): Parser<never> {
  const { at, bytes, send, read } = served
  send(Buffer.concat([GREETING, u16(FLAG_FIXED_NEWSTYLE | FLAG_NO_ZEROES)]))
  const flags = Buffer.alloc(4)
  yield flags
  if (flags.readUInt32BE(0) !== (FLAG_FIXED_NEWSTYLE | FLAG_NO_ZEROES))
    throw nbdFault(at, 'a client with other flags')
  yield* options(served)
  const request = Buffer.alloc(28)
  for (;;) {
    yield request
    if (request.readUInt32BE(0) !== REQUEST_MAGIC) throw nbdFault(at, 'a garbled request')
    const command = request.readUInt16BE(6)
    const position = Number(request.readBigUInt64BE(16))
    const length = request.readUInt32BE(24)
    if (command === COMMAND.DISCONNECT) throw nbdFault(at, 'the client has disconnected')
    if (command !== COMMAND.READ || length > READ_BYTES_MAX || position + length > bytes)
      throw nbdFault(at, `request ${command} for ${length} bytes at ${position}`)
    read({ cookie: request.readBigUInt64BE(8), position, length })
  }
}

function* options({ at, bytes, send }: Served): Parser<void> {
  const head = Buffer.alloc(16)
  for (;;) {
    yield head
    const option = head.readUInt32BE(8)
    const length = head.readUInt32BE(12)
    if (head.toString('latin1', 0, 8) !== OPTION_MAGIC || length > OPTION_BYTES_MAX)
      throw nbdFault(at, 'a garbled option')
    yield Buffer.alloc(length)
    if (option === OPTION.GO) {
      send(optionReply(option, REPLY.INFO, Buffer.concat([u16(INFO.EXPORT), u64(bytes), u16(FLAGS)])))
      return send(optionReply(option, REPLY.ACK))
    }
    send(optionReply(option, REPLY_UNSUPPORTED))
  }
}

function optionReply(option: number, kind: number, data = Buffer.alloc(0)): Buffer {
  return Buffer.concat([u64(OPTION_REPLY_MAGIC), u32(option), u32(kind), u32(data.length), data])
}

const EIO = 5

/** Returns the reply to a READ that has failed. No data follows it. */
export const errorReply = (cookie: bigint): Buffer =>
  Buffer.concat([u32(SIMPLE_REPLY_MAGIC), u32(EIO), u64(cookie)])

/** Returns the header that precedes the data of a successful READ. */
export function readReply(cookie: bigint): Buffer {
  return Buffer.concat([u32(SIMPLE_REPLY_MAGIC), u32(0), u64(cookie)])
}
