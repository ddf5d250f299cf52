/**
 * Decides how many lanes (sockets) a channel uses. Usually it uses one lane, which fills a link without packet loss,
 * and more would take bandwidth from others. On a link that loses packets at random, TCP limits each lane however empty
 * the link is, so more lanes give more throughput.
 *
 *   one ──slow, not getting faster, no queue──▶ several ──no queue──▶ more
 *    ├◀── pause ── they bring no more: a cap or a disk limits ──┤
 *    └◀──────────── fewer at each measurement with a queue ─────┴───────┘
 */
import { BULK_LANES_MAX } from '../limits.ts'

/** A lane (one socket of a bulk channel) that gets faster by this factor between measurements has not reached its limit. */
const RISING = 1.25
/**
 * A lane (one socket of a bulk channel) that carries this many bytes in a round trip has no relevant loss, because TCP
 * sends that much only if less than 0.05 % of packets are lost.
 */
const NO_LOSS_BYTES = 96 * 1024
/**
 * The number of measurements that must show a channel's single socket (lane) at its limit before more parallel sockets
 * are tried. Each measurement covers only a few frames, and may be off by as much.
 */
const LIMITED_MIN = 2
/**
 * How long a channel's single socket (lane) must be slow before more parallel sockets are tried. BBR pauses for 200 ms
 * every 10 s, and compared with that pause any number of sockets is a gain.
 */
const SLOW_MS_MIN = 600
/**
 * A channel goes from one lane (socket) to FIRST_LANES. Each further step multiplies the lanes by GROWTH_FIRST, or by
 * the smaller GROWTH once a queue was seen on the link.
 */
const FIRST_LANES = 16
const GROWTH_FIRST = 3
const GROWTH = 1.25
/**
 * The speedup that a channel must gain when it first goes from one lane (socket) to several. Otherwise the channel
 * returns to one lane, and tries again after a pause that doubles each time.
 */
const GAIN = 1.5
/**
 * The number of measurements without a speedup that are tolerated after lanes (parallel sockets) were added to a
 * channel. New lanes start slowly, so the first measurement may come too early.
 */
const DOUBTS_MAX = 1
const PAUSE_MIN = 8
const PAUSE_MAX = 512
/**
 * A link counts as full when its queueing delay exceeds this fraction of its shortest round trip. A link that has been
 * full ever since the peers connected is not recognized.
 */
const QUEUE = 0.3

export type LaneCount = {
  lanes: number
  growth: number
  /** The speed and the round-trip time of the last measurement. */
  speed: number
  rttMs: number
  /**
   * The channel's speed with a single lane (socket), kept while several lanes are on trial. `doubts` counts the
   * measurements of the trial that showed no speedup.
   */
  singleSpeed: number | undefined
  doubts: number
  /** The number of consecutive measurements at which a single lane (socket) seemed to have reached its speed limit. */
  limited: number
  /** The time for which the channel has been slow enough to suggest packet loss. */
  slowMs: number
  /**
   * The number of speed measurements until the channel tries several lanes (parallel sockets) again. `pause` is the
   * length of the next such wait.
   */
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
  /** The acknowledged bytes per ms, measured while there was more to send. */
  readonly speed: number
  readonly tookMs: number
  /** Whether a bandwidth cap or rate control limited the speed, so that the link might carry more. */
  readonly isCapped: boolean
  /** The current round-trip time, measured outside the channel. `minRttMs` is the shortest since the peer connected. */
  readonly rttMs: number
  readonly minRttMs: number
}

/** Updates `lanes`, the channel's number of parallel sockets, from a measurement that covers a few round trips. */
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
    // Only two slow round trips in a row count as a queue, because a single answer may have been lost and sent again.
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
