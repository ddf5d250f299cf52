/** The form of a column, a function for each type of value, and columns that several kinds of answers have. */
import { humanAge, humanBytes, humanShare, humanTime } from '../output/human.ts'

export type Cell = string | number | boolean | null
export type Column<T = never> = {
  /** Its name for --columns and --sort-by. */
  readonly key: string
  /** Shown only with `-o wide` or --columns. */
  readonly wide?: boolean
  /** A wide column that a table also has when one of its rows has a value there. */
  readonly isSparse?: true
  /** Of such a column: what counts as no value; null when absent. */
  readonly usual?: Cell
  /** Left out when the terminal is too narrow; the lowest number first. */
  readonly narrow?: number
  /** An earlier name, which --columns and --sort-by still accept. */
  readonly formerly?: string
  readonly right?: boolean
  /** For csv, sorting and filters: sizes in bytes, times as ISO 8601. */
  readonly value: (item: T) => Cell
  readonly text?: (item: T, nowMs: number) => string
}
export type View<T = never> = {
  readonly columns: readonly Column<T>[]
  /** Printed by `-o name`; other commands accept it. */
  readonly name: (item: T) => string
  /** Printed as YAML below the columns of a single item. */
  readonly more?: (item: T) => object
  /** Tables below the columns of a single item, by their titles. Empty ones are left out. */
  readonly sections?: (item: T) => Readonly<Record<string, readonly (readonly string[])[]>>
}

/** By the `kind` of an envelope. */
export type Views = Readonly<Record<string, View>>

export const MIB = 1024 ** 2

/** The name of a field stands for a column that shows it as it is. */
type Field<T> = { [K in keyof T & string]: T[K] extends Cell ? K : never }[keyof T & string]

export const view = <T>(
  name: NoInfer<Field<T>> | View<T>['name'],
  columns: readonly (NoInfer<Field<T>> | Column<T>)[],
  more?: View<T>['more'],
): View<T> => ({
  name: typeof name === 'function' ? name : (item) => String(item[name]),
  columns: columns.map((key) =>
    typeof key === 'object' ? key : { key, value: (item) => item[key] as Cell },
  ),
  ...(more && { more }),
})

type Layout = Pick<Column, 'wide' | 'narrow' | 'right'>
export const WIDE = { wide: true }

/** Makes columns for one type of value. An unknown value is shown as a dash. */
export const shownAs =
  <V extends Cell>(text: (value: V, nowMs: number) => string, usual?: Layout) =>
  <T>(
    key: string,
    value: (item: T) => V | null,
    layout?: Layout,
  ): Column<T> & Pick<Required<Column<T>>, 'text'> => ({
    key,
    value,
    text: (item, nowMs) => {
      const known = value(item)
      return known === null ? '-' : text(known, nowMs)
    },
    ...usual,
    ...layout,
  })

export const count = shownAs<number>(String, { right: true })
export const bytes = shownAs(humanBytes, { right: true })
export const rate = shownAs((value: number) => `${humanBytes(value)}/s`, { right: true })
export const share = shownAs(humanShare, { right: true })
export const time = shownAs(humanTime)
export const yesNo = shownAs((value: boolean) => (value ? 'yes' : 'no'))
export const shortId = shownAs((id: string) => id.slice(0, 12))

export const mark = (text: string, { stale }: { stale: boolean }): string =>
  stale ? `${text} (stale)` : text
/** The age of information that came from other peers. */
export const seen = {
  key: 'seen',
  formerly: 'age',
  value: ({ ageMs }: { ageMs: number }) => ageMs,
  /** Stale with age 0: no value was received yet. */
  text: ({ ageMs, stale }: { ageMs: number; stale?: boolean }) =>
    stale === true && ageMs === 0 ? 'never' : ageMs > 0 ? humanAge(ageMs) : 'now',
}
export const project = {
  key: 'project',
  wide: true,
  isSparse: true,
  usual: 'default',
  value: (v: { project?: string | undefined }) => v.project ?? 'default',
} as const
/** For what was not reported: JSON has 0 there. */
export const ifReported = (text: string, { reported }: { reported?: boolean }, otherwise = '-'): string =>
  reported === false ? otherwise : text
export const rtt = shownAs((ms: number) => `${ms.toFixed(1)} ms`, { right: true })(
  'rtt',
  (v: { rttMs: number | null }) => v.rttMs,
)
export const list = (texts: readonly string[]): string => texts.join(',')

export const fullName = ({ name, site }: { name: string; site: string }): string => `${site}/${name}`
