import test from 'ava'
import { fullInMs, growthOf } from '../../../../node/observation/history/disk-trend.ts'

const HOUR = 3_600_000
const GIB = 1024 ** 3
const week = (used: (hour: number) => number): Float64Array =>
  Float64Array.from({ length: 168 }, (_, hour) => used(hour) * GIB)

const cases: [what: string, used: Float64Array, freeGiB: number, days: number | undefined][] = [
  ['steady growth', week((hour) => 100 + hour), 48, 2],
  [
    'growth with pauses at night',
    week((hour) => 100 + Math.floor(hour / 24) * 24 + Math.min(12, hour % 24) * 2),
    48,
    2,
  ],
  ['one large image, imported two days ago', week((hour) => (hour < 120 ? 100 : 150)), 10, undefined],
  ['a disk that is emptied', week((hour) => 300 - hour), 10, undefined],
  ['no change', week(() => 100), 10, undefined],
  ['growth that takes longer than it was seen', week((hour) => 100 + hour / 100), 48, undefined],
  ['gaps', week((hour) => (hour % 3 === 0 ? Number.NaN : 100 + hour)), 48, 2],
  ['nothing known', new Float64Array(), 48, undefined],
  ['too few values', Float64Array.from([1, 2, 3], (value) => value * GIB), 1, undefined],
]

for (const [what, used, freeGiB, days] of cases)
  test(`the trend of a disk with ${what}`, (t) => {
    const ms = fullInMs(freeGiB * GIB, [{ used, stepMs: HOUR }])
    t.is(ms === undefined ? undefined : Math.round(ms / (24 * HOUR)), days)
  })

test('growth of the last hours counts when the week shows none', (t) => {
  const hours = Float64Array.from({ length: 72 }, (_, at) => at * GIB)
  const trends = [
    { used: week(() => 100), stepMs: HOUR },
    { used: hours, stepMs: HOUR / 12 },
  ]
  t.is(fullInMs(12 * GIB, trends), HOUR)
  t.is(growthOf({ used: hours, stepMs: HOUR / 12 })?.perMs, (12 * GIB) / HOUR)
})
