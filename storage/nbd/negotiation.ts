/**
 * The handshake of a reading NBD client (fixed newstyle), as a state machine without I/O: the server's bytes go in,
 * options come out.
 *
 *   greeting ─▶ STRUCTURED_REPLY ─▶ SET_META_CONTEXT ─▶ GO ─▶ agreed
 *                     └─ refused: simple replies, no contexts ─┘
 *
 * Contexts that the server lacks are missing in the result; the caller decides whether it needs them. Every answer is
 * checked against its request. An option gets at most ANSWERS_MAX answers of ANSWER_BYTES_MAX.
 */
import { u16, u32 } from '../../protocols/big-endian.ts'
import { IMAGE_BYTES_MAX } from '../../protocols/limits.ts'
import {
  counted,
  FLAG_FIXED_NEWSTYLE,
  FLAG_NO_ZEROES,
  GREETING,
  GREETING_BYTES,
  INFO,
  nbdFault,
  OPTION,
  OPTION_REPLY_BYTES,
  OPTION_REPLY_MAGIC,
  optionFrame,
  type Parser,
  REPLY,
  REPLY_ERROR,
} from './wire.ts'

export type ExportTerms = {
  /** The name of the export in error messages. */
  readonly at: string
  /** The export's name on the server, or an empty string for a server's only export. */
  readonly name: string
  readonly contexts: readonly string[]
}

export type AgreedTerms = {
  /** The size of the disk. */
  readonly bytes: number
  /**
   * Whether the server sends structured replies, whose chunks name their offset, instead of one run of bytes for each
   * READ.
   */
  readonly structured: boolean
  /** The agreed metadata contexts, keyed by the id that replies use for them. */
  readonly contexts: ReadonlyMap<number, string>
  /** The server's minimum block size. Reads must start and end at multiples of it. */
  readonly blockBytes: number
  /** The size of the longest READ that the server accepts. */
  readonly readBytesMax: number
}

/**
 * The size limit of a reply to an option. The protocol limits names and descriptions to 4,096 bytes, and their headers
 * take less than 64.
 */
const ANSWER_BYTES_MAX = 4_096 + 64
/**
 * The most replies to one option of the NBD handshake, which bounds the unrequested info replies and metadata contexts
 * that a server may send.
 */
const ANSWERS_MAX = 64
/** The size of a READ that every server must accept. */
const READ_BYTES_MAX = 32 * 1024 * 1024
/**
 * The largest minimum block size that is accepted from a server, because reads are split at multiples of the smallest
 * chunk size of an image.
 */
const BLOCK_BYTES_MAX = 4_096

type Answer = { readonly kind: number; readonly data: Buffer }

/**
 * Runs the handshake, and returns the agreed parameters. `send` must pass bytes to the server in order and without
 * delay.
 */
export function* negotiate(terms: ExportTerms, send: (bytes: Uint8Array) => void): Parser<AgreedTerms> {
  const greeting = Buffer.alloc(GREETING_BYTES)
  yield greeting
  if (!greeting.subarray(0, GREETING.length).equals(GREETING))
    throw nbdFault(terms.at, 'this is no server of the newstyle')
  const flags = greeting.readUInt16BE(GREETING.length)
  if ((flags & FLAG_FIXED_NEWSTYLE) === 0) throw nbdFault(terms.at, 'it does not speak fixed newstyle')
  send(u32(FLAG_FIXED_NEWSTYLE | (flags & FLAG_NO_ZEROES)))

  const structured = yield* structuredReplies(terms, send)
  const contexts = structured && terms.contexts.length > 0 ? yield* metaContexts(terms, send) : new Map()
  return { structured, contexts, ...(yield* go(terms, send)) }
}

function* structuredReplies(terms: ExportTerms, send: (bytes: Uint8Array) => void): Parser<boolean> {
  send(optionFrame(OPTION.STRUCTURED_REPLY, Buffer.alloc(0)))
  const { kind } = yield* answer(terms, OPTION.STRUCTURED_REPLY)
  if (kind === REPLY.ACK) return true
  if (kind >= REPLY_ERROR) return false
  throw nbdFault(terms.at, `structured replies: an answer of type ${kind}`)
}

function* metaContexts(terms: ExportTerms, send: (bytes: Uint8Array) => void): Parser<Map<number, string>> {
  const { at, name, contexts } = terms
  const queries = contexts.map(counted)
  send(optionFrame(OPTION.SET_META_CONTEXT, Buffer.concat([counted(name), u32(queries.length), ...queries])))
  const agreed = new Map<number, string>()
  for (let answers = 0; answers < ANSWERS_MAX; answers++) {
    const { kind, data } = yield* answer(terms, OPTION.SET_META_CONTEXT)
    if (kind === REPLY.ACK) return agreed
    // A refusal means that the server has no metadata contexts. A caller that needs a context reports the error.
    if (kind >= REPLY_ERROR) return new Map()
    if (kind !== REPLY.META_CONTEXT || data.length < 5)
      throw nbdFault(at, `contexts: an answer of type ${kind}`)
    const id = data.readUInt32BE(0)
    const context = data.toString('utf8', 4)
    if (!contexts.includes(context)) throw nbdFault(at, 'a context that was not requested')
    if (agreed.has(id) || [...agreed.values()].includes(context)) throw nbdFault(at, 'a context twice')
    agreed.set(id, context)
  }
  throw nbdFault(at, 'contexts without end')
}

