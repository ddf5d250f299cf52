/**
 * Computes how much bulk data may be in flight on a socket: the throughput times the shortest round trip, plus a short
 * queue. Routers may buffer a second or more, TCP fills all of it, and Raft messages would wait in that queue.
 *
 * BBR limits the data in flight the same way (Cardwell, Cheng et al., "BBR: Congestion-Based Congestion Control", ACM
 * Queue 14-5, 2016). Here pieces are counted that the receiver has acknowledged (pieces.ts), so the limit holds
 * whatever TCP does.
 *
 * Acknowledgements queue behind other traffic on the return path, so each carries its send time. This peer does not
 * cause that delay, so the delay is added to the round trip. Without that, peers that send to each other slow each
 * other down. That queue may last for the whole transfer, so the return path's base delay is never forgotten.
 */
import { addSample, newQueueDelay, type QueueDelay, queueMs } from '../rate/queue-delay.ts'

export type Link = {
  /** The shortest round trip since the peer connected. */
  readonly minRttMs: number
  /** Whether sockets to other peers use the link as well. */
  readonly isShared: boolean
}

export type CongestionWindow = {
  /** The throughput of the last periods in bytes per ms, the newest last. */
  readonly speeds: number[]
  /** The bytes that were acknowledged in the current period. */
  periodBytes: number
  periodStartMs: number
  acknowledgedMs: number
  /** The queueing delay of acknowledgements on the return path. */
  readonly returnDelay: QueueDelay
  returnQueueMs: number
}

/**
 * The period over which throughput is measured, which is longer than the bursts in which a busy host reads. The first
 * periods are shorter, to follow TCP's slow start.
 */
const PERIOD_MS = 500
const FIRST_PERIOD_MS = 50
/** The number of periods whose throughput is remembered, 3 s in total. */
const PERIODS = 6
/**
 * The idle time after which a new period of the throughput measurement starts. Such a pause mostly means that there was
 * nothing to send, so it must not lower the measured throughput.
 */
const PAUSE_MS = 200
/** The throughput that is assumed before the first measurement, in bytes per ms (2 Mbit/s). */
const FIRST_SPEED = 250
/** The queueing delay that the congestion window allows. With a shorter queue, links run empty while hosts are busy. */
const QUEUE_MS = 80
/**
 * The longest queueing delay on the return path that counts. Routers rarely buffer more, so a longer delay comes from a
 * false report or a stopped clock, as in a paused guest.
 */
const RETURN_QUEUE_MS_MAX = 1_000
/** The number of round trips by which a lost packet is late. TCP holds back all later data meanwhile. */
const LOSS_TRIPS = 2

export const newCongestionWindow = (): CongestionWindow => ({
  speeds: [FIRST_SPEED],
  periodBytes: 0,
  periodStartMs: -Infinity,
  acknowledgedMs: -Infinity,
  returnDelay: newQueueDelay(Infinity),
  returnQueueMs: 0,
})

/**
 * Returns how many bytes may be in flight, which is at least 1 so that something can always be sent. A socket on a
 * dedicated link uses the peak throughput, with enough in flight to bridge the repair of a loss. A socket on a shared
 * link uses the mean throughput, because with their peaks all sockets together would fill the queue.
 */
export function windowBytes({ speeds, returnQueueMs }: CongestionWindow, link: Link): number {
  const { minRttMs, isShared } = link
  const mean = speeds.reduce((sum, each) => sum + each, 0) / speeds.length
  const returnBytes = mean * Math.min(returnQueueMs, RETURN_QUEUE_MS_MAX)
  if (isShared) return 1 + mean * (minRttMs + QUEUE_MS) + returnBytes
  return 1 + Math.max(...speeds) * (minRttMs + Math.max(QUEUE_MS, LOSS_TRIPS * minRttMs)) + returnBytes
}

/** Starts a new measurement period if the socket was idle. Call it before sending while nothing is in flight. */
export function startSending(window: CongestionWindow, nowMs: number): void {
  if (nowMs > window.acknowledgedMs + PAUSE_MS) startPeriod(window, nowMs)
}

/** Records an acknowledgement. `acknowledgedMs` is the time at which the other end sent it, by that end's clock. */
export function acknowledge(
  window: CongestionWindow,
  bytes: number,
  acknowledgedMs: number,
  nowMs: number,
): void {
  addSample(window.returnDelay, nowMs - acknowledgedMs, nowMs)
  window.returnQueueMs = queueMs(window.returnDelay, nowMs) ?? 0
  window.acknowledgedMs = nowMs
  window.periodBytes += bytes
  const passedMs = nowMs - window.periodStartMs
  if (passedMs < Math.min(PERIOD_MS, FIRST_PERIOD_MS * window.speeds.length)) return
  window.speeds.push(window.periodBytes / passedMs)
  if (window.speeds.length > PERIODS) window.speeds.shift()
  startPeriod(window, nowMs)
}

function startPeriod(window: CongestionWindow, nowMs: number): void {
  window.periodBytes = 0
  window.periodStartMs = nowMs
}
