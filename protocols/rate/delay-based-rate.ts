/**
 * The rate of all bulk in one direction of the access link at which its queue stays short. It works as LEDBAT (RFC
 * 6817), with a rate instead of a window:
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
 * - A queue that does not shrink is other traffic's: bulk keeps a part of its rate.
 */

export type DelayBasedRate = {
  /** Bytes a ms. */
  rate: number
  /** What the link can carry, in bytes a ms. */
  capacity: number
  /** The throughput while the queue was short. */
  goodThroughput: number
  /** The factor by which the rate grows while there is no queue. */
  growth: number
  /** When the queue was empty last. */
  emptyMs: number
  /** Until then less is sent, so that the queue drains. */
  drainUntilMs: number
  /** The newest last. */
  readonly history: { readonly throughput: number; readonly rate: number }[]
}

export type Measurement = {
  readonly nowMs: number
  /** Infinity when it is not known. */
  readonly queueMs: number
  /** Bytes a ms that arrived over the last MEASURED_MS. */
  readonly throughput: number
  /** To the peers that send or receive. */
  readonly rttMs: number
}

/** In this time a queue grows by a few ms only. */
export const UPDATE_MS = 50
/** How often the queue is emptied on purpose, so that its base delay is known (queue-delay.ts). */
export const EMPTY_EVERY_MS = 10_000
/** A receiver reads in bursts: over less the throughput would jump. */
export const MEASURED_MS = 250

/** 16 Mbit/s. TCP starts below that, and has found a slower link by the first update. */
const FIRST_RATE = 2_000
/** The target queue at 20 Mbit/s. It is longer than an idle host is late by, and too short to be noticed. */
const TARGET_MS = 4
const TARGET_AT_RATE = 2_500
/** A queue below this part of the target counts as empty. */
const EMPTY_PART = 1 / 4
/**
 * A second of updates: the greatest throughput in it is what the link can carry, also when the last updates were
 * disturbed.
 */
const HISTORY_MAX = 20
/** Updates over which the current throughput is averaged, as bytes are counted in bursts. */
const MEAN_OF = 5
/** The time until a change of the rate shows, beside a round trip. */
const REACTION_MS = 100
/** The settling time, in such times. With less, the rate would oscillate. */
const SETTLING = 2
/** The growth at first, and at most. With more, the first queue would be long. */
const GROWTH_MAX = 1.5
/** By which the growth itself grows in a settling time. */
const GROWTH_GAIN = 1.1
/** The part of the excess capacity that is given up at each update with a queue: the link is slower, or shared. */
const CAPACITY_DECAY = 1 / 8
/** The least rate, as a part of the capacity, however long the queue is. */
const RATE_PART_MIN = 1 / 2
/** The least capacity, as a part of the good throughput, however long others fill the queue. */
const CAPACITY_PART_MIN = 1 / 4
/** In 20 s most of the good throughput is forgotten: by then the link has become slower. */
const GOOD_DECAY = 1 - UPDATE_MS / 20_000
/** 80 kbit/s: from less the rate would hardly grow again. */
const CAPACITY_MIN = 10
/** The part of the rate that is sent while the queue drains. */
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

/** In bytes a ms. */
export const currentRate = ({ rate, drainUntilMs }: DelayBasedRate, nowMs: number): number =>
  nowMs < drainUntilMs ? rate * DRAIN_PART : rate

/** Every UPDATE_MS while bulk flows. */
export function updateRate(state: DelayBasedRate, { nowMs, queueMs, throughput, rttMs }: Measurement): void {
  const { history } = state
  history.push({ throughput, rate: state.rate })
  if (history.length > HISTORY_MAX) history.shift()
  if (queueMs === Infinity) return
  // Bytes that arrived faster than they were sent had been held up: TCP delivers nothing behind a lost packet.
  const most = Math.min(greatest(history, 'throughput'), greatest(history, 'rate'))
  const targetMs = TARGET_MS * (TARGET_AT_RATE / Math.max(1, most)) ** (1 / 4)
  const settlingMs = SETTLING * (rttMs + REACTION_MS)
  const isEmpty = queueMs < targetMs * EMPTY_PART
  // It counts as well when another peer drains the queue: so all peers come to drain at the same time, and it does
  // become empty.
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
/** The factor by which such a sender may become faster. */
const SHARE_GROWTH = 1.5

/**
 * The rate that each sender is allowed, so that all of them together send `total`: what slow senders leave is shared by
 * the others (max-min fairness, Bertsekas and Gallager, Data Networks, 6.5.2). `speeds`: at which they send now.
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
