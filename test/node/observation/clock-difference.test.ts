/** Whose clock is wrong, as far as one peer can tell. */
import test from 'ava'
import { clockAheadMs, describeClock } from '../../../node/base/clock-difference.ts'

const NOW_MS = 1_795_266_808_000
const HOUR_MS = 3_600_000
/** What a peer whose clock is `hours` ahead of the true time said 5 s ago. */
const told = (hours: number): { wallMs: number; ageMs: number } => ({
  wallMs: NOW_MS + hours * HOUR_MS - 5_000,
  ageMs: 5_000,
})

const cases: [what: string, own: number, others: number[], said: string | undefined][] = [
  ['nobody has told', 3, [], undefined],
  ['all agree', 0, [0, 0, 0], undefined],
  ['one other is wrong', 0, [0, 0, 30], undefined],
  ['one of two others is wrong', 0, [0, -30], undefined],
  ['this one is ahead of all', 3, [0, 0, 0], '3 h ahead of most other peers'],
  ['this one is behind all, of which one is wrong, too', -0.5, [0, 0, 72], '30 min behind most other peers'],
  ['this one is in another year', -9_000, [0], '375 days behind most other peers'],
]
for (const [what, own, others, said] of cases)
  test(`the clock of this host: ${what}`, (t) => {
    t.is(describeClock(clockAheadMs(NOW_MS + own * HOUR_MS, others.map(told))), said)
  })
