/** The row that declares an error: its fields, its exit status, its sentence, and what to type next. */
import type { Spelled } from '../wording/phrases.ts'

export type Row<Fields> = {
  /** Whether the same request may succeed later without anyone changing anything. */
  readonly retry: boolean
  /** The exit status of the CLI (EXIT_CODES in node/cli/command.ts). */
  readonly exit: 1 | 2 | 3 | 4 | 5 | 6 | 7 | 8
  /** Returns one line that says what failed and why. */
  say(failure: Spelled<Fields>): string
  /** Returns the command that the operator should type next. */
  next?(failure: Spelled<Fields>): string | undefined
  /** No row sets this property. It carries the type of the fields, from which errors.ts derives `Failure`. */
  readonly fields?: Fields
}

/** Declares an error. `Fields` is what a failure of this kind has beside its code. */
export const row = <Fields = object>(declared: Row<Fields>): Row<Fields> => declared
