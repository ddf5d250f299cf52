/** The form of a column, a function for each type of value, and columns that several kinds of answers have. */
import { humanBytes } from '../../../protocols/wording/amounts.ts'
import { humanAge, humanShare, humanTime } from '../output/human.ts'
import { localTime } from '../input/times.ts'

export type Cell = string | number | boolean | null
export type Column<T = never> = {
  /** The column's name for --columns and --sort-by. */
  readonly key: string
  /** Whether the column is shown only with `-o wide` or --columns. */
  readonly wide?: boolean
  /** Shows a column of `-o wide` in the normal table too, if any row has a value in it. */
  readonly isSparse?: true
  /**
   * The value that counts as empty in a column that is shown only if some row has a value (`isSparse`). The default is
   * null.
   */
  readonly usual?: Cell
  /** The order in which columns are dropped when the terminal is too narrow, lowest number first. */
  readonly narrow?: number
  /** A clearer name that a terminal shows above the column. --columns and --sort-by accept it too. */
  readonly title?: string
  /** Set if a terminal leaves the field out, because the command's last line has it. */
  readonly isInLastLine?: true
  readonly right?: boolean
  /** Returns the raw value for CSV, sorting and filters: sizes in bytes, and times in ISO 8601. */
  readonly value: (item: T) => Cell
  /** Returns the text for a table. `isBrief` is set if a person reads it at a terminal. */
  readonly text?: (item: T, nowMs: number, isBrief?: boolean) => string
}
export type View<T = never> = {
  readonly columns: readonly Column<T>[]
  /** Returns the name that `-o name` prints, which other commands accept as an argument. */
  readonly name: (item: T) => string
  /** Returns details that are printed as YAML below the columns of a single item. */
  readonly more?: (item: T) => object
  /** Returns the tables that are printed below the columns of a single item, by title. Empty tables are left out. */
  readonly sections?: (item: T) => Readonly<Record<string, readonly (readonly string[])[]>>
}

/** The view for each `kind` of answer. */
export type Views = Readonly<Record<string, View>>

export const MIB = 1024 ** 2

/** The name of a field, as shorthand for a column that shows the field unchanged. */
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
  <V extends Cell>(text: (value: V, nowMs: number, isBrief?: boolean) => string, usual?: Layout) =>
  <T>(
    key: string,
    value: (item: T) => V | null,
    layout?: Layout,
  ): Column<T> & Pick<Required<Column<T>>, 'text'> => ({
    key,
    value,
    text: (item, nowMs, isBrief) => {
      const known = value(item)
      return known === null ? '-' : text(known, nowMs, isBrief)
    },
    ...usual,
    ...layout,
  })

export const count = shownAs<number>(String, { right: true })
export const bytes = shownAs(humanBytes, { right: true })
export const rate = shownAs((value: number) => `${humanBytes(value)}/s`, { right: true })
export const share = shownAs(humanShare, { right: true })
export const time = shownAs(humanTime)
/** A point in time, which is local at a terminal and in UTC for a pipe. */
export const moment = shownAs((iso: string, _, isBrief) => (isBrief ? localTime(iso) : iso))
export const yesNo = shownAs((value: boolean) => (value ? 'yes' : 'no'))
export const shortId = shownAs((id: string) => id.slice(0, 12))

export const mark = (text: string, { stale }: { stale: boolean }): string =>
  stale ? `${text} (stale)` : text
/** The age of information that came from other peers. */
export const seen = {
  key: 'seen',
  value: ({ ageMs }: { ageMs: number }) => ageMs,
  /** An item that is stale with age 0 has never been reported. */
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
/** Returns `text`, or `otherwise` if the value was not reported. The JSON answer has 0 for such a value. */
export const ifReported = (text: string, { reported }: { reported?: boolean }, otherwise = '-'): string =>
  reported === false ? otherwise : text
export const rtt = shownAs((ms: number) => `${ms.toFixed(1)} ms`, { right: true })(
  'rtt',
  (v: { rttMs: number | null }) => v.rttMs,
)
export const list = (texts: readonly string[]): string => texts.join(',')

export const fullName = ({ name, site }: { name: string; site: string }): string => `${site}/${name}`

/** Returns the host of a VM as `site/name`. An answer may lack the site. */
export const hostOf = ({ host, site }: { host: string; site?: string | undefined }): string =>
  site === undefined ? host : `${site}/${host}`
