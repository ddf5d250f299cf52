/** What the parts of the `split` scenario share. */
import type { Desk } from './commands.ts'

export type Stage = Desk & {
  readonly moment: (name: string) => void
  readonly isLong: boolean
  /** VMs that `vm show` did not find at the end, with its error codes. */
  readonly unshown: Map<string, string>
  /** No commands: most of a long cut is waiting. */
  isPaused: boolean
}
