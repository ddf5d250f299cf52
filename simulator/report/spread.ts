/**
 * Tests whether two simulations differ by more than the chance of their seeds. It uses the Mann-Whitney rank test,
 * which assumes no distribution of the values. A run in which the measured event did not happen ranks as worse than
 * every number.
 */
import type { Measure } from '../study/result.ts'

/** The z-score above which chance alone would give a difference in less than 1 of 100 comparisons. */
const SURE = 2.576

export function isClear(a: Measure, b: Measure): boolean {
  const worst = a.better === 'more' ? -Infinity : Infinity
  const all = [
    ...a.values.map((value) => ({ value: value ?? worst, isA: true })),
    ...b.values.map((value) => ({ value: value ?? worst, isA: false })),
  ].toSorted((one, other) => (one.value < other.value ? -1 : one.value > other.value ? 1 : 0))
  const countA = a.values.length
  const countB = b.values.length
  const count = all.length
  let ranks = 0
  let ties = 0
  for (let from = 0; from < count;) {
    let to = from
    while (to < count && all[to]?.value === all[from]?.value) to++
    const same = to - from
    // Equal values share the mean of their ranks.
    ranks += all.slice(from, to).filter(({ isA }) => isA).length * ((from + 1 + to) / 2)
    ties += same ** 3 - same
    from = to
  }
  const expected = (countA * (count + 1)) / 2
  const variance = ((countA * countB) / 12) * (count + 1 - ties / Math.max(1, count * (count - 1)))
  return variance > 0 && (Math.abs(ranks - expected) - 0.5) / Math.sqrt(variance) > SURE
}
