/** How many lanes a channel uses on different links. */
import test from 'ava'
import { newLaneCount, updateLaneCount } from '../../../protocols/bulk/lane-count.ts'
import { BULK_LANES_MAX } from '../../../protocols/limits.ts'

const RTT_MS = 100

type Link = {
  /** Bytes a ms that so many lanes carry. */
  readonly speed: (lanes: number) => number
  readonly isCapped?: boolean
  readonly queueMs?: (lanes: number, measurement: number) => number
}

/** The number of lanes after each measurement. */
function run({ speed, isCapped = false, queueMs }: Link, measurements: number): number[] {
  const state = newLaneCount()
  return Array.from({ length: measurements }, (_, n) => {
    const rttMs = RTT_MS + (queueMs?.(state.lanes, n) ?? 0)
    // TCP's slow start is over after two measurements.
    updateLaneCount(state, {
      speed: speed(state.lanes) * Math.min(1, 8 ** (n - 2)),
      tookMs: 3 * RTT_MS,
      isCapped,
      rttMs,
      minRttMs: RTT_MS,
    })
    return state.lanes
  })
}

const lossy = (lanes: number): number => Math.min(6_250, lanes * 160)

test('a link that loses packets at random soon gets all lanes', (t) => {
  t.is(run({ speed: lossy }, 8).at(-1), BULK_LANES_MAX)
})

const single: [what: string, link: Link][] = [
  ['one lane fills', { speed: () => 6_000 }],
  ['is capped', { speed: lossy, isCapped: true }],
  ['is full', { speed: lossy, queueMs: () => 80 }],
]
for (const [what, link] of single)
  test(`a link that ${what} keeps one lane`, (t) => {
    t.deepEqual(new Set(run(link, 40)), new Set([1]))
  })

test("BBR's pause opens no lanes, but loss that begins later does", (t) => {
  const state = newLaneCount()
  const lanesAt = (speed: number): number => {
    updateLaneCount(state, { speed, tookMs: 120, isCapped: speed > 2_000, rttMs: 44, minRttMs: 40 })
    return state.lanes
  }
  const withPause = [2_300, 2_300, 1_200, 130, 130, 2_300]
  t.deepEqual(new Set([...withPause, ...withPause].map(lanesAt)), new Set([1]))
  t.deepEqual([400, 600, 400, 400, 400].map(lanesAt), [1, 1, 1, 1, 16])
})

test('lanes that bring nothing are tried less and less often', (t) => {
  const lanes = run({ speed: () => 500 }, 2_000)
  const tries = lanes.filter((each, n) => each > 1 && lanes[n - 1] === 1).length
  t.true(tries >= 5 && tries <= 12, `${tries}`)
  t.is(lanes.filter((each) => each > 1).length, 2 * tries)
})

test('a lasting queue reduces the lanes to one', (t) => {
  t.is(run({ speed: lossy, queueMs: (_, n) => (n < 10 ? 0 : 50) }, 45).at(-1), 1)
})

test('a single late answer does not count as a queue', (t) => {
  t.is(run({ speed: lossy, queueMs: (_, n) => (n % 3 === 0 ? 300 : 0) }, 20).at(-1), BULK_LANES_MAX)
})

test('the number of lanes settles near the one that fills the link', (t) => {
  const lanes = run({ speed: lossy, queueMs: (each) => (each > 20 ? 50 : 0) }, 60).slice(20)
  t.true(Math.min(...lanes) >= 10 && Math.max(...lanes) <= 32, lanes.join(' '))
})
