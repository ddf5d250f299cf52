/** Encodes and decodes frames: the MessagePack of a shape. test/fixtures/frames keeps their bytes the same. */
import { Packr } from 'msgpackr'
import { failureOf, GodwitError } from './errors.ts'
import { MESSAGE_BYTES_MAX } from './limits.ts'
import { failed, ok, type Outcome } from './outcome.ts'
import type { Shape } from './shape.ts'

export type Codec<T> = {
  readonly name: string
  readonly bytesMax: number
  /**
   * Encodes a message. With a feature `level`, anything that a later level added is left out or refused (`since` in
   * shape.ts).
   */
  encode(message: T, level?: number): Uint8Array
  /**
   * Decodes a frame. Byte arrays in the result are views into `frame`.
   * @throws GodwitError FRAME_TOO_LARGE, FRAME_INVALID, or UNSUPPORTED for what a newer version may send (shape.ts). It
   * throws nothing else, whatever the peer sent.
   */
  decode(frame: Uint8Array, level?: number): T
}

// With `useRecords`, a frame would depend on earlier frames; without variableMapSize, every map would take 3 bytes
// instead of 1. Both options are part of the wire format.
const packr = new Packr({ useRecords: false, moreTypes: false, variableMapSize: true })

/**
 * Hooks that let simulated peers share decoded values (simulator/shared-values.ts). A simulation runs thousands of
 * peers in one process, which all read the same records. A real peer decodes each frame itself.
 */
export type Sharing = {
  encoded(name: string, frame: Uint8Array, value: unknown): void
  decoded<T>(name: string, frame: Uint8Array, decode: () => T): T
}
let sharing: Sharing | undefined
export const shareDecoded = (share: Sharing): void => void (sharing = share)

export function codec<T>(name: string, shape: Shape<T>, bytesMax: number = MESSAGE_BYTES_MAX): Codec<T> {
  const decode = (frame: Uint8Array, level: number | undefined): T =>
    shape(unpack(within(bytesMax, frame), name), name, level)
  return {
    name,
    bytesMax,
    // The sender validates the message too, so that a bug shows here and not at the receiver. The result is copied, as
    // msgpackr returns a view that keeps a larger buffer alive.
    encode(message, level) {
      const value = shape(message, name, level)
      const frame = within(bytesMax, new Uint8Array(packr.pack(value)))
      sharing?.encoded(name, frame, value)
      return frame
    },
    decode: (frame, level) =>
      sharing === undefined ? decode(frame, level) : sharing.decoded(name, frame, () => decode(frame, level)),
  }
}

/** Decodes the answer to a request; a malformed answer is a failure like any other. */
export function answerOf<T>(kind: Codec<T>, outcome: Outcome<Uint8Array>): Outcome<T> {
  if (!outcome.ok) return outcome
  try {
    return ok(kind.decode(outcome.value))
  } catch (error) {
    return failed(failureOf(error))
  }
}

function unpack(frame: Uint8Array, name: string): unknown {
  try {
    return packr.unpack(frame)
  } catch (cause) {
    throw new GodwitError({ code: 'FRAME_INVALID', at: name, expected: 'MessagePack' }, { cause })
  }
}

function within(bytesMax: number, frame: Uint8Array): Uint8Array {
  if (frame.length <= bytesMax) return frame
  throw new GodwitError({ code: 'FRAME_TOO_LARGE', bytes: frame.length, bytesMax })
}
