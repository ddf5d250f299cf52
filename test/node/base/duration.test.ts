import test from 'ava'
import { durationMs, parseDuration } from '../../../node/base/duration.ts'
import { parseKeep, parseSpan, storedSpan, whyMisread } from '../../../node/vm/protection/protection.ts'

const DAY_MS = 86_400_000

/** `stored`: what a flag puts into a spec; absent if a spec cannot hold the duration. */
const DURATIONS: readonly [text: string, ms: number, stored?: string][] = [
  ['500ms', 500],
  ['250us', 0.25],
  ['250 µs', 0.25],
  ['1.5s', 1_500],
  ['120s', 120_000, '120s'],
  ['5000ms', 5_000, '5s'],
  ['1m30s', 90_000, '90s'],
  ['12m', 720_000, '12m'],
  ['12M', 720_000],
  ['10 Minutes', 600_000, '10m'],
  ['1.5h', 5_400_000, '90m'],
  ['1 h 30 min', 5_400_000, '90m'],
  ['0,5 days', DAY_MS / 2, '12h'],
  [' 7 d ', 7 * DAY_MS, ' 7 d '],
  ['4w', 28 * DAY_MS, '4w'],
  ['2 weeks', 14 * DAY_MS, '14d'],
  ['6mo', 186 * DAY_MS, '6mo'],
  ['1y', 366 * DAY_MS, '1y'],
]

test('every spelling is read, and specs hold only those that released peers read', (t) => {
  for (const [text, ms, stored] of DURATIONS) {
    t.is(durationMs(text), ms, text)
    t.is(storedSpan(text), stored ?? text, text)
    t.is(parseSpan(storedSpan(text))?.ms, stored === undefined ? undefined : ms, text)
    t.is(parseSpan(text) !== undefined, text === stored, text)
  }
})

test('a number alone has the unit that the caller names', (t) => {
  t.deepEqual(['0', '1.5', '3 600'].map(parseDuration), [0, 1_500, 3_600_000])
  t.is(durationMs('24', 1), 24)
  t.is(durationMs('24'), Number.NaN)
})

test('other texts are not durations', (t) => {
  for (const text of ['', 'h', 'off', '-1s', '1e3', '1h30', '1,234 s', '5 parsecs', '7d,4w', '24 Dec']) {
    t.is(parseDuration(text), undefined, text)
    t.is(storedSpan(text), text)
  }
  t.is(parseDuration('9'.repeat(400)), undefined)
})

test('no spelling of minutes passes for months in a keep rule', (t) => {
  t.regex(whyMisread({ keep: '7d,4w,12m' }) ?? '', /for months write 12mo/)
  for (const keep of ['7d,4w,12M', '7d,4w,12min', '7d4w12m']) t.is(parseKeep(keep), undefined, keep)
})
