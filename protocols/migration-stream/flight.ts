/**
 * How much of a migration stream may be on its way: the throughput times the quickest acknowledgement, and a queue. What a guest leaves for its
 * pause waits behind all of it, so the queue is short when a pause is near; until then it is long, because the link must not run empty while
 * either host works on pages that need nearly no bytes. The channel below may take a MiB at once and knows nothing of this.
 *
 * The throughput is measured as for bulk sockets (protocols/bulk/congestion-window.ts). It may be that of a busy source, so
 * more is sent as long as acknowledgements show no queue.
 */
import {
  acknowledge,
  type CongestionWindow,
  newCongestionWindow,
  startSending,
} from '../bulk/congestion-window.ts'
import { MIGRATION_STREAM_FLIGHT_BYTES_MAX, MIGRATION_STREAM_FLIGHT_BYTES_MIN } from '../limits.ts'

export type Flight = {
  readonly throughput: CongestionWindow
  /** From sending a frame to the news that it is used. Of this channel: another one may take another path. */
  quickestMs: number
  /** Of the last frames, smoothed. */
  tripMs: number
}

/** Before the first acknowledgement. */
const FIRST_MS = 100
export const QUEUE_MS = {
  /** In this time a codec gets through 20 MiB of memory. */
  long: 500,
  /** With less the link runs empty while a host is busy. */
  short: 20,
}
/** By which more is tried. What the link does not carry of it is queue, until acknowledgements show that. */
const GAIN = { long: 2, short: 1.2 }
/** While the guest is paused: all that most guests leave, so that it does not wait for a round trip after each part. */
export const PAUSED_FLIGHT_BYTES = 2 * 1024 ** 2
/** Acknowledgements vary with the work of the destination. */
const SLACK = 1.1

export const newFlight = (): Flight => ({
  throughput: newCongestionWindow(),
  quickestMs: Infinity,
  tripMs: 0,
})

/** Bytes a ms that may be sent. */
export function speedOf({ throughput: { speeds }, quickestMs, tripMs }: Flight, queueMs: number): number {
  const hasQueue = tripMs > quickestMs + QUEUE_MS.short / 2
  return Math.max(...speeds) * (hasQueue ? 1 : queueMs === QUEUE_MS.short ? GAIN.short : GAIN.long)
}

export function flightBytesMax(flight: Flight, queueMs: number): number {
  const { quickestMs } = flight
  const ms = quickestMs === Infinity ? FIRST_MS : quickestMs * SLACK + queueMs
  return Math.min(
    MIGRATION_STREAM_FLIGHT_BYTES_MAX,
    Math.max(MIGRATION_STREAM_FLIGHT_BYTES_MIN, speedOf(flight, queueMs) * ms),
  )
}

/** A frame is sent while nothing else is on its way. */
export const startFlight = (flight: Flight, nowMs: number): void => startSending(flight.throughput, nowMs)

export function land(flight: Flight, bytes: number, sentMs: number, nowMs: number): void {
  const ms = nowMs - sentMs
  flight.quickestMs = Math.min(flight.quickestMs, ms)
  flight.tripMs += (ms - flight.tripMs) / (flight.tripMs === 0 ? 1 : 4)
  acknowledge(flight.throughput, bytes, nowMs, nowMs)
}
