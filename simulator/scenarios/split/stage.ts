/** The state that the parts of the `split` scenario share. */
import type { Desk } from './commands.ts'

export type Stage = Desk & {
  readonly moment: (name: string) => void
  readonly isLong: boolean
  /** The error code for each VM that `vm show` did not find at the end. */
  readonly unshown: Map<string, string>
  /** Whether the operators issue no commands, which is the case before an aimed cut and during most of a long cut. */
  isPaused: boolean
}
