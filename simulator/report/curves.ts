/** Prepares time series for plots: it groups and ranks them, and reduces their number of points. */
import type { StudyResult } from '../study/result.ts'
import { largest } from './figures.ts'

/** Series that are drawn in one plot and stand in one table. */
export type Group = {
  readonly key: string
  readonly title: string
  readonly unit: string
  /** The group's series, those with the highest peaks first. */
  readonly curves: readonly Curve[]
  readonly lengthS: number
  readonly peak: number
}

export type Curve = {
  readonly name: string
  readonly stepS: number
  readonly values: readonly (number | null)[]
  readonly mean: number | null
  readonly peak: number | null
  readonly peakAtS: number | null
}

export function groupsOf(series: StudyResult['series']): Group[] {
  const groups = Map.groupBy(series, ({ group, unit }) => JSON.stringify([group, unit]))
  return [...groups.values()].map((members) => {
    const curves = members.map(curveOf).toSorted((a, b) => (b.peak ?? -1) - (a.peak ?? -1))
    return {
      key: members[0]?.group ?? '',
      title: titleOf(members[0]?.group ?? ''),
      unit: members[0]?.unit ?? '',
      curves,
      lengthS: largest(curves.map(({ stepS, values }) => stepS * values.length)),
      peak: largest(curves.map(({ peak }) => peak)),
    }
  })
}

const TITLES: Readonly<Record<string, string>> = {
  up: 'What each site sends',
  down: 'What each site receives',
}

const titleOf = (group: string): string =>
  (Object.hasOwn(TITLES, group) ? TITLES[group] : undefined) ?? upper(group)

export const upper = (text: string): string => text.slice(0, 1).toUpperCase() + text.slice(1)

function curveOf({ name, stepS, values }: StudyResult['series'][number]): Curve {
  let peakAt = -1
  let sum = 0
  let known = 0
  for (const [at, value] of values.entries()) {
    if (value === null) continue
    known++
    sum += value
    if (peakAt < 0 || value > (values[peakAt] ?? 0)) peakAt = at
  }
  return {
    name,
    stepS,
    values,
    mean: known === 0 ? null : sum / known,
    peak: values[peakAt] ?? null,
    peakAtS: peakAt < 0 ? null : peakAt * stepS,
  }
}

/**
 * Downsamples a series to at most `pointsMax` points. It keeps the maximum of neighbouring values, because a mean would
 * hide the peaks that fill a link.
 */
export function thinned({ stepS, values }: Curve, pointsMax: number): Pick<Curve, 'stepS' | 'values'> {
  const joined = Math.ceil(values.length / pointsMax)
  if (joined <= 1) return { stepS, values }
  const fewer = Array.from({ length: Math.ceil(values.length / joined) }, (_, at) => {
    const part = values.slice(at * joined, (at + 1) * joined).filter((value) => value !== null)
    return part.length === 0 ? null : Math.max(...part)
  })
  return { stepS: stepS * joined, values: fewer }
}
