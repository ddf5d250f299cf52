/** The figures of a report as tables for spreadsheets: a row for each run, and one for each moment. */
import { csvText } from '../../node/base/csv.ts'
import type { StudyResult } from '../study/result.ts'

/** An empty cell: it did not happen before the end of the run. */
export const measuresCsv = ({ firstSeed, measures, seeds }: StudyResult): string =>
  csvText([
    ['seed', ...measures.map(({ key }) => key)],
    ...Array.from({ length: seeds }, (_, at) => [
      firstSeed + at,
      ...measures.map(({ values }) => values[at] ?? null),
    ]),
  ])

/** A column for each series, as spreadsheets draw them. */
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

/** 0.1 × 3 is 0.3 here. */
const secondsOf = (at: number, stepS: number): number => Number((at * stepS).toPrecision(12))
