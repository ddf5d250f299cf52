/** The figures of a report as tables for spreadsheets: a row for each run, or for each point in time. */
import { csvText } from '../../node/base/csv.ts'
import type { StudyResult } from '../study/result.ts'

/**
 * Returns the measures as CSV, with one row for each run. An empty cell means that the run ended before the measured
 * event happened.
 */
export const measuresCsv = ({ firstSeed, measures, seeds }: StudyResult): string =>
  csvText([
    ['seed', ...measures.map(({ key }) => key)],
    ...Array.from({ length: seeds }, (_, at) => [
      firstSeed + at,
      ...measures.map(({ values }) => values[at] ?? null),
    ]),
  ])

/** Returns the time series as CSV, with one column for each series, which is the layout that spreadsheets plot. */
export function seriesCsv({ series }: StudyResult): string {
  const columns = series.map(
    ({ stepS, values }) => new Map(values.map((value, at) => [secondsOf(at, stepS), value])),
  )
  const times = [...new Set(columns.flatMap((column) => [...column.keys()]))].toSorted((a, b) => a - b)
  return csvText([
    [
      'seconds',
      ...series.map(({ group, name, unit }) => `${group}: ${name}${unit === '' ? '' : ` (${unit})`}`),
    ],
    ...times.map((time) => [time, ...columns.map((column) => column.get(time) ?? null)]),
  ])
}

/** Returns the time of a sample, rounded to remove floating-point error, so that 0.1 × 3 gives 0.3. */
const secondsOf = (at: number, stepS: number): number => Number((at * stepS).toPrecision(12))
