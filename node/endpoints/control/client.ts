/** The client of the control socket. Every request ends within its timeout, with a failure of errors.ts. */
import { connect, type Socket } from 'node:net'
import { type Failure, failureOf, GodwitError } from '../../../protocols/errors.ts'
import { type Done, failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import { ANSWER_BYTES_MAX, CONTROL_MAJOR, type Hello, lines, parseLine, type Request } from './protocol.ts'
import { whoMayOpen } from './socket-group.ts'

export type Answered<T = unknown> = { readonly value: T; readonly asOf: string }

export type ControlClient = {
  readonly hello: Hello
  /** Sends a request to the peer. Fails with TIMEOUT, or with DAEMON_UNREACHABLE if the connection is lost. */
  ask(method: string, params: unknown, timeoutMs: number): Promise<Outcome<Answered>>
  /** Returns whether either end has closed the connection. */
  isClosed(): boolean
  close(): void
}

/** The timeout for the peer's hello. A local socket answers at once, unless the host is overloaded. */
const CONNECT_MS_MAX = 5_000

/** Where a peer takes commands: the path of its socket, or a connection from another machine. */
export type Endpoint = string | { readonly name: string; open(): Promise<Socket> }

/**
 * Opens a connection to a peer's control endpoint.
 * @throws GodwitError if the connection cannot be opened.
 */
export const openEndpoint = (endpoint: Endpoint): Socket | Promise<Socket> =>
  typeof endpoint === 'string' ? connect(endpoint) : endpoint.open()

export async function connectControl(endpoint: Endpoint, version: string): Promise<Outcome<ControlClient>> {
  let socket: Socket
  try {
    socket = await openEndpoint(endpoint)
  } catch (error) {
    return failed(failureOf(error))
  }
  return greet(socket, typeof endpoint === 'string' ? endpoint : endpoint.name, version)
}

function greet(socket: Socket, path: string, version: string): Promise<Outcome<ControlClient>> {
  return new Promise((resolve) => {
    const waiting = new Map<number, Done<Answered>>()
    let lost: Failure = { code: 'DAEMON_UNREACHABLE', socket: path }
    const end = (failure: Failure): void => {
      clearTimeout(timer)
      socket.destroy()
      for (const finish of waiting.values()) finish(failed(failure))
      // This has no effect after the hello, which has already resolved the promise.
      resolve(failed(failure))
    }
    const timer = setTimeout(() => end(lost), CONNECT_MS_MAX)
    socket.on('error', (error: NodeJS.ErrnoException) => {
      const denied = error.code === 'EACCES' || error.code === 'EPERM'
      if (denied) lost = { code: 'IO', path, why: `permission denied: ${whoMayOpen(path)}` }
      // The queue of connections that the peer has yet to accept is full.
      if (error.code === 'EAGAIN') lost = { code: 'PEER_BUSY', peer: 'this peer', what: 'control clients' }
      end(lost)
    })
    socket.on('close', () => end(lost))
    const hear = (text: string): void => {
      const said = parseLine(text)
      const hello = said?.['hello'] as Hello | undefined
      if (said === undefined) return end({ code: 'FRAME_INVALID', at: 'control', expected: 'a JSON object' })
      if (hello !== undefined) {
        clearTimeout(timer)
        if (hello.protocol !== CONTROL_MAJOR) {
          return end({
            code: 'UNSUPPORTED',
            what: `control protocol ${hello.protocol} of godwit ${hello.version}`,
          })
        }
        return resolve(ok(client(socket, hello, waiting, () => lost)))
      }
      // A failure with id 0 is for the whole connection.
      if (said['id'] === 0 && said['ok'] === false) {
        lost = said['failure'] as Failure
        return end(lost)
      }
      const answered = ok({ value: said['value'], asOf: String(said['asOf']) })
      waiting.get(Number(said['id']))?.(said['ok'] === true ? answered : failed(said['failure'] as Failure))
    }
    const tooLong = (): void =>
      end({ code: 'FRAME_TOO_LARGE', bytes: ANSWER_BYTES_MAX + 1, bytesMax: ANSWER_BYTES_MAX })
    socket.on('data', lines(ANSWER_BYTES_MAX, hear, tooLong))
    socket.write(`${JSON.stringify({ hello: { version, protocol: CONTROL_MAJOR } })}\n`)
  })
}

function client(
  socket: Socket,
  hello: Hello,
  waiting: Map<number, Done<Answered>>,
  lost: () => Failure,
): ControlClient {
  let last = 0
  return {
    hello,
    isClosed: () => socket.destroyed,
    close: () => void socket.destroy(),
    ask(method, params, timeoutMs) {
      if (socket.destroyed) return Promise.resolve(failed(lost()))
      const id = ++last
      return new Promise((resolve) => {
        const finish = (outcome: Outcome<Answered>): void => {
          clearTimeout(timer)
          waiting.delete(id)
          resolve(outcome)
        }
        const timer = setTimeout(
          () => finish(failed({ code: 'TIMEOUT', what: method, afterMs: timeoutMs })),
          timeoutMs,
        )
        waiting.set(id, finish)
        socket.write(`${JSON.stringify({ id, method, params } satisfies Request)}\n`)
      })
    },
  }
}

/**
 * The longest JSON line that may precede frames or file data on a connection. The longest real line lists the peers of
 * a mesh.
 */
const FIRST_BYTES_MAX = 1024 * 1024

/**
 * Reads the only answer on a connection and returns its value. Any following data stays in the socket, which is paused.
 *
 * @throws GodwitError the peer's failure, `lost` if the connection ends first, or TIMEOUT
 */
export function onlyAnswer(socket: Socket, what: string, timeoutMs: number, lost: Failure): Promise<unknown> {
  const { promise, reject, resolve } = Promise.withResolvers<unknown>()
  const fail = (failure: Failure): void => {
    reject(new GodwitError(failure))
    socket.destroy()
  }
  const closed = (): void => fail(lost)
  const timer = setTimeout(() => fail({ code: 'TIMEOUT', what, afterMs: timeoutMs }), timeoutMs)
  let bytes = Buffer.alloc(0)
  const read = (data: Buffer): void => {
    bytes = Buffer.concat([bytes, data])
    for (let end = bytes.indexOf(0x0a); end >= 0; end = bytes.indexOf(0x0a)) {
      const said = parseLine(bytes.subarray(0, end).toString())
      bytes = bytes.subarray(end + 1)
      if (said?.['hello'] !== undefined) continue
      if (said?.['ok'] !== true) return fail((said?.['failure'] as Failure | undefined) ?? NOT_JSON)
      socket.off('data', read).off('close', closed).pause()
      if (bytes.length > 0) socket.unshift(bytes)
      return resolve(said['value'])
    }
    if (bytes.length > FIRST_BYTES_MAX) fail(lost)
  }
  socket.on('data', read).on('error', closed).on('close', closed)
  return promise.finally(() => clearTimeout(timer))
}

const NOT_JSON: Failure = { code: 'FRAME_INVALID', at: 'the answer', expected: 'JSON' }
