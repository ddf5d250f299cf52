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

/** `done` with bytes per second; undefined when the peer is of an older version, or too little has arrived. */
export function testSpeed(
  { clock, transport }: Ports,
  from: PeerId,
  done: (bytesPerSecond: number | undefined) => void,
): void {
  transport.open(from, PROTOCOL, (opened) => {
    if (!opened.ok) return done(undefined)
    const channel = opened.value
    const arrivals: Arrival[] = []
    const timer = clock.after(SPEED_TEST_MS, () => channel.close())
    channel.onFrame((frame) => {
      const bytes = (arrivals.at(-1)?.bytes ?? 0) + frame.length
      arrivals.push({ atMs: clock.nowMs(), bytes })
      if (bytes >= SPEED_TEST_BYTES) channel.close()
    })
    channel.onClose(() => {
      timer.cancel()
      done(speedOf(arrivals))
    })
    channel.send(speedAsk.encode({ bytes: SPEED_TEST_BYTES }))
  })
}

/** Of the second half of the bytes, because TCP starts slowly. */
function speedOf(arrivals: readonly Arrival[]): number | undefined {
  const [middle, last] = [arrivals[arrivals.length >> 1], arrivals.at(-1)]
  if (middle === undefined || last === undefined || last.atMs <= middle.atMs) return undefined
  return ((last.bytes - middle.bytes) * 1_000) / (last.atMs - middle.atMs)
}
