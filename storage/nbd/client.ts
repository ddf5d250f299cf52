/**
 * Reads and writes an NBD export over a unix socket, and reads its metadata contexts. negotiation.ts and replies.ts
 * implement the protocol; this file adds the socket, timeouts, and a limit on what is requested at once.
 */
import { connect, type Socket } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import { failureOf, GodwitError, type Failure } from '../../protocols/errors.ts'
import { type Done, failed } from '../../protocols/outcome.ts'
import { toPromise } from '../images/answer-promise.ts'
import type { Extent } from '../images/image-reader.ts'
import { ParserInput } from './parser-input.ts'
import { type AgreedTerms, negotiate, type ExportTerms } from './negotiation.ts'
import { addRequest, replies, type Request, type Run, type Transmission } from './replies.ts'
import { COMMAND, DONT_FRAGMENT, nbdFault, ONE_RUN, type Parser, requestFrame } from './wire.ts'

export type NbdExport = {
  readonly bytes: number
  /** Returns whether the server provides a metadata context that was requested. */
  has(context: string): boolean
  /**
   * Fills `into` with the disk's content from `position` on. The caller must not use the buffer meanwhile.
   *
   * @param isUnfragmented Set it only for QEMU. With it QEMU sends holes as data, and answers a bad sector with an error instead of hanging up.
   */
  read(position: number, into: Uint8Array, isUnfragmented?: boolean): Promise<void>
  /** Writes `content` at `position`. Concurrent writes have no defined order. The data is on disk only after `flush`. */
  write(position: number, content: Uint8Array): Promise<void>
  flush(): Promise<void>
  /** Reports the flags of a metadata context for the whole disk or a part of it, as runs in ascending order. */
  runs(
    context: string,
    each: (run: Extent & { readonly flags: number }) => void,
    within?: Extent,
  ): Promise<void>
  close(): Promise<void>
}

/**
 * The parameters of one block status request. It covers at most `bytes` of the disk. With `isContinued` it asks only
 * how far the last run extends.
 */
export type StatusQuestion = { readonly bytes: number; readonly isContinued: boolean }
export type StatusAnswer = { readonly question: StatusQuestion; readonly runs: readonly Run[] }

type Wanted = ExportTerms & {
  readonly socketPath: string
  /** Chooses each request of `runs`, given the answer to the previous one. */
  readonly nextStatus?: (context: string, last: StatusAnswer | undefined) => StatusQuestion
}

/**
 * The timeout of the handshake. A running server answers at once, but qemu-nbd may first have to open a large qcow2
 * file.
 */
const OPEN_MS = 15_000
/** The timeout of one request, which allows even for a read from a failing disk. */
const ANSWER_MS = 60_000
/** The timeout of an orderly disconnect, after which the socket is destroyed. */
const CLOSE_MS = 1_000
/** The most bytes in unanswered requests. That is eight jobs of an import, which keep a disk busy while workers hash. */
const IN_FLIGHT_BYTES_MAX = 16 * 1024 * 1024
/**
 * The default block status request. The server has to walk its tables for it, and 1 GiB at a time finishes well within
 * ANSWER_MS.
 */
export const WHOLE_SPAN: StatusQuestion = { bytes: 1024 ** 3, isContinued: false }
const OVERLAP_BYTES = 4_096
/** The size of one read from the socket. */
const SOCKET_READ_BYTES = 256 * 1024

/**
 * Connects and negotiates.
 *
 * @throws GodwitError TIMEOUT, or IO when the server refuses or breaks the protocol; the error of connect(2), with its
 * code, when no server listens.
 */
export async function connectNbd(wanted: Wanted): Promise<NbdExport> {
  const connection = new Connection(wanted)
  try {
    return { ...(await connection.opened), ...operations(connection, wanted) }
  } catch (error) {
    await connection.close()
    throw error
  }
}

