/**
 * Finds the rate at which bulk data can flow in one direction of the access link while the link's queue stays short. It
 * works as LEDBAT (RFC 6817), with a rate instead of a window:
 *
 *   rate = capacity x (1 + (target queue - queue) / settling time)
 *
 *   grows faster and faster ──queue──▶ follows the formula ──not empty for EMPTY_EVERY_MS──▶ drains the queue
 *              ▲                                                                                    │
 *              └────────────────────────────────── empty queue ─────────────────────────────────────┘
 *
 * - The queue settles at the target whatever the capacity is.
 * - A pause does not lower the rate: only a longer queue does.
 * - A slower peer has a longer target, so peers that share a link come to the same rate.
 * - A queue that does not shrink comes from other traffic, so bulk data keeps a part of its rate.
 */

export type DelayBasedRate = {
  /** The allowed rate, in bytes per ms. */
  rate: number
  /** The estimated capacity of the link, in bytes per ms. */
  capacity: number
  /** The throughput while the access link's queue was short. */
  goodThroughput: number
  /** The factor by which the rate grows while there is no queue. */
  growth: number
  /** The last time at which the access link's queue was empty. */
  emptyMs: number
  /** The time until which the rate is reduced so that the queue drains. */
  drainUntilMs: number
  /** The throughput and rate at recent updates, oldest first. */
  readonly history: { readonly throughput: number; readonly rate: number }[]
}

export type Measurement = {
  readonly nowMs: number
  /** The queueing delay, or Infinity when it is not known. */
  readonly queueMs: number
  /** The bytes per ms that arrived over the last MEASURED_MS. */
  readonly throughput: number
  /** The round-trip time to the peers that send or receive the bulk data. */
  readonly rttMs: number
}

/** The interval between updates of the rate limit for bulk data. The link's queue grows by only a few ms in this time. */
export const UPDATE_MS = 50
/** How often the access link's queue is emptied on purpose, so that the link's base delay is known (queue-delay.ts). */
export const EMPTY_EVERY_MS = 10_000
/**
 * The window over which throughput is measured. A receiver reads in bursts, so a shorter window would give erratic
 * figures.
 */
export const MEASURED_MS = 250

/**
 * The initial rate of bulk data, 16 Mbit/s. TCP starts below that rate, and has found the limit of a slower link by the
 * time that the rate is first updated.
 */
const FIRST_RATE = 2_000
/**
 * The target queueing delay at 20 Mbit/s. It is longer than the scheduling delay of an idle host, and too short to be
 * noticed.
 */
const TARGET_MS = 4
const TARGET_AT_RATE = 2_500
/** A queue below this fraction of the target delay counts as empty. */
const EMPTY_PART = 1 / 4
/**
 * The number of rate updates whose measurements are kept, which cover one second. Their peak throughput shows what the
 * link can carry, even if the latest updates were disturbed.
 */
const HISTORY_MAX = 20
/** The number of updates over which the current throughput is averaged, because bytes are counted in bursts. */
const MEAN_OF = 5
/**
 * The time, in addition to a round trip, until a change of the rate limit for bulk data shows in the link's
 * measurements.
 */
const REACTION_MS = 100
/**
 * The time in which the link's queueing delay settles at its target, as a multiple of a round trip plus REACTION_MS.
 * With a smaller multiple, the rate of bulk data would oscillate.
 */
const SETTLING = 2
/**
 * The initial and largest growth factor of the bulk data rate. A larger factor would overshoot and build a long first
 * queue on the link.
 */
const GROWTH_MAX = 1.5
/**
 * The factor by which the growth factor of the bulk data rate itself rises in each settling time while the link's queue
 * is empty.
 */
const GROWTH_GAIN = 1.1
/**
 * The fraction of the gap between estimated capacity and throughput that is given up at each update with a long queue.
 * Such a queue means that the link is slower than estimated, or shared.
 */
const CAPACITY_DECAY = 1 / 8
/** The minimum rate as a fraction of the capacity, however long the queue is. */
const RATE_PART_MIN = 1 / 2
/** The minimum capacity as a fraction of `goodThroughput`, however long other traffic fills the queue. */
const CAPACITY_PART_MIN = 1 / 4
/**
 * The decay of `goodThroughput` at each update. Most of it is forgotten in 20 s, after which the link is assumed to
 * have become slower.
 */
