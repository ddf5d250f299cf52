/** Chooses a recovery point or a backup by its date, and refuses if a wrong clock makes the choice ambiguous. The code is pure. */
import { CLOCK_SET_MS, isJump, misdated } from '../../../protocols/dates.ts'
import type { Failure } from '../../../protocols/errors.ts'
import { failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import type { Point } from '../../../protocols/points.ts'

type Dated = Pick<Point, 'atMs' | 'cause' | 'id' | 'name'>

/**
 * A recovery point with one of these causes has the date of the last write to its disks, which may lie before the dates
 * of earlier points.
 */
const DATED_BY_WRITES: ReadonlySet<string> = new Set(['kept', 'move', 'replaced'])

/** Returns the recovery points whose dates may come from a wrong clock. `points` has the oldest point first. */
export function misdatedPoints<T extends Dated>(points: readonly T[], nowMs: number): Set<T> {
  const judged = points.filter(({ atMs, cause }) => !DATED_BY_WRITES.has(cause) || atMs < CLOCK_SET_MS)
  return misdated(judged, nowMs)
}

/**
 * Returns the last recovery point that was made by the time `atMs`. Fails if its date or that of the next point is in
 * doubt, or if the next point is dated so much later that the clock must have jumped.
 */
export function pointAt<T extends Dated>(
  points: readonly T[],
  atMs: number,
  nowMs: number,
): Outcome<T | undefined> {
  const doubted = misdatedPoints(points, nowMs)
  const isUndated = (point: T): boolean => doubted.has(point) && point.atMs < CLOCK_SET_MS
  const made = points.filter((point) => point.atMs <= atMs && !isUndated(point))
  // Disks that were not written after the previous point add nothing to it, and their spec may be from a later time.
  const isRepeat = (point: T, at: number): boolean =>
    DATED_BY_WRITES.has(point.cause) && point.atMs < (made[at - 1]?.atMs ?? 0)
  const chosen = made.findLast((point, at) => !isRepeat(point, at))
  const next = points[points.findLastIndex((point) => point === made.at(-1)) + 1]
  const near = [chosen, next].filter((point) => point !== undefined)
  const hasJumped = chosen !== undefined && next !== undefined && isJump(atMs, next.atMs)
  return hasJumped || near.some((point) => doubted.has(point)) ? failed(ambiguousDates(near)) : ok(chosen)
}

/** Returns the failure that asks the operator to choose among these states of a VM. */
export function ambiguousDates(choices: readonly Dated[]): Failure {
  const dates = choices.map(({ atMs, id }) => `${id} is dated ${new Date(atMs).toISOString()}`)
  return {
    code: 'USAGE',
    why: `the dates do not tell which state of ${choices[0]?.name} to take, because a host's clock may have been wrong: ${dates.join(', and ')}`,
    next: `the same command for this VM with ${choices.map(({ id }) => `--point ${id}`).join(' or ')}, and without --at`,
  }
}
