/** Moves whose source was restarted before they began. Apart from source.ts, because every command loads this file. */
import type { Failure } from '../../protocols/errors.ts'
import type { Phase } from './source.ts'

/** The phases before the VM's mark is committed. After a restart of the source in one of them, only its job knows the move. */
export const UNMARKED: ReadonlySet<string> = new Set<Phase>(['reserving', 'intending', 'marking'])
/** Why such a move has ended, if it cannot begin again. */
export const NOT_BEGUN = 'its source was restarted before it began'

/** The failure of such a move. @param to As an operator would name it. */
export const notBegun = (vm: string, to: string): Failure => ({
  code: 'MOVE_CANCELLED',
  vm,
  why: NOT_BEGUN,
  next: `godwit vm move ${vm} --to ${to} again, with the same options; the VM is where it was`,
})