const GOOD_DECAY = 1 - UPDATE_MS / 20_000
/**
 * The lowest estimate of the link's capacity, 80 kbit/s. From a lower value the rate of bulk data would hardly grow
 * again.
 */
const CAPACITY_MIN = 10
/** The fraction of the bulk data rate that is used while the access link's queue drains. */
const DRAIN_PART = 0.8

export const newDelayBasedRate = (): DelayBasedRate => ({
  rate: FIRST_RATE,
  capacity: FIRST_RATE,
  goodThroughput: 0,
  growth: GROWTH_MAX,
  emptyMs: -Infinity,
  drainUntilMs: -Infinity,
  history: [],
})

/** Returns the rate to use now, in bytes per ms. It is reduced while the queue drains. */
export const currentRate = ({ rate, drainUntilMs }: DelayBasedRate, nowMs: number): number =>
  nowMs < drainUntilMs ? rate * DRAIN_PART : rate

/** Adjusts the rate to a new measurement. Call it every UPDATE_MS while bulk data flows. */
export function updateRate(state: DelayBasedRate, { nowMs, queueMs, throughput, rttMs }: Measurement): void {
  const { history } = state
  history.push({ throughput, rate: state.rate })
  if (history.length > HISTORY_MAX) history.shift()
  if (queueMs === Infinity) return
  // The peak throughput is capped at the peak rate. Bytes that arrive faster than they were sent had been held up by
  // TCP behind a lost packet.
  const most = Math.min(greatest(history, 'throughput'), greatest(history, 'rate'))
  const targetMs = TARGET_MS * (TARGET_AT_RATE / Math.max(1, most)) ** (1 / 4)
  const settlingMs = SETTLING * (rttMs + REACTION_MS)
  const isEmpty = queueMs < targetMs * EMPTY_PART
  // If the access link's queue is empty, the timer for draining it on purpose restarts, even if another peer drained
  // it. All peers on the link thus come to drain at the same time, so the queue really becomes empty.
  if (isEmpty || state.emptyMs === -Infinity) state.emptyMs = nowMs
  if (nowMs > state.emptyMs + EMPTY_EVERY_MS) {
    state.emptyMs = nowMs
    state.drainUntilMs = nowMs + settlingMs
  }
  if (nowMs < state.drainUntilMs) return

  const latest = history.slice(-MEAN_OF)
  const mean = latest.reduce((sum, each) => sum + each.throughput, 0) / latest.length
  state.goodThroughput *= GOOD_DECAY
  if (queueMs > targetMs) {
    state.growth = 1
    const less = state.capacity - (state.capacity - mean) * CAPACITY_DECAY
    state.capacity = Math.max(less, CAPACITY_PART_MIN * state.goodThroughput, CAPACITY_MIN)
  } else {
    state.goodThroughput = Math.max(state.goodThroughput, mean)
    if (isEmpty) state.growth = Math.min(GROWTH_MAX, state.growth * GROWTH_GAIN ** (UPDATE_MS / settlingMs))
    state.capacity = Math.max(state.capacity, mean)
  }
  const rate = state.capacity * (1 + (targetMs - queueMs) / settlingMs)
  state.rate = Math.max(rate, isEmpty ? most * state.growth : state.capacity * RATE_PART_MIN)
}

const greatest = (history: DelayBasedRate['history'], field: 'throughput' | 'rate'): number =>
  history.reduce((most, each) => Math.max(most, each[field]), 0)

/** A sender that uses less than this part of its share is limited by something else. */
const SHARE_USED = 0.8
/** The factor by which a sender that does not use its whole share may speed up. */
const SHARE_GROWTH = 1.5

/**
 * Returns the rate that each sender is allowed, so that all senders together send `total`. Faster senders share the
 * bandwidth that slow senders leave unused (max-min fairness, Bertsekas and Gallager, Data Networks, 6.5.2). `speeds`
 * are the senders' current speeds.
 */
export function fairShares(total: number, speeds: readonly number[]): number[] {
  let left = total
  let sharing = speeds.length
  for (const speed of speeds.toSorted((a, b) => a - b)) {
    if (sharing === 1 || speed > (SHARE_USED * left) / sharing) break
    left -= speed
    sharing--
  }
  const equal = total / speeds.length
  return speeds.map((speed) => Math.min(left / sharing, Math.max(equal, SHARE_GROWTH * speed)))
}
