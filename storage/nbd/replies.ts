/**
 * Parses an NBD server's answers in the transmission phase, without doing I/O: simple and structured replies to READ,
 * WRITE, FLUSH and BLOCK_STATUS, in any order, each checked against its request.
 *
 * Invariants: content is written straight into the requester's buffer; a read succeeds once, and only if it is
 * complete; no byte is accepted without an open request. Answers that exceed or repeat a request, come in too many
 * pieces or have a wrong length end the connection, and take at most STATUS_BYTES_MAX of memory.
 */
import { type Done, failed, ok } from '../../protocols/outcome.ts'
import type { AgreedTerms } from './negotiation.ts'
import { CHUNK, CHUNK_DONE, CHUNK_MAGIC, nbdFault, type Parser, SIMPLE_REPLY_MAGIC } from './wire.ts'

/** A range of the disk with the same flags. */
export type Run = { readonly length: number; readonly flags: number }

type ReadRequest = {
  readonly kind: 'read'
  readonly position: number
  /** The buffer that the reply fills. The caller must not use it until `done`. */
  readonly into: Uint8Array
  readonly isUnfragmented?: boolean
  readonly done: Done<void>
}
type StatusRequest = {
  readonly kind: 'status'
  readonly position: number
  readonly length: number
  readonly isOneRun?: boolean
  /**
   * Receives the runs of each context from `position` on. There is at least one run, but the runs may cover less than
   * was requested.
   */
  readonly done: Done<ReadonlyMap<string, readonly Run[]>>
}
type WriteRequest = {
  readonly kind: 'write'
  readonly position: number
  /** The data to write. The caller must not change it until `done`. */
  readonly content: Uint8Array
  readonly done: Done<void>
}
type FlushRequest = { readonly kind: 'flush'; readonly done: Done<void> }
export type Request = ReadRequest | StatusRequest | WriteRequest | FlushRequest

/** An open request, with the parts of its reply that have arrived. */
type Pending = {
  readonly request: Request
  /** The ranges of a read that have arrived, in ascending order. Adjacent ranges are merged. */
  readonly covered: { start: number; end: number }[]
  readonly runs: Map<string, readonly Run[]>
  fault: string | undefined
}

export type Transmission = {
  /** The name of the export in error messages. */
  readonly at: string
  readonly agreed: Pick<AgreedTerms, 'structured' | 'contexts'>
  /** The open requests, keyed by their cookie. */
  readonly pending: Map<bigint, Pending>
}

/** The size limit of a block status reply: the context's id, and 128 Ki runs, which is QEMU's limit. */
const STATUS_BYTES_MAX = 4 + 8 * 128 * 1024
/** The most separate ranges that one partly answered read may have. Servers send the pieces in order, or nearly so. */
const PIECES_MAX = 1_024
/** The protocol's limit for the message of an error. */
const WORDS_BYTES_MAX = 4_096

export const addRequest = (pending: Transmission['pending'], cookie: bigint, request: Request): void =>
  void pending.set(cookie, { request, covered: [], runs: new Map(), fault: undefined })

/** Parses replies and completes their requests. It never returns: it ends only by throwing, or when the connection ends. */
export function* replies(transmission: Transmission): Parser<never> {
  const { at } = transmission
  const magic = Buffer.alloc(4)
  for (;;) {
    yield magic
    const kind = magic.readUInt32BE(0)
    if (kind === SIMPLE_REPLY_MAGIC) yield* simple(transmission)
    else if (kind === CHUNK_MAGIC && transmission.agreed.structured) yield* chunk(transmission)
    else throw nbdFault(at, `a reply that begins with ${kind.toString(16)}`)
  }
}

function* simple(transmission: Transmission): Parser<void> {
  const head = Buffer.alloc(12)
  yield head
  const error = head.readUInt32BE(0)
  const cookie = head.readBigUInt64BE(4)
  const pending = findPending(transmission, cookie)
  const { request } = pending
  // Once structured replies are agreed, a READ must not get a simple reply. A BLOCK_STATUS may get a simple reply only
  // as an error.
  if (
    (request.kind === 'read' && transmission.agreed.structured) ||
    (request.kind === 'status' && error === 0)
  )
    throw nbdFault(transmission.at, 'a simple reply where a structured one must be')
  if (error !== 0) pending.fault = `error ${error}`
  else if (request.kind === 'read') {
    yield request.into
    pending.covered.push({ start: 0, end: request.into.length })
  }
  finishRequest(transmission, cookie, pending)
}

function* chunk(transmission: Transmission): Parser<void> {
  const { at } = transmission
  const head = Buffer.alloc(16)
  yield head
  const flags = head.readUInt16BE(0)
  const kind = head.readUInt16BE(2)
  const cookie = head.readBigUInt64BE(4)
  const length = head.readUInt32BE(12)
  const pending = findPending(transmission, cookie)
  const isLast = (flags & CHUNK_DONE) !== 0
  switch (kind) {
    case CHUNK.NONE:
      if (length !== 0 || !isLast) throw nbdFault(at, 'a chunk of nothing that is not the last')
      break
    case CHUNK.OFFSET_DATA:
      yield* data(transmission, pending, length)
      break
    case CHUNK.OFFSET_HOLE:
      yield* hole(transmission, pending, length)
      break
    case CHUNK.BLOCK_STATUS:
      yield* status(transmission, pending, length)
      break
    default:
      // Error chunks of unknown types begin with the same fields as known errors, so they can be parsed too.
      if (kind < CHUNK.ERROR) throw nbdFault(at, `a chunk of type ${kind}`)
      yield* refusal(transmission, pending, length)
  }
  if (isLast) finishRequest(transmission, cookie, pending)
}

