/**
 * Port: the storage of a host's history records. They are kept outside the main store because they are many, of little
 * value, and never needed at a start. Writes survive a crash of this process, but not always a crash of the machine.
 */
import type { Done } from '../protocols/outcome.ts'

type HistoryChange =
  | { readonly key: string; readonly value: Uint8Array }
  | { readonly key: string; readonly value: undefined }

export type HistoryStore = {
  /** The keys that existed when the store was opened, in order. */
  readonly keys: readonly string[]
  /** Returns the value of each key in the order of `keys`, or `undefined` for a missing record. */
  read(keys: readonly string[], done: Done<(Uint8Array | undefined)[]>): void
  /** Writes records, and deletes those whose value is `undefined`. Changes are applied in the order of the calls. */
  write(changes: readonly HistoryChange[], done: Done<void>): void
}