function operations(
  connection: Connection,
  { at, nextStatus = () => WHOLE_SPAN }: Wanted,
): Omit<NbdExport, 'bytes'> {
  const has = (context: string): boolean => [...connection.agreed.contexts.values()].includes(context)
  /** Splits a read or write into requests of at most the size that the server accepts. */
  const inParts = async (
    position: number,
    bytes: Uint8Array,
    request: (part: Uint8Array, position: number, done: Done<void>) => Request,
  ): Promise<void> => {
    const { readBytesMax } = connection.agreed
    const starts = Array.from({ length: Math.ceil(bytes.length / readBytesMax) }, (_, i) => i * readBytesMax)
    await Promise.all(
      starts.map((start) =>
        toPromise<void>((done) =>
          connection.request(request(bytes.subarray(start, start + readBytesMax), position + start, done)),
        ),
      ),
    )
  }
  return {
    has,
    read: (position, into, isUnfragmented = false) =>
      inParts(position, into, (part, at, done) => ({
        kind: 'read',
        position: at,
        into: part,
        isUnfragmented,
        done,
      })),
    write: (position, content) =>
      inParts(position, content, (part, at, done) => ({ kind: 'write', position: at, content: part, done })),
    flush: () => toPromise<void>((done) => connection.request({ kind: 'flush', done })),
    async runs(context, each, { start, length: bytes } = { start: 0, length: connection.agreed.bytes }) {
      if (!has(context)) throw nbdFault(at, `it does not provide ${context}`)
      const end = start + bytes
      let last: StatusAnswer | undefined
      for (let position = start; position < end;) {
        const question = nextStatus(context, last)
        const isOneRun = question.isContinued
        // A block status request that continues a run begins inside the last run, so that the server extends that run
        // instead of starting another.
        const from = isOneRun ? Math.max(start, position - OVERLAP_BYTES) : position
        const length = Math.min(question.bytes, end - from)
        const answer = await toPromise<ReadonlyMap<string, readonly Run[]>>((done) =>
          connection.request({ kind: 'status', position: from, length, isOneRun, done }),
        )
        last = { question, runs: answer.get(context) ?? [] }
        let runEnd = from
        for (const { flags, length: runBytes } of last.runs) {
          runEnd += runBytes
          if (runEnd <= position) continue
          each({ start: position, length: runEnd - position, flags })
          position = runEnd
        }
      }
    },
    close: () => connection.close(),
  }
}

class Connection {
  readonly opened: Promise<{ readonly bytes: number }>
  readonly #at: string
  readonly #socket: Socket
  readonly #pending: Transmission['pending'] = new Map()
  /** The requests that wait because of IN_FLIGHT_BYTES_MAX. The callers bound their number. */
  readonly #waiting: Request[] = []
  #agreed: AgreedTerms | undefined
  #inFlightBytes = 0
  #cookie = 0n
  /** The reason why the connection has ended, if it has. */
  #failure: Failure | undefined

