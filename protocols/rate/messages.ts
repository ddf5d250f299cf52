/**
 * `delay` measures the round trip to a connected peer (libp2p/round-trips.ts). `pulse` is what peers report to each
 * other many times a second while bulk flows between them, so that no access link builds a long queue (access-link.ts);
 * bulk to a peer that sends no pulses has no limit.
 */
import { codec } from '../codec.ts'
import { integer, optional, record } from '../shape.ts'

export const PROTOCOL = '/godwit/delay/1'
export const PULSE = '/godwit/pulse/1'

const COUNT_MAX = Number.MAX_SAFE_INTEGER
const FRAME_MAX = 64
const PULSE_MAX = 80

const ask = record({})
const answer = record({
  /** The time at which the request arrived, in microseconds by the answering peer's monotonic clock. */
  atUs: integer(0, COUNT_MAX),
  /**
   * The bytes of bulk data read from the asking peer since the two peers connected. Releases without the `pulse`
   * message pace bulk data by this count.
   */
  readBytes: integer(0, COUNT_MAX),
})

const pulseShape = record({
  /** The time at which the pulse (a report for rate control) was sent, in microseconds by its sender's monotonic clock. */
  atUs: integer(0, COUNT_MAX),
  /** The bytes of bulk data that the pulse's sender has read from its receiver since the two peers connected. */
  readBytes: integer(0, COUNT_MAX),
  /** The queueing delay of messages from the receiver to the sender, in microseconds; absent while it is unknown. */
  queueUs: optional(integer(0, COUNT_MAX)),
  /**
   * The bytes per second that the receiver of this rate control report may send to its sender, whose access link other
   * peers use as well. If it is absent, there is no limit.
   */
  share: optional(integer(1, COUNT_MAX)),
})

export const delayAsk = codec('delay-ask', ask, FRAME_MAX)
export const delayAnswer = codec('delay-answer', answer, FRAME_MAX)
export const pulse = codec('pulse', pulseShape, PULSE_MAX)
