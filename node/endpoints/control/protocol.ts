/**
 * The protocol of the control socket: one JSON object per line. Both ends send a hello. Then the client sends requests,
 * whose answers may come in any order. A client without a hello is assumed to have this version.
 *
 * After the answer to CONNECT the connection carries frames in both directions, and no lines any more: a console, a
 * screen or a command in a guest (protocols/guest/messages.ts). The client sends nothing between this request and its
 * answer.
 */
import type { Failure } from '../../../protocols/errors.ts'

/**
 * The major version of the control protocol. Ends with different numbers refuse each other. Raise it when an older
 * release would misread a line.
 */
export const CONTROL_MAJOR = 1

export type Hello = {
  readonly version: string
  readonly protocol: number
  readonly peer: string
  /** Set by a peer that enforces node/rpc/exact-names.ts. Peers of release 0.3.0 and earlier do not. */
  readonly checksNames?: true
  /** Set by a peer that answers `changes.wait`. Peers of release 0.3.0 and earlier do not. */
  readonly announcesChanges?: true
}
export type Request = { readonly id: number; readonly method: string; readonly params: unknown }
/** The answer to one request. `asOf` is the time of the answer by the peer's clock. */
export type Answer =
  | { readonly id: number; readonly ok: true; readonly value: unknown; readonly asOf: string }
  | { readonly id: number; readonly ok: false; readonly failure: Failure }

/** The longest request line. A spec of 32 KiB fits, however JSON escapes it. */
export const REQUEST_BYTES_MAX = 1024 * 1024
/** The longest answer line, which is enough for a list of 16,384 peers. */
export const ANSWER_BYTES_MAX = 64 * 1024 * 1024
export const CLIENTS_MAX = 64
/** The operation that switches a connection from JSON lines to frames. */
export const CONNECT = 'guest.connect'
/**
 * The most connections that carry frames. They do not count towards CLIENTS_MAX, because a console may stay open for
 * days.
 */
export const STREAMS_MAX = 64
/** The most unanswered requests of one client. */
export const REQUESTS_MAX = 64

/** Splits a stream of bytes into lines. If a line is longer than `bytesMax`, the last call is `tooLong`. */
export function lines(
  bytesMax: number,
  line: (text: string) => void,
  tooLong: () => void,
): (bytes: Buffer) => void {
  let parts: Buffer[] = []
  let length = 0
  let broken = false
  return (bytes) => {
    let rest = bytes
    while (!broken && rest.length > 0) {
      const end = rest.indexOf(0x0a)
      const part = end < 0 ? rest : rest.subarray(0, end)
      length += part.length
      if (length > bytesMax) {
        broken = true
        parts = []
        return tooLong()
      }
      parts.push(part)
      if (end < 0) return
      const text = Buffer.concat(parts).toString('utf8')
      parts = []
      length = 0
      rest = rest.subarray(end + 1)
      if (text.trim() !== '') line(text)
    }
  }
}

/** Parses a line as a JSON object, or returns undefined if it is anything else. */
export function parseLine(text: string): Readonly<Record<string, unknown>> | undefined {
  try {
    const value: unknown = JSON.parse(text)
    return typeof value === 'object' && value !== null && !Array.isArray(value)
      ? (value as Record<string, unknown>)
      : undefined
  } catch {
    return undefined
  }
}
