/** What the parts of the reader tell: mistakes with their place, and what they filled in. */
import type { Cell, Row } from '../../node/base/typed-table.ts'

/** Of a value in mesh.yaml. */
export type Path = readonly (string | number)[]

/** A table that mesh.yaml names or holds. */
export type Table = {
  readonly path: Path
  readonly file: string
  readonly isInline: boolean
  readonly rows: readonly Row[]
}

/** The first fault ends the reading, by an exception: what follows it may be far over every bound. */
export type Telling = {
  fault(path: Path, why: string): void
  cellFault(table: Table, cell: Cell, why: string): void
  /** An assumption, or something that was left out. */
  note(text: string): void
}

/** `kiel, husum and 3 more` */
export function several(names: readonly string[], shown = 3): string {
  const rest = names.length - shown
  if (rest > 0) return `${names.slice(0, shown).join(', ')} and ${rest} more`
  return names.length < 2 ? names.join('') : `${names.slice(0, -1).join(', ')} and ${names.at(-1)}`
}

export const counted = (count: number, what: string): string => `${count} ${what}${count === 1 ? '' : 's'}`