function* data(transmission: Transmission, pending: Pending, length: number): Parser<void> {
  const { at } = transmission
  const { request } = pending
  if (request.kind !== 'read' || length <= 8) throw nbdFault(at, 'content that was not requested')
  const offset = Buffer.alloc(8)
  yield offset
  const start = addPiece(at, pending, offset.readBigUInt64BE(0) - BigInt(request.position), length - 8)
  yield request.into.subarray(start, start + length - 8)
}

function* hole(transmission: Transmission, pending: Pending, length: number): Parser<void> {
  const { at } = transmission
  const { request } = pending
  if (request.kind !== 'read' || length !== 12) throw nbdFault(at, 'a hole that was not requested')
  const place = Buffer.alloc(12)
  yield place
  const bytes = place.readUInt32BE(8)
  const start = addPiece(at, pending, place.readBigUInt64BE(0) - BigInt(request.position), bytes)
  request.into.fill(0, start, start + bytes)
}

/** Records a received piece of a read, and returns its offset in the buffer. */
function addPiece(at: string, { request, covered }: Pending, offset: bigint, length: number): number {
  const room = request.kind === 'read' ? request.into.length : 0
  if (length === 0 || offset < 0n || offset + BigInt(length) > BigInt(room))
    throw nbdFault(at, 'content outside of the request')
  const start = Number(offset)
  const end = Number(offset) + length
  // The search starts at the last range, because servers send pieces in order.
  let after = covered.length
  while (after > 0 && (covered[after - 1] as { start: number }).start >= end) after--
  const before = covered[after - 1]
  if (before !== undefined && before.end > start) throw nbdFault(at, 'content twice')
  const next = covered[after]
  if (before?.end === start) {
    before.end = end
    if (next?.start === end) {
      before.end = next.end
      covered.splice(after, 1)
    }
  } else if (next?.start === end) next.start = start
  else covered.splice(after, 0, { start, end })
  if (covered.length > PIECES_MAX) throw nbdFault(at, 'content in too many pieces')
  return start
}

function* status(transmission: Transmission, pending: Pending, length: number): Parser<void> {
  const { at, agreed } = transmission
  const { request } = pending
  if (request.kind !== 'status') throw nbdFault(at, 'a status that was not requested')
  if (length < 12 || length > STATUS_BYTES_MAX || length % 8 !== 4)
    throw nbdFault(at, `a status of ${length} bytes`)
  const payload = Buffer.alloc(length)
  yield payload
  const context = agreed.contexts.get(payload.readUInt32BE(0))
  if (context === undefined || pending.runs.has(context))
    throw nbdFault(at, 'a status in a context that was not agreed on, or twice')
  const runs: Run[] = []
  let reported = 0
  for (let byte = 4; byte < length; byte += 8) {
    const run = { length: payload.readUInt32BE(byte), flags: payload.readUInt32BE(byte + 4) }
    // Only the last extent in a block status reply may extend beyond the requested range.
    if (run.length === 0 || reported >= request.length) throw nbdFault(at, 'a status outside of the request')
    runs.push({ ...run, length: Math.min(run.length, request.length - reported) })
    reported += run.length
  }
  pending.runs.set(context, runs)
}

function* refusal(transmission: Transmission, pending: Pending, length: number): Parser<void> {
  if (length < 6 || length > WORDS_BYTES_MAX + 14)
    throw nbdFault(transmission.at, `an error of ${length} bytes`)
  const payload = Buffer.alloc(length)
  yield payload
  const error = payload.readUInt32BE(0)
  const end = 6 + payload.readUInt16BE(4)
  if (error === 0 || end > length) throw nbdFault(transmission.at, 'an error that is none')
  const words = payload.toString('utf8', 6, end).replaceAll(/[^\x20-\x7e]/g, '?')
  pending.fault ??= `error ${error}${words === '' ? '' : `: ${words}`}`
}

function findPending({ at, pending }: Transmission, cookie: bigint): Pending {
  const found = pending.get(cookie)
  if (found === undefined) throw nbdFault(at, 'an answer to nothing')
  return found
}

/**
 * Completes a request whose last reply chunk has arrived. Throws if the reply is incomplete although the server has
 * reported no error.
 */
function finishRequest(
  transmission: Transmission,
  cookie: bigint,
  { request, covered, runs, fault }: Pending,
): void {
  const { at, agreed, pending } = transmission
  if (fault === undefined && request.kind === 'read') {
    const [all] = covered
    if (covered.length !== 1 || all?.start !== 0 || all.end !== request.into.length)
      throw nbdFault(at, 'an answer that is not whole')
  }
  if (fault === undefined && request.kind === 'status' && runs.size !== agreed.contexts.size)
    throw nbdFault(at, 'a status that lacks a context')
  pending.delete(cookie)
  if (fault !== undefined) return request.done(failed(nbdFault(at, fault).failure))
  if (request.kind === 'status') request.done(ok(runs))
  else request.done(ok(undefined))
}
