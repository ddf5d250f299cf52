/**
 * Limits the rate of all bulk data on this peer's access link, so that neither direction builds a long queue
 * (delay-based-rate.ts). There is one rate for sending and one for receiving. Each sender is told its share of the
 * receiving rate.
 */
import type { PeerId } from '../ids.ts'
import {
  currentRate,
  type DelayBasedRate,
  EMPTY_EVERY_MS,
  fairShares,
  MEASURED_MS,
  newDelayBasedRate,
  updateRate,
} from './delay-based-rate.ts'
import { addSample, newQueueDelay, type QueueDelay, queueMs } from './queue-delay.ts'

export type AccessLink = {
  readonly peers: Map<PeerId, PeerTraffic>
  readonly sending: DelayBasedRate
  readonly receiving: DelayBasedRate
  /**
   * The queueing delay that the messages of all senders have in common. It arises in this peer's access link, not in
   * the senders' links.
   */
  commonQueueMs: number
}

export type PeerTraffic = {
  /** The queueing delay of messages from the other peer. */
  readonly delay: QueueDelay
  minRttMs: number
  /** The bytes that the other peer has read from this peer, timed by the other peer's clock. */
  readonly delivered: ByteCount
  /** The queueing delay of this peer's messages, as the other peer reported it at `reportedMs`. */
  reportedQueueMs: number | undefined
  reportedMs: number
  /** The rate at which the other peer lets this peer send, in bytes per ms. */
  sendRate: number
  /** The bytes that this peer has read from the other peer. */
  readonly received: ByteCount
  /** The rate at which this peer lets the other peer send, in bytes per ms. */
  receiveRate: number
}

/** Samples of a running total of bytes, oldest first. */
type ByteCount = { readonly atMs: number; readonly bytes: number }[]

/** The time for which a reported queueing delay is used. An older report says nothing about the current queue. */
const REPORT_VALID_MS = 300
/** After a pause of this length, earlier byte counts are discarded, because they say nothing about the current speed. */
const PAUSE_MS = 1_000

export const newAccessLink = (): AccessLink => ({
  peers: new Map(),
  sending: newDelayBasedRate(),
  receiving: newDelayBasedRate(),
  commonQueueMs: 0,
})

export function trafficOf({ peers }: AccessLink, peer: PeerId): PeerTraffic {
  let traffic = peers.get(peer)
  if (traffic === undefined) {
    traffic = {
      delay: newQueueDelay(EMPTY_EVERY_MS),
      minRttMs: Infinity,
      delivered: [],
      reportedQueueMs: undefined,
      reportedMs: -Infinity,
      sendRate: Infinity,
      received: [],
      receiveRate: Infinity,
    }
    peers.set(peer, traffic)
  }
  return traffic
}

/** A report that two peers send each other many times a second while they exchange bulk (messages.ts). */
export type Pulse = {
  /** The time at which the pulse (a report for rate control) was sent, by its sender's monotonic clock. */
  readonly atMs: number
  /** The bytes of bulk data that the sender of this rate control report has read from the report's receiver. */
  readonly readBytes: number
  /**
   * The queueing delay of messages from the receiver of this pulse (a report for rate control) to its sender, less the
   * delay that messages from all peers have in common.
   */
  readonly queueMs: number | undefined
  /**
   * The rate at which the receiver of this pulse (a report for rate control) may send to the pulse's sender, in bytes
   * per ms.
   */
  readonly share: number
}

export function pulseFor(link: AccessLink, peer: PeerId, readBytes: number, nowMs: number): Pulse {
  const { delay, receiveRate } = trafficOf(link, peer)
  const queue = queueMs(delay, nowMs)
  const ownMs = queue === undefined ? undefined : Math.max(0, queue - link.commonQueueMs)
  return { atMs: nowMs, readBytes, queueMs: ownMs, share: receiveRate }
}

export function receivePulse(link: AccessLink, from: PeerId, pulse: Pulse, nowMs: number): void {
  const traffic = trafficOf(link, from)
  addSample(traffic.delay, nowMs - pulse.atMs, nowMs)
  count(traffic.delivered, pulse.atMs, pulse.readBytes)
  traffic.reportedQueueMs = pulse.queueMs
  traffic.reportedMs = nowMs
  traffic.sendRate = pulse.share
}

/**
 * Updates the sending rate, the receiving rate and each sender's share. Call it every UPDATE_MS while bulk data flows
 * to `receivers` or from `senders`.
 */
export function updateLink(
  link: AccessLink,
  receivers: readonly PeerId[],
  senders: readonly { readonly peer: PeerId; readonly readBytes: number }[],
  { nowMs, rttMs }: { readonly nowMs: number; readonly rttMs: number },
): void {
  const to = receivers.map((peer) => trafficOf(link, peer))
  if (to.length > 0) {
    // The shortest queue is in the part of the path that all receivers share: this peer's access link.
    const queuesMs = to.map((each) =>
      nowMs - each.reportedMs <= REPORT_VALID_MS ? each.reportedQueueMs : undefined,
    )
    const throughput = speedOfAll(to.map(({ delivered }) => speedOf(delivered)))
    if (throughput !== undefined)
      updateRate(link.sending, { nowMs, queueMs: least(queuesMs), throughput, rttMs })
  }
  if (senders.length === 0) return
  const from = senders.map(({ peer }) => trafficOf(link, peer))
  for (const [n, { received }] of from.entries()) count(received, nowMs, senders[n]?.readBytes ?? 0)
  const speeds = from.map(({ received }) => speedOf(received) ?? 0)
  const commonMs = least(from.map(({ delay }) => queueMs(delay, nowMs)))
  if (commonMs < Infinity) link.commonQueueMs = from.length > 1 ? commonMs : 0
  updateRate(link.receiving, { nowMs, queueMs: commonMs, throughput: sum(speeds), rttMs })
  const rate = currentRate(link.receiving, nowMs)
  // A peer that sends nothing yet may begin with an equal share of this peer's receiving rate.
  for (const traffic of link.peers.values()) traffic.receiveRate = rate / (from.length + 1)
  for (const [n, share] of fairShares(rate, speeds).entries()) (from[n] as PeerTraffic).receiveRate = share
}

/** Returns the shortest known queueing delay, or Infinity when no delay is known. */
const least = (queuesMs: readonly (number | undefined)[]): number =>
  queuesMs.reduce<number>((shortest, each = Infinity) => Math.min(shortest, each), Infinity)

function count(total: ByteCount, atMs: number, bytes: number): void {
  if (atMs - (total.at(-1)?.atMs ?? atMs) > PAUSE_MS) total.length = 0
  total.push({ atMs, bytes })
  while (total.length > 2 && atMs - (total[1]?.atMs ?? 0) >= MEASURED_MS) total.shift()
}

/** Returns the total speed of all peers. A peer whose speed is not known yet counts as the mean of the known speeds. */
function speedOfAll(speeds: readonly (number | undefined)[]): number | undefined {
  const known = speeds.filter((speed) => speed !== undefined)
  return known.length === 0 ? undefined : (sum(known) * speeds.length) / known.length
}

/** Returns the speed in bytes per ms, or undefined with fewer than two samples. */
function speedOf(total: ByteCount): number | undefined {
  const first = total[0]
  const last = total.at(-1)
  if (first === undefined || last === undefined || first === last) return undefined
  return (last.bytes - first.bytes) / Math.max(1, last.atMs - first.atMs)
}

const sum = (numbers: readonly number[]): number => numbers.reduce((total, each) => total + each, 0)
