import test from 'ava'
import { bucket, isFull, quantum, readyMs, setRate, take, takeWhole } from '../../../protocols/rate/bucket.ts'
import { fc, testProp } from '../../properties.ts'

testProp(
  'over any time at most the rate, the burst and the last piece are sent',
  [
    fc.integer({ min: 1, max: 10_000 }),
    fc.array(
      fc.record({ waitMs: fc.integer({ min: 0, max: 500 }), bytes: fc.integer({ min: 1, max: 100_000 }) }),
      {
        minLength: 2,
        maxLength: 200,
      },
    ),
  ],
  (t, bytesPerMs, wanted) => {
    const each = bucket(bytesPerMs, 50)
    const sent: { atMs: number; bytes: number }[] = []
    let nowMs = 0
    for (const { waitMs, bytes } of wanted) {
      nowMs += waitMs
      if (readyMs([each]) > nowMs) continue
      take([each], bytes, nowMs)
      sent.push({ atMs: nowMs, bytes })
    }
    for (let from = 0; from < sent.length; from++) {
      let sum = 0
      for (let to = from; to < sent.length; to++) {
        const { atMs, bytes } = sent[to] as (typeof sent)[number]
        const forMs = atMs - (sent[from] as (typeof sent)[number]).atMs
        t.true(sum <= bytesPerMs * (forMs + 50) * 1.000_001, `${sum} B in ${forMs} ms at ${bytesPerMs} B/ms`)
        sum += bytes
      }
    }
  },
  { numRuns: 30 },
)

test('the slowest of several buckets limits, and a debt survives a change of the rate', (t) => {
  const fast = bucket(1_000, 0)
  const slow = bucket(100, 0)
  take([fast, slow], 10_000, 0)
  t.is(readyMs([fast]), 10)
  t.is(readyMs([fast, slow]), 100)
  setRate(slow, 200, 50)
  t.is(readyMs([slow]), 75)
  setRate(slow, Infinity, 60)
  t.is(readyMs([slow]), 60)
  take([slow], 1e9, 60)
  t.is(readyMs([slow]), 60)
  t.is(quantum([slow]), Infinity)
})

test('an amount is taken whole or refused, and a burst is available at once', (t) => {
  const each = bucket(0.03, 10 / 0.03)
  t.true(takeWhole(each, 10, 1e9))
  t.false(takeWhole(each, 1, 1e9))
  t.false(isFull(each, 1e9 + 300))
  t.true(takeWhole(each, 9, 1e9 + 301))
  t.true(isFull(each, 2e9))
})
