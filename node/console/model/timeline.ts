/** Lays out a VM's recovery points and backups on a line of time, on which recent hours get more room than old weeks. */
import { UNIT_MS } from '../../base/duration.ts'
import type { Answer } from '../../rpc/operations.ts'

type Point = Pick<Answer<'point.list'>['points'][number], 'at' | 'holders' | 'id' | 'snapshot'>
export type Backup = Omit<Point, 'holders'> & { readonly place: string }

/** A state to which the VM can be restored, with the hosts and the backup repositories that have it. */
export type Moment = Point & { readonly places: readonly string[] }

/** Joins the points and the backups that have the same id, and returns them with the oldest first. */
export function momentsOf(points: readonly Point[], backups: readonly Backup[]): Moment[] {
  const byId = new Map<string, Moment>(points.map((point) => [point.id, { ...point, places: [] }]))
  for (const { at, id, place, snapshot } of backups) {
    const known = byId.get(id) ?? { at, id, snapshot, holders: [], places: [] }
    byId.set(id, { ...known, places: [...known.places, place] })
  }
  return [...byId.values()].sort((a, b) => Date.parse(a.at) - Date.parse(b.at))
}

const { d, h, m, w } = UNIT_MS
const MARKS = Object.entries({
  now: 0,
  '1 min': m,
  '5 min': 5 * m,
  '15 min': 15 * m,
  '1 h': h,
  '6 h': 6 * h,
  '24 h': d,
  '7 d': w,
  '4 wk': 4 * w,
  '6 mo': 183 * d,
  '2 y': 731 * d,
  '10 y': 3_653 * d,
})
/** The axis has up to this many parts of equal width, each between two marks. */
const PARTS = 4

export type Axis = {
  readonly marks: readonly { readonly label: string; readonly percent: number }[]
  /** Returns the position of an age, from 0 at the left to 100 for the present. */
  percentOf(ageMs: number): number
}

export function axisFor(oldestAgeMs: number): Axis {
  const enough = MARKS.findLastIndex(([, ms]) => ms < oldestAgeMs) + 2
  const marks = [['now', 0] as const, ...MARKS.slice(1, Math.max(3, enough)).slice(-PARTS)]
  const ages = marks.map(([, ms]) => ms)
  const percentOf = (ageMs: number): number => {
    const part = ages.findLastIndex((ms) => ms <= ageMs)
    const [from = 0, to = Infinity] = ages.slice(part)
    // A point from a host whose clock is ahead is drawn at the present.
    return part < 0 ? 100 : 100 - (100 / (marks.length - 1)) * (part + (ageMs - from) / (to - from))
  }
  return { percentOf, marks: marks.map(([label, ms]) => ({ label, percent: percentOf(ms) })) }
}