function* go(
  terms: ExportTerms,
  send: (bytes: Uint8Array) => void,
): Parser<Pick<AgreedTerms, 'bytes' | 'blockBytes' | 'readBytesMax'>> {
  const { at, name } = terms
  send(optionFrame(OPTION.GO, Buffer.concat([counted(name), u16(1), u16(INFO.BLOCK_SIZE)])))
  let bytes: number | undefined
  let blockBytes = 1
  let readBytesMax = READ_BYTES_MAX
  for (let answers = 0; answers < ANSWERS_MAX; answers++) {
    const { kind, data } = yield* answer(terms, OPTION.GO)
    if (kind >= REPLY_ERROR) throw nbdFault(at, refusal(kind, data))
    if (kind === REPLY.ACK) {
      if (bytes === undefined) throw nbdFault(at, 'an export without a size')
      if (bytes % blockBytes !== 0) throw nbdFault(at, 'its size is no multiple of its blocks')
      return { bytes, blockBytes, readBytesMax }
    }
    if (kind !== REPLY.INFO || data.length < 2) throw nbdFault(at, `an answer of type ${kind}`)
    const info = data.readUInt16BE(0)
    if (info === INFO.EXPORT) bytes = sizeOf(at, data)
    if (info === INFO.BLOCK_SIZE) ({ blockBytes, readBytesMax } = blocksOf(at, data))
  }
  throw nbdFault(at, 'answers without end')
}

function sizeOf(at: string, data: Buffer): number {
  if (data.length !== 12) throw nbdFault(at, 'a size that is none')
  const bytes = data.readBigUInt64BE(2)
  if (bytes > BigInt(IMAGE_BYTES_MAX)) throw nbdFault(at, `a disk of ${bytes} bytes, over ${IMAGE_BYTES_MAX}`)
  return Number(bytes)
}

function blocksOf(at: string, data: Buffer): Pick<AgreedTerms, 'blockBytes' | 'readBytesMax'> {
  if (data.length !== 14) throw nbdFault(at, 'sizes of blocks that are none')
  const blockBytes = data.readUInt32BE(2)
  const readBytesMax = Math.min(READ_BYTES_MAX, data.readUInt32BE(10))
  if (blockBytes < 1 || blockBytes > BLOCK_BYTES_MAX || !Number.isInteger(Math.log2(blockBytes)))
    throw nbdFault(at, `its blocks have ${blockBytes} bytes, not a power of two up to ${BLOCK_BYTES_MAX}`)
  if (readBytesMax < BLOCK_BYTES_MAX || readBytesMax % blockBytes !== 0)
    throw nbdFault(at, `it takes reads of up to ${readBytesMax} bytes, in blocks of ${blockBytes}`)
  return { blockBytes, readBytesMax }
}

function* answer({ at }: ExportTerms, option: number): Parser<Answer> {
  const head = Buffer.alloc(OPTION_REPLY_BYTES)
  yield head
  if (head.readBigUInt64BE(0) !== OPTION_REPLY_MAGIC) throw nbdFault(at, 'a garbled answer to an option')
  if (head.readUInt32BE(8) !== option) throw nbdFault(at, 'an answer to an option that was not sent')
  const length = head.readUInt32BE(16)
  if (length > ANSWER_BYTES_MAX) throw nbdFault(at, `an answer of ${length} bytes`)
  const data = Buffer.alloc(length)
  yield data
  return { kind: head.readUInt32BE(12), data }
}

/** The meaning of each NBD_REP_ERR_* code. A server may add a message of its own. */
const REFUSALS: Readonly<Record<number, string>> = {
  1: 'it does not know NBD_OPT_GO',
  2: 'its policy forbids it',
  3: 'it calls the request invalid',
  4: 'its platform does not support it',
  5: 'it wants TLS',
  6: 'there is no such export',
  7: 'it is shutting down',
  8: 'it wants its blocks to be kept to',
  9: 'it calls the request too large',
}

function refusal(kind: number, data: Buffer): string {
  const words = data.toString('utf8').replaceAll(/[^\x20-\x7e]/g, '?')
  return `${REFUSALS[kind - REPLY_ERROR] ?? `refused (${kind - REPLY_ERROR})`}${words === '' ? '' : `: ${words}`}`
}
