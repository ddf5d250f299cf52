/**
 * Moves whose source was restarted before they began. This is separate from source.ts, because every command loads this
 * file.
 */
import type { Failure } from '../../protocols/errors.ts'
import type { Phase } from './source.ts'
import { spelled } from '../../protocols/wording/phrases.ts'

/**
 * The phases before the log marks the VM as moving. If the source restarts in one of these phases, the move's job is
 * the only record of the move.
 */
export const UNMARKED: ReadonlySet<string> = new Set<Phase>(['reserving', 'intending', 'marking'])
/** The reason given for a move that a restart interrupted before it began, and that cannot be started again. */
const NOT_BEGUN = { say: 'not-begun' } as const

/** The form of that reason in the mesh's log. All releases compare it, so it stays when the shown sentence is reworded. */
export const STORED_NOT_BEGUN = spelled(NOT_BEGUN, true)

/**
 * Returns the failure of a move whose source restarted before the move began.
 * @param to The destination, as an operator would name it.
 */
export const notBegun = (vm: string, to: string): Failure => ({
  code: 'MOVE_CANCELLED',
  vm,
  why: spelled(NOT_BEGUN),
  next: `godwit vm move ${vm} --to ${to} again, with the same options; the VM is where it was`,
})