  constructor(wanted: ExportTerms & { readonly socketPath: string }) {
    this.#at = wanted.at
    const { promise, resolve, reject } = Promise.withResolvers<{ bytes: number }>()
    this.opened = promise
    const intake = new ParserInput(
      this.#parser(wanted, ({ bytes }) => {
        clearTimeout(timer)
        resolve({ bytes })
      }),
    )
    const timer = setTimeout(
      () => this.#end({ code: 'TIMEOUT', what: `the NBD handshake with ${wanted.at}`, afterMs: OPEN_MS }),
      OPEN_MS,
    )
    this.#socket = connect({
      path: wanted.socketPath,
      onread: {
        buffer: Buffer.allocUnsafeSlow(SOCKET_READ_BYTES),
        callback: (count, buffer) => this.#receive(intake, buffer.subarray(0, count)),
      },
    })
    // This handler matters only for an error of connect(2). After later errors the socket closes, which the next
    // handler reports.
    this.#socket.on('error', reject)
    this.#socket.on('close', () => {
      clearTimeout(timer)
      this.#end(nbdFault(wanted.at, 'the server hung up').failure)
      if (this.#failure !== undefined) reject(new GodwitError(this.#failure))
    })
  }

  get agreed(): AgreedTerms {
    if (this.#agreed === undefined) throw new Error('nothing is agreed on yet')
    return this.#agreed
  }

  request(request: Request): void {
    if (this.#failure !== undefined) return request.done(failed(this.#failure))
    const { position, length } = rangeOf(request)
    if (request.kind !== 'flush' && (position < 0 || length < 1 || position + length > this.agreed.bytes))
      throw new Error(`no ${length} bytes at ${position} in a disk of ${this.agreed.bytes}`)
    this.#waiting.push(request)
    this.#pump()
  }

  /**
   * Disconnects cleanly if every request has been answered. Otherwise it destroys the socket at once, and open requests
   * fail.
   */
  async close(): Promise<void> {
    if (this.#socket.destroyed) return
    const closed = new Promise<void>((resolve) => this.#socket.once('close', () => resolve()))
    if (this.#agreed === undefined || this.#pending.size > 0) this.#socket.destroy()
    else this.#socket.end(requestFrame(COMMAND.DISCONNECT, this.#cookie++, 0, 0))
    const late = new AbortController()
    await Promise.race([closed, sleep(CLOSE_MS, undefined, { signal: late.signal }).catch(() => {})])
    late.abort()
    this.#socket.destroy()
    await closed
  }

  *#parser(wanted: ExportTerms, opened: (agreed: AgreedTerms) => void): Parser<never> {
    const agreed = yield* negotiate(wanted, (bytes) => void this.#socket.write(bytes))
    this.#agreed = agreed
    opened(agreed)
    return yield* replies({ at: wanted.at, agreed, pending: this.#pending })
  }

  #receive(input: ParserInput, data: Uint8Array): boolean {
    // Bytes that were read before the socket was destroyed may still arrive.
    if (this.#failure !== undefined) return false
    try {
      input.feed(data)
    } catch (error) {
      this.#end(failureOf(error))
    }
    return this.#failure === undefined
  }

  #pump(): void {
    for (let next = this.#waiting[0]; next !== undefined; next = this.#waiting[0]) {
      const bytes = next.kind === 'read' || next.kind === 'write' ? rangeOf(next).length : 0
      if (this.#pending.size > 0 && this.#inFlightBytes + bytes > IN_FLIGHT_BYTES_MAX) return
      this.#waiting.shift()
      this.#send(next, bytes)
    }
  }

  #send(request: Request, bytes: number): void {
    const cookie = this.#cookie++
    const { position, length } = rangeOf(request)
    const what = `${request.kind} of ${this.#at} at ${position}`
    // One timeout ends the whole connection, because the other requests are for the same disk.
    const timer = setTimeout(() => this.#end({ code: 'TIMEOUT', what, afterMs: ANSWER_MS }), ANSWER_MS)
    this.#inFlightBytes += bytes
    const answered = (): void => {
      clearTimeout(timer)
      this.#inFlightBytes -= bytes
      if (this.#failure === undefined) this.#pump()
    }
    addRequest(this.#pending, cookie, callFirst(request, answered))
    const isUnfragmented = request.kind === 'read' && request.isUnfragmented && this.agreed.structured
    const isOneRun = request.kind === 'status' && request.isOneRun
    const flags = (isUnfragmented ? DONT_FRAGMENT : 0) | (isOneRun ? ONE_RUN : 0)
    // Corking lets the requests of one turn of the event loop share a system call, which costs more than reading a
    // block.
    if (this.#socket.writableCorked === 0) {
      this.#socket.cork()
      process.nextTick(() => this.#socket.uncork())
    }
    this.#socket.write(requestFrame(COMMANDS[request.kind], cookie, position, length, flags))
    if (request.kind === 'write') this.#socket.write(request.content)
  }

  #end(why: Failure): void {
    if (this.#failure !== undefined) return
    this.#failure = why
    this.#socket.destroy()
    const left = [...[...this.#pending.values()].map(({ request }) => request), ...this.#waiting]
    this.#pending.clear()
    this.#waiting.length = 0
    for (const { done } of left) done(failed(why))
  }
}

const COMMANDS: Readonly<Record<Request['kind'], number>> = {
  read: COMMAND.READ,
  write: COMMAND.WRITE,
  flush: COMMAND.FLUSH,
  status: COMMAND.BLOCK_STATUS,
}

function rangeOf(request: Request): { readonly position: number; readonly length: number } {
  switch (request.kind) {
    case 'read':
      return { position: request.position, length: request.into.length }
    case 'write':
      return { position: request.position, length: request.content.length }
    case 'status':
      return request
    case 'flush':
      return { position: 0, length: 0 }
  }
}

/** Returns a copy of the request that calls `then` before the request's own `done`. */
function callFirst(request: Request, then: () => void): Request {
  const both =
    <T>(done: Done<T>): Done<T> =>
    (outcome) => {
      then()
      done(outcome)
    }
  return request.kind === 'status'
    ? { ...request, done: both(request.done) }
    : { ...request, done: both(request.done) }
}
