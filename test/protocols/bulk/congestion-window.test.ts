/** Sockets that share a link fill it soon and keep its queue short, however much the routers could buffer. */
import test from 'ava'
import { PIECE_BYTES } from '../../../protocols/bulk/pieces.ts'
import {
  acknowledge,
  type CongestionWindow,
  newCongestionWindow,
  startSending,
  windowBytes,
} from '../../../protocols/bulk/congestion-window.ts'
import { random } from '../../../simulator/random.ts'

/** Until then the speed is not known yet. */
const SETTLED_MS = 3_000
const BYTES_PER_MS = 125
/** By which the clocks of the two ends differ. */
const CLOCKS_MS = 1e6

/** Pieces of a chunk. */
const CHUNK = 16

type Case = {
  readonly mbit: number
  readonly rttMs: number
  readonly sockets: number
  readonly isBothWays?: boolean
  /** The mean pause between chunks; without it there is always more to send. */
  readonly restMs?: number
  /** Other traffic keeps such a queue on the return path, once the speed is found. */
  readonly returnQueueMs?: number
  readonly seconds?: number
}
type Flow = {
  readonly window: CongestionWindow
  readonly direction: number
  flightBytes: number
  piecesLeft: number
}

/** Runs the sockets on virtual time. Returns the part of the link that they use, and its longest queue. */
function run({ mbit, rttMs, sockets, isBothWays = false, restMs, returnQueueMs = 0, seconds = 20 }: Case): {
  used: number
  queueMs: number
} {
  const directions = isBothWays ? 2 : 1
  const flows = Array.from({ length: sockets * directions }, (_, n): Flow => ({
    window: newCongestionWindow(),
    direction: n % directions,
    flightBytes: 0,
    piecesLeft: restMs === undefined ? Infinity : 0,
  }))
  const dice = random(1, 'chunks')
  const link = { minRttMs: rttMs, isShared: sockets > 1 }
  const perMs = mbit * BYTES_PER_MS
  /** When each direction of the link has sent everything that waits. */
  const freeMs = [0, 0] as [number, number]
  const events: (() => void)[][] = []
  let bytes = 0
  let queueMs = 0
  let nowMs = 0
  /** Sends bytes through one direction of the link, in order. */
  const pass = (direction: number, length: number, then: () => void): void => {
    freeMs[direction] = Math.max(freeMs[direction] as number, nowMs) + length / perMs
    const atMs = Math.ceil(freeMs[direction] + rttMs / 2)
    ;(events[atMs] ??= []).push(then)
  }
  for (; nowMs < seconds * 1_000; nowMs++) {
    for (const event of events[nowMs] ?? []) event()
    for (const flow of flows) {
      if (flow.piecesLeft === 0 && dice.chance(1 / (restMs as number))) flow.piecesLeft = CHUNK
      if (flow.flightBytes === 0) startSending(flow.window, nowMs)
      while (flow.piecesLeft > 0 && flow.flightBytes < windowBytes(flow.window, link)) {
        flow.piecesLeft--
        flow.flightBytes += PIECE_BYTES
        if (nowMs >= SETTLED_MS) bytes += PIECE_BYTES
        pass(flow.direction, PIECE_BYTES, () => {
          const acknowledgedMs = nowMs + CLOCKS_MS
          freeMs[1 - flow.direction] = Math.max(
            freeMs[1 - flow.direction] as number,
            nowMs + (nowMs >= SETTLED_MS ? returnQueueMs : 0),
          )
          pass(1 - flow.direction, 0, () => {
            flow.flightBytes -= PIECE_BYTES
            acknowledge(flow.window, PIECE_BYTES, acknowledgedMs, nowMs)
          })
        })
      }
    }
    if (nowMs >= SETTLED_MS) queueMs = Math.max(queueMs, ...freeMs.map((ms) => ms - nowMs))
  }
  return { used: bytes / perMs / directions / (seconds * 1_000 - SETTLED_MS), queueMs }
}

const cases: [link: Case, queueMsMax: number, usedMin?: number][] = [
  [{ mbit: 50, rttMs: 40, sockets: 1 }, 100],
  [{ mbit: 500, rttMs: 40, sockets: 1 }, 100],
  [{ mbit: 50, rttMs: 200, sockets: 1 }, 450],
  [{ mbit: 50, rttMs: 40, sockets: 8 }, 100],
  // One piece takes 65 ms; with eight sockets, each has two in flight.
  [{ mbit: 2, rttMs: 40, sockets: 1 }, 150],
  [{ mbit: 5, rttMs: 40, sockets: 8 }, 450],
  // For longer than the memory of rate control: forgotten, that queue would leave a quarter of the link in use.
  [{ mbit: 50, rttMs: 40, sockets: 1, returnQueueMs: 200, seconds: 60 }, 250],
  [{ mbit: 50, rttMs: 40, sockets: 8, returnQueueMs: 200, seconds: 60 }, 250],
  // Acknowledgements wait for the data of the other direction, so a part of each round trip is unused.
  [{ mbit: 50, rttMs: 40, sockets: 1, isBothWays: true }, 200, 0.8],
  [{ mbit: 50, rttMs: 40, sockets: 8, isBothWays: true }, 200, 0.8],
  [{ mbit: 5, rttMs: 40, sockets: 8, isBothWays: true }, 450, 0.8],
  // As in a swarm. With the peak throughput instead of the mean, queues would be twice as long.
  [{ mbit: 12.5, rttMs: 40, sockets: 8, isBothWays: true, restMs: 300 }, 300, 0.9],
]
for (const [link, queueMsMax, usedMin = 0.98] of cases) {
  const kind = [
    link.isBothWays && 'in both directions',
    link.restMs && 'with pauses',
    link.returnQueueMs && 'with a queue on the return path',
  ].filter((each) => typeof each === 'string')
  const what = [`${link.mbit} Mbit/s`, `${link.rttMs} ms`, `${link.sockets} sockets`, ...kind].join(', ')
  test(`the link is full with a short queue: ${what}`, (t) => {
    const result = run(link)
    t.log(result)
    t.true(result.used > usedMin)
    t.true(result.queueMs < queueMsMax)
  })
}

test('a pause between chunks does not shrink the window', (t) => {
  const window = newCongestionWindow()
  let nowMs = 0
  const send = (pieces: number): void => {
    for (const untilMs = nowMs + 3 * pieces; nowMs < untilMs; nowMs += 3)
      acknowledge(window, PIECE_BYTES, nowMs, nowMs)
  }
  send(2_000)
  const before = windowBytes(window, { minRttMs: 40, isShared: false })
  t.true(before > 30 * PIECE_BYTES)
  for (let chunk = 0; chunk < 50; chunk++) {
    nowMs += 700
    startSending(window, nowMs)
    send(16)
  }
  t.is(windowBytes(window, { minRttMs: 40, isShared: false }), before)
})
