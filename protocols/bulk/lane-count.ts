/**
 * How many lanes (sockets) a channel uses. Mostly one: it fills a link without packet loss, and more would take
 * bandwidth from others. On a link that loses packets at random, TCP limits each lane however empty the link is, so
 * more lanes bring more.
 *
 *   one ──slow, not getting faster, no queue──▶ several ──no queue──▶ more
 *    ├◀── pause ── they bring no more: a cap or a disk limits ──┤
 *    └◀──────────── fewer at each measurement with a queue ─────┴───────┘
 */
import { BULK_LANES_MAX } from '../limits.ts'

/** A lane that gets faster by this factor between measurements has not reached its limit. */
const RISING = 1.25
/**
 * A lane that carries this much in a round trip has no relevant loss: so many packets pass where less than 0.05 % are
 * lost.
 */
const NO_LOSS_BYTES = 96 * 1024
/**
 * Measurements that must show the limit before more lanes are tried: each is a few frames long, and may be off by as
 * much.
 */
const LIMITED_MIN = 2
/** For so long a lane must be slow. BBR pauses for 200 ms every 10 s, and compared with that pause any number of lanes is a gain. */
const SLOW_MS_MIN = 600
/** The first step from one lane; then the factor of each further step, which is smaller after there was a queue. */
const FIRST_LANES = 16
const GROWTH_FIRST = 3
const GROWTH = 1.25
/**
 * The factor that the first of them must bring. If they do not, they are tried again after a pause, which doubles each
 * time.
 */
const GAIN = 1.5
/** New lanes start slowly: the first measurement may come too early. */
const DOUBTS_MAX = 1
const PAUSE_MIN = 8
const PAUSE_MAX = 512
/**
 * A link is full when packets wait this long, as a part of its shortest round trip. A link that has been full since the
 * peers are connected is not recognized.
 */
const QUEUE = 0.3

export type LaneCount = {
  lanes: number
  growth: number
  /** The last measurement. */
  speed: number
  rttMs: number
  /**
   * The speed of one lane, while it is not known whether several bring more, and how many measurements did not show it.
   */
  singleSpeed: number | undefined
  doubts: number
  /** Measurements in a row at which one lane seemed to have reached its limit. */
  limited: number
  /** For how long the channel has been as slow as with packet loss. */
  slowMs: number
  /** Measurements until several are tried, and the length of the next pause. */
  pauseLeft: number
  pause: number
}

export const newLaneCount = (): LaneCount => ({
  lanes: 1,
  growth: GROWTH_FIRST,
  speed: 0,
  rttMs: Infinity,
  singleSpeed: undefined,
  doubts: 0,
  limited: 0,
  slowMs: 0,
  pauseLeft: 0,
  pause: PAUSE_MIN,
})

type Measurement = {
  /** Bytes a ms that were acknowledged, while there was more to send. */
  readonly speed: number
  readonly tookMs: number
  /** A cap or rate control allows no more: the link might carry it. */
  readonly isCapped: boolean
  /** A round trip now, beside the channel, and the shortest since the peer is connected. */
  readonly rttMs: number
  readonly minRttMs: number
}

/** Takes a measurement over a few round trips, and changes `lanes`. */
export function updateLaneCount(state: LaneCount, measured: Measurement): void {
  const { speed, tookMs, isCapped, rttMs, minRttMs } = measured
  const last = { ...state }
  Object.assign(state, { speed, rttMs, singleSpeed: undefined, doubts: 0, limited: 0 })
  const isSlow = speed * minRttMs < NO_LOSS_BYTES && !isCapped
  state.slowMs = isSlow ? last.slowMs + tookMs : 0
  if (last.singleSpeed !== undefined && speed < GAIN * last.singleSpeed) {
    if (last.doubts < DOUBTS_MAX)
      return void Object.assign(state, { singleSpeed: last.singleSpeed, doubts: last.doubts + 1 })
    state.lanes = 1
    state.pauseLeft = state.pause
    state.pause = Math.min(PAUSE_MAX, state.pause * 2)
    // Two round trips in a row, as a single answer may have been lost and sent again.
  } else if (Math.min(rttMs, last.rttMs) > (1 + QUEUE) * minRttMs) {
    state.lanes = Math.max(1, Math.floor((state.lanes * 3) / 4))
    state.growth = GROWTH
  } else if (state.lanes > 1) {
    state.pause = PAUSE_MIN
    state.lanes = Math.min(BULK_LANES_MAX, Math.ceil(state.lanes * state.growth))
  } else if (state.pauseLeft > 0) {
    state.pauseLeft--
  } else if (last.speed > 0 && speed < RISING * last.speed && isSlow) {
    state.limited = last.limited + 1
    if (state.limited < LIMITED_MIN || state.slowMs < SLOW_MS_MIN) return
    state.lanes = FIRST_LANES
    state.singleSpeed = speed
  }
}
