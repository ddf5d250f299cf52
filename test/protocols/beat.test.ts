import test from 'ava'
import { endingOnBeat, everyOnBeat } from '../../protocols/beat.ts'

test('a pause of whole beats is shortened by less than a beat, and other pauses stay', (t) => {
  for (const pauseMs of [250, 1_000, 60_000]) {
    const shortenedMs = pauseMs - endingOnBeat(pauseMs)
    t.true(shortenedMs >= 0 && shortenedMs < 250)
  }
  for (const pauseMs of [0, 5, 100, 700]) t.is(endingOnBeat(pauseMs), pauseMs)
})

test('a pause ends on a beat', (t) => {
  const nowMs = (): number => Number(process.hrtime.bigint() / 1_000_000n)
  const beforeMs = nowMs()
  const pauseMs = endingOnBeat(1_000)
  const afterMs = nowMs()
  t.true(Math.floor((afterMs + pauseMs) / 250) * 250 >= beforeMs + pauseMs)
})

test('a periodic task that cancels itself does not run again', async (t) => {
  let runs = 0
  const timer = everyOnBeat(250, () => {
    runs++
    timer.cancel()
  })
  await new Promise((resolve) => setTimeout(resolve, 800))
  t.is(runs, 1)
})
