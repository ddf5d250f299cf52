/**
 * The form of a benchmark and its figures, and how they are judged and printed. Names and form are fixed, because
 * readers compare runs.
 */
export type Row = {
  /** The setting of the figure. */
  readonly case: string
  readonly metric: string
  /** Null when it could not be measured; `why` gives the reason. */
  readonly value: number | null
  readonly unit: string
  readonly must?: number
  readonly aim?: number
  readonly better: 'lower' | 'higher'
  /** Whether the value meets `must`; true without a `must`. */
  readonly holds: boolean
  readonly why?: string
}

type Run = {
  readonly rows: Row[]
  /** What a reader must know about this run: its setting, and what was reduced. */
  readonly note: string
  /** The benchmark cannot run on this machine, or only the part without special needs. `note` gives the reason. */
  readonly impossible?: true
}

export type Bench = (options: {
  readonly quick: boolean
  /** Also cases that would make a usual run too long. */
  readonly full: boolean
  /** Only cases whose names begin like this. Benchmarks with a single case ignore it. */
  readonly only?: string | undefined
  /** Folders outside the repository: public data, and a program that judges from outside. */
  readonly data?: string
  readonly judge?: string
  /** The GiB of data on a disk, for a benchmark that lets its size be chosen. */
  readonly gib?: string
  readonly print: (line: string) => void
}) => Promise<Run>

type Wanted = Omit<Row, 'holds' | 'value'> & { readonly value: number | null }

export function row(wanted: Wanted): Row {
  const { value, must, better } = wanted
  const missed = must !== undefined && (value === null || (better === 'lower' ? value > must : value < must))
  return { ...wanted, value: value === null ? null : rounded(value), holds: !missed }
}

/** None of these runs can distinguish more than four digits. */
const rounded = (value: number): number => Number(value.toPrecision(4))

export function table(rows: readonly Row[]): string {
  const lines = rows.map((each) => [
    each.case,
    each.metric,
    each.value === null ? `- (${each.why ?? 'unknown'})` : `${each.value} ${each.unit}`,
    each.must === undefined ? '' : `must ${each.must}`,
    each.aim === undefined ? '' : `aim ${each.aim}`,
    each.must === undefined ? '' : each.holds ? 'holds' : 'MISSED',
  ])
  const widths = [0, 1, 2, 3, 4, 5].map((column) =>
    Math.max(0, ...lines.map((line) => (line[column] ?? '').length)),
  )
  return lines
    .map((line) =>
      line
        .map((cell, column) => cell.padEnd(widths[column] ?? 0))
        .join('  ')
        .trimEnd(),
    )
    .join('\n')
}

/** A row whose value is better when it is lower. */
export const lower = (
  name: string,
  metric: string,
  value: number | null,
  unit: string,
  more: Pick<Row, 'aim' | 'must'> = {},
): Row => row({ case: name, metric, value, unit, better: 'lower', ...more })

export type Options = Parameters<Bench>[0]

/** Of an even number of values, the higher of the two in the middle. */
export const median = (values: readonly number[]): number =>
  values.toSorted((one, other) => one - other)[values.length >> 1] ?? Number.NaN
