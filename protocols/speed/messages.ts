/** A test of how fast bulk data comes in from a peer: the peer that opens the channel asks, and the other one sends filler. */
import { codec } from '../codec.ts'
import { SPEED_TEST_BYTES } from '../limits.ts'
import { integer, record } from '../shape.ts'

export const PROTOCOL = '/godwit/speed/1'

const ASK_BYTES_MAX = 256
/**
 * The size of each filler frame of a speed test, whose content means nothing. A link of 1 Mbit/s carries eight such
 * frames a second.
 */
export const FILLER_BYTES = 16_000

const ask = record({
  /** The most bytes of filler to send. The asking peer closes the channel when it has measured enough. */
  bytes: integer(1, SPEED_TEST_BYTES),
})

export const speedAsk = codec('speed-ask', ask, ASK_BYTES_MAX)
