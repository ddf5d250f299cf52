/** Both ends of a test of a link's speed (messages.ts). It is bulk traffic: it keeps to caps, and gives way to Raft. */
import type { Clock } from '../clock.ts'
import { failureOf } from '../errors.ts'
import type { PeerId } from '../ids.ts'
import { SPEED_TEST_BYTES, SPEED_TEST_MS } from '../limits.ts'
import type { Channel, Transport } from '../transport.ts'
import { FILLER_BYTES, PROTOCOL, speedAsk } from './messages.ts'

type Ports = { readonly transport: Transport; readonly clock: Clock }
type Arrival = { readonly atMs: number; readonly bytes: number }

const FILLER = new Uint8Array(FILLER_BYTES)

/** The first part takes one second on a link of 1 Mbit/s. */
const FIRST_BYTES = 8 * FILLER_BYTES
/** Each further part asks for what the link has carried in `aimed`. One that has lasted `enough` is the last. */
const PART_MS = { aimed: 1_200, enough: 700 }
/** A part is this many times as large as the one before. So there are at most six, and a burst does not mislead the test far. */
const GROWTH = { least: 3, most: 32 }

export function serveSpeedTests(transport: Transport): void {
  transport.serve(PROTOCOL, { channel: (_, channel) => fill(transport, channel) })
}

function fill(transport: Transport, channel: Channel): void {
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
 * The filler is asked for in growing parts, because all that was asked for occupies the link, also after the test has closed its channel.
 *
 * `done` with bytes per second; undefined when the peer is of an older version, or too little has arrived.
 */
export function testSpeed(
  ports: Ports,
  from: PeerId,
  done: (bytesPerSecond: number | undefined) => void,
): void {
  const test = (bytes: number, earlier?: number): void =>
    receivePart(ports, from, bytes, (arrivals) => {
      const [first, last, speed] = [arrivals[0], arrivals.at(-1), speedOf(arrivals) ?? earlier]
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
  transport.open(from, PROTOCOL, (opened) => {
    if (!opened.ok) return done([])
    const channel = opened.value
    const arrivals: Arrival[] = []
    const timer = clock.after(SPEED_TEST_MS, () => channel.close())
    channel.onFrame((frame) => {
      const bytes = (arrivals.at(-1)?.bytes ?? 0) + frame.length
      arrivals.push({ atMs: clock.nowMs(), bytes })
      if (bytes >= askedBytes) channel.close()
    })
    channel.onClose(() => {
      timer.cancel()
      done(arrivals)
    })
    channel.send(speedAsk.encode({ bytes: askedBytes }))
  })
}

/** Of the second half of the bytes, because TCP starts slowly. */
function speedOf(arrivals: readonly Arrival[]): number | undefined {
  const [middle, last] = [arrivals[arrivals.length >> 1], arrivals.at(-1)]
  if (middle === undefined || last === undefined || last.atMs <= middle.atMs) return undefined
  return ((last.bytes - middle.bytes) * 1_000) / (last.atMs - middle.atMs)
}
