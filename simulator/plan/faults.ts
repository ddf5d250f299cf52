/** The types with which the parsers of mesh.yaml report errors with their location, and the assumptions that they made. */
import type { Cell, Row } from '../../node/base/separated-table.ts'

/** The path of a value in mesh.yaml. */
export type Path = readonly (string | number)[]

/** A CSV table that mesh.yaml refers to or contains inline. */
export type Table = {
  readonly path: Path
  readonly file: string
  readonly isInline: boolean
  readonly rows: readonly Row[]
}

/**
 * The receiver of errors and notes. The first error ends parsing with an exception, because the rest of the input may
 * be far over every limit.
 */
export type Telling = {
  fault(path: Path, why: string): void
  cellFault(table: Table, cell: Cell, why: string): void
  /** Records an assumption that was made, or input that was ignored. */
  note(text: string): void
}

/** Formats a list of names, for example as `kiel, husum and 3 more`. */
export function several(names: readonly string[], shown = 3): string {
  const rest = names.length - shown
  if (rest > 0) return `${names.slice(0, shown).join(', ')} and ${rest} more`
  return names.length < 2 ? names.join('') : `${names.slice(0, -1).join(', ')} and ${names.at(-1)}`
}

export const counted = (count: number, what: string): string => `${count} ${what}${count === 1 ? '' : 's'}`
