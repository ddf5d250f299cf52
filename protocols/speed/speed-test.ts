/**
 * Both ends of a test of a link's speed (messages.ts). The test is bulk traffic: it obeys the bandwidth limits, and
 * keeps the link's queue short.
 */
import type { Clock } from '../clock.ts'
import { failureOf } from '../errors.ts'
import type { PeerId } from '../ids.ts'
import { SPEED_TEST_BYTES, SPEED_TEST_MS } from '../limits.ts'
import type { Done } from '../outcome.ts'
import { all, orAfter } from '../tasks.ts'
import type { Channel, Transport } from '../transport.ts'
import { FILLER_BYTES, PROTOCOL, speedAsk } from './messages.ts'

type Ports = { readonly transport: Transport; readonly clock: Clock }
type Arrival = { readonly atMs: number; readonly bytes: number }

const FILLER = new Uint8Array(FILLER_BYTES)

/** The size of the first part of a speed test, which takes one second on a link of 1 Mbit/s. */
const FIRST_BYTES = 8 * FILLER_BYTES
/**
 * Each further part of a speed test is sized to take `aimed` ms at the speed measured so far. The test ends after a
 * part that took at least `enough` ms.
 */
const PART_MS = { aimed: 2_000, enough: 900 }
/**
 * The bounds on the factor by which each part of a link's speed test is larger than the part before. The lower bound
 * keeps a test to six parts, and the upper bound keeps a burst from inflating the next part.
 */
const GROWTH = { least: 3, most: 32 }
/**
 * The most parallel channels for one part of a link's speed test. Large parts use several, because a new TCP connection
 * of a busy host may stay at a third of the link's rate for the whole test.
 */
const CHANNELS_MAX = 4
/** The speed is measured over spans of this length. Frames that are less than BURST_MS apart were read at once. */
const SPAN_MS = 500
const BURST_MS = 3

export function serveSpeedTests(transport: Transport): void {
  transport.serve(PROTOCOL, { channel: (_, channel) => fill(transport, channel) })
}

function fill(transport: Transport, channel: Channel): void {
  // Pacing is turned off, because it mistakes the delays of a busy host for a queue and needs longer to recover than
  // the test lasts.
  channel.stopPacing?.()
  let left: number | undefined
  const send = (): void => {
    for (let hasRoom = true; hasRoom && left !== undefined && left > 0; left -= FILLER_BYTES)
      hasRoom = channel.send(FILLER)
  }
  channel.onDrain(send)
  channel.onClose(() => (left = 0))
  channel.onFrame((frame) => {
    if (left !== undefined) return
    try {
      left = speedAsk.decode(frame).bytes
    } catch (error) {
      transport.blame(channel.peer, failureOf(error).code)
      return channel.close()
    }
    send()
  })
}

/**
 * Measures the download speed from a peer. Filler is requested in growing parts, because all requested bytes occupy the
 * link even after the test has closed its channel.
 *
 * `done` gets bytes per second, or undefined if too little has arrived.
 */
export function testSpeed(
  ports: Ports,
  from: PeerId,
  done: (bytesPerSecond: number | undefined) => void,
): void {
  const test = (bytes: number, earlier?: number): void =>
    receivePart(ports, from, bytes, (arrivals) => {
      const first = arrivals[0]
      const last = arrivals.at(-1)
      const speed = speedOf(arrivals) ?? earlier
      if (first === undefined || last === undefined || last.bytes < bytes) return done(speed)
      if (bytes === SPEED_TEST_BYTES || last.atMs - first.atMs >= PART_MS.enough) return done(speed)
      const aimed = Math.max(GROWTH.least * bytes, ((speed ?? Infinity) * PART_MS.aimed) / 1_000)
      test(Math.ceil(Math.min(aimed, GROWTH.most * bytes, SPEED_TEST_BYTES)), speed)
    })
  test(FIRST_BYTES)
}

function receivePart(
  { clock, transport }: Ports,
  from: PeerId,
  askedBytes: number,
  done: (arrivals: readonly Arrival[]) => void,
): void {
  const open = (_: unknown, next: Done<Channel>): void => transport.open(from, PROTOCOL, next)
  const count = Math.min(CHANNELS_MAX, Math.floor(askedBytes / FIRST_BYTES))
  all(Array.from({ length: count }), open, (opened) => {
    const channels = opened.flatMap((each) => (each.ok ? [each.value] : []))
    const shareBytes = Math.ceil(askedBytes / channels.length)
    const arrivals: Arrival[] = []
    const receive = (channel: Channel, closed: () => void): void => {
      let leftBytes = shareBytes
      const end = (): void => {
        channel.close()
        closed()
      }
      channel.onFrame(({ length }) => {
        arrivals.push({ atMs: clock.nowMs(), bytes: (arrivals.at(-1)?.bytes ?? 0) + length })
        leftBytes -= length
        if (leftBytes <= 0) channel.close()
      })
      // The channel may already have closed while the other channels were being opened, so the timeout does not wait
      // for a close event.
      channel.onClose(orAfter(clock, SPEED_TEST_MS, end, closed))
      channel.send(speedAsk.encode({ bytes: shareBytes }))
    }
    all(channels, receive, () => done(arrivals))
  })
}

/**
 * Returns the speed measured in one part of a link's speed test, in bytes per second. The fastest time span counts,
 * because a busy host stalls now and then. The first third of the bytes is ignored, because TCP starts slowly and a
 * bandwidth limit allows a burst.
 */
export function speedOf(part: readonly Arrival[]): number | undefined {
  const arrivals = part.slice(Math.floor(part.length / 3))
  const speeds = arrivals.flatMap((first, at) => {
    // Frames that are read at once have arrived earlier, so a time span over which the speed is measured begins only
    // with the last of them.
    const isLastOfBurst = (arrivals[at + 1]?.atMs ?? 0) - first.atMs >= BURST_MS
    return isLastOfBurst
      ? speedBetween(
          first,
          arrivals.find(({ atMs }) => atMs >= first.atMs + SPAN_MS),
        )
      : []
  })
  speeds.push(...speedBetween(arrivals[0], arrivals.at(-1)))
  return speeds.length === 0 ? undefined : Math.max(...speeds)
}

function speedBetween(first: Arrival | undefined, last: Arrival | undefined): number[] {
  if (first === undefined || last === undefined || last.atMs <= first.atMs) return []
  return [((last.bytes - first.bytes) * 1_000) / (last.atMs - first.atMs)]
}
