import test from 'ava'
import {
  fairShares,
  newDelayBasedRate,
  UPDATE_MS,
  updateRate,
} from '../../../protocols/rate/delay-based-rate.ts'
import { fc, testProp } from '../../properties.ts'
import { simulate, type Star } from './star.ts'

const HOSTS = 5
const alone: Star = {
  seconds: 30,
  mbitAt: () => 50,
  rttMs: 40,
  hosts: 2,
  sends: (from, to) => (from === 0 && to === 1 ? 0 : undefined),
}
const manyToOne: Star = {
  ...alone,
  hosts: HOSTS,
  sends: (from, to) => (from > 0 && to === 0 ? 0 : undefined),
}
const oneToMany: Star = {
  ...alone,
  hosts: HOSTS,
  sends: (from, to) => (from === 0 && to > 0 ? 0 : undefined),
}
/** One seeder, and peers that pass on to each other what they get. */
const swarm: Star = {
  ...alone,
  hosts: HOSTS,
  mbitAt: () => 10,
  sends: (from, to) => (from !== to && to > 0 ? 0 : undefined),
}

const stars: [what: string, star: Star, used: number, queueMs: { p50: number; p99: number }][] = [
  ['one to another', alone, 0.98, { p50: 10, p99: 20 }],
  ['2 Mbit/s', { ...alone, mbitAt: () => 2 }, 0.98, { p50: 20, p99: 40 }],
  ['500 Mbit/s', { ...alone, mbitAt: () => 500 }, 0.98, { p50: 10, p99: 20 }],
  ['a long round trip', { ...alone, rttMs: 150 }, 0.98, { p50: 10, p99: 20 }],
  ['for five minutes', { ...alone, seconds: 300 }, 0.98, { p50: 10, p99: 20 }],
  ['many to one', manyToOne, 0.98, { p50: 10, p99: 50 }],
  ['one to many', oneToMany, 0.98, { p50: 10, p99: 50 }],
  ['a swarm', swarm, 0.98, { p50: 40, p99: 200 }],
  ['a swarm of nine', { ...swarm, hosts: 9, mbitAt: () => 12.5 }, 0.98, { p50: 30, p99: 100 }],
  ['a swarm of busy hosts', { ...swarm, stalls: { msMax: 30, share: 0.3 } }, 0.95, { p50: 50, p99: 150 }],
  [
    'a swarm with little to send',
    { ...swarm, pauses: { msMax: 300, share: 0.2 } },
    0.85,
    { p50: 60, p99: 200 },
  ],
]
for (const [what, star, used, queueMs] of stars)
  test(`links are full and their queues short: ${what}`, (t) => {
    const result = simulate(star)
    const text = JSON.stringify({ ...result, usedAt: undefined })
    t.log(text)
    t.true(result.used >= used, text)
    t.true(result.queueMs.p50 <= queueMs.p50 && result.queueMs.p99 <= queueMs.p99, text)
    // No pair of peers starves.
    const equal = result.speeds.reduce((sum, speed) => sum + speed, 0) / result.speeds.length
    t.true(Math.min(...result.speeds) > equal / 2, text)
  })

test('a sender that begins later gets the same rate', (t) => {
  const { speeds } = simulate({
    ...manyToOne,
    seconds: 60,
    sends: (from, to) => (from > 0 && to === 0 ? 8 * (from - 1) : undefined),
  })
  t.log(speeds)
  t.true(Math.min(...speeds) > 0.8 * Math.max(...speeds))
})

test('the rate follows a link that becomes slower or faster within seconds', (t) => {
  const { usedAt } = simulate({ ...alone, seconds: 40, mbitAt: (s) => (s >= 10 && s < 20 ? 25 : 50) })
  t.log(usedAt.map((each) => each.toFixed(2)).join(' '))
  t.true((usedAt[13] as number) > 0.9)
  t.true((usedAt[23] as number) > 0.9)
})

test('against a queue of other traffic, bulk keeps a part of its rate', (t) => {
  const state = newDelayBasedRate()
  let nowMs = 0
  const updateFor = (seconds: number, queueMs: number): number => {
    for (const untilMs = nowMs + seconds * 1_000; nowMs < untilMs; nowMs += UPDATE_MS)
      updateRate(state, { nowMs, queueMs, throughput: Math.min(state.rate, 6_000), rttMs: 40 })
    return state.rate
  }
  const before = updateFor(5, 0)
  const crowded = updateFor(10, 80)
  t.true(crowded < before / 2 && crowded > before / 20, `${before} to ${crowded}`)
  t.true(updateFor(3, 0) > 4 * crowded)
})

testProp(
  'whatever is measured, the rate stays positive and does not jump',
  [
    fc.array(
      fc.record({
        afterMs: fc.integer({ min: 0, max: 20_000 }),
        queueMs: fc.oneof(fc.double({ min: 0, max: 5_000, noNaN: true }), fc.constant(Infinity)),
        throughput: fc.double({ min: 0, max: 1e6, noNaN: true }),
        rttMs: fc.double({ min: 0, max: 2_000, noNaN: true }),
      }),
      { minLength: 1, maxLength: 60 },
    ),
  ],
  (t, measurements) => {
    const state = newDelayBasedRate()
    let nowMs = 0
    for (const { afterMs, ...measured } of measurements) {
      nowMs += afterMs
      const before = Math.max(state.rate, state.capacity)
      updateRate(state, { nowMs, ...measured })
      t.true(state.rate > 0 && Number.isFinite(state.rate))
      const most = Math.max(before, ...state.history.map(({ throughput }) => throughput))
      t.true(state.rate <= most * 1.6, `${before} to ${state.rate}`)
    }
  },
)

testProp(
  'what slow senders leave of their share goes to the others',
  [
    fc.double({ min: 1, max: 1e6, noNaN: true }),
    fc.array(fc.double({ min: 0, max: 1e6, noNaN: true }), { minLength: 1, maxLength: 20 }),
  ],
  (t, total, speeds) => {
    const shares = fairShares(total, speeds)
    t.is(shares.length, speeds.length)
    t.true(shares.every((share) => share > 0 && share <= total * 1.000_001))
    // The fastest sender may take all that is left.
    t.true(
      shares.reduce((sum, share) => sum + share, 0) >= total * 0.999_999 || Math.max(...speeds) * 1.5 < total,
    )
  },
)
