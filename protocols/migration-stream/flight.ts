/**
 * Computes how much of a migration stream may be in flight: the throughput times the shortest acknowledgement time,
 * plus a queue. The pages that are left when the guest pauses wait behind all of it, so the queue is short when the
 * pause is near. Until then the queue is long, because the link must not run empty while either host works on pages
 * that need nearly no bytes. The underlying channel may accept a MiB at once, and knows nothing of this limit.
 *
 * The throughput is measured as for bulk sockets (protocols/bulk/congestion-window.ts). A busy source may limit it, so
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
  /**
   * The shortest time from sending a frame to the acknowledgement that it was applied. It holds for this channel only,
   * because another channel may take another path.
   */
  quickestMs: number
  /** The smoothed acknowledgement time of the last frames. */
  tripMs: number
}

/** The acknowledgement time that is assumed until the first acknowledgement arrives. */
const FIRST_MS = 100
export const QUEUE_MS = {
  /**
   * The data that a migration stream may queue, in ms, while the guest's pause is far off. In this time a codec
   * processes 20 MiB of memory.
   */
  long: 500,
  /**
   * The length in ms of the migration stream's queue when the guest is about to be paused. With a shorter queue the
   * link runs empty while a host is busy.
   */
  short: 20,
}
/**
 * The factor by which the sender probes for more throughput. Data that the link cannot carry builds a queue until the
 * acknowledgements show it.
 */
const GAIN = { long: 2, short: 1.2 }
/**
 * The migration stream's window of bytes in flight while the guest is paused. It holds all remaining pages of most
 * guests, so that the downtime does not grow by a round trip for each part.
 */
export const PAUSED_FLIGHT_BYTES = 2 * 1024 ** 2
/** A margin on the acknowledgement time, which varies with the work of the destination. */
const SLACK = 1.1

export const newFlight = (): Flight => ({
  throughput: newCongestionWindow(),
  quickestMs: Infinity,
  tripMs: 0,
})

/** Returns the rate at which the stream may send, in bytes per ms. */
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

/** Records that a frame is sent while nothing else is in flight. */
export const startFlight = (flight: Flight, nowMs: number): void => startSending(flight.throughput, nowMs)

export function land(flight: Flight, bytes: number, sentMs: number, nowMs: number): void {
  const ms = nowMs - sentMs
  flight.quickestMs = Math.min(flight.quickestMs, ms)
  flight.tripMs += (ms - flight.tripMs) / (flight.tripMs === 0 ? 1 : 4)
  acknowledge(flight.throughput, bytes, nowMs, nowMs)
}
