/** The errors of moves, and of the checks that follow a move. */
import type { Cause } from '../causes.ts'
import type { Words } from '../wording/phrases.ts'
import { row } from './row.ts'

export const MOVE_ERRORS = {
  MOVE_REFUSED: row<{ vm: string; why: Words; next?: string; cause?: Cause }>({
    retry: false,
    exit: 4,
    say: (f) => `${f.vm} cannot move: ${f.why}`,
    next: (f) => f.next,
  }),
  MOVE_CANCELLED: row<{ vm: string; why: Words; next?: string }>({
    retry: true,
    exit: 1,
    say: (f) => `the move of ${f.vm} was cancelled: ${f.why}`,
    next: (f) => f.next,
  }),
  MOVE_TAKEN: row<{ vm: string; by: string }>({
    retry: false,
    exit: 4,
    say: (f) => `${f.vm} has already moved to ${f.by}`,
  }),
  /** `back` is the host from which the VM came. */
  MOVED_NOT_RUNNING: row<{ vm: string; host: string; why: string; back: string }>({
    retry: false,
    exit: 1,
    say: (f) => `${f.vm} has moved to ${f.host}, but does not run there: ${f.why}`,
    next: (f) => `godwit vm move ${f.vm} --to ${f.back}`,
  }),
  MOVED_WITHOUT_MEMORY: row<{ vm: string; host: string }>({
    retry: false,
    exit: 1,
    say: (f) =>
      `${f.vm} has moved to ${f.host}, but its memory was lost there: the guest has booted as after a power cut`,
    next: (f) => `godwit vm logs ${f.vm}`,
  }),
  /**
   * A VM failed a check after its move. `now` is its current host, and `stuck` says why it did not move back although
   * it should have.
   */
  CHECK_FAILED: row<{
    vm: string
    check: string
    why: string
    host: string
    now: string
    back: string
    stuck: string
  }>({
    retry: false,
    exit: 1,
    say: (f) =>
      `${f.vm} failed the check ${f.check} on ${f.host}: ${f.why}. ` +
      (f.now === f.back ? `It is back on ${f.back}` : `It is still on ${f.now}${f.stuck && `: ${f.stuck}`}`),
    next: (f) => (f.now === f.back ? `godwit vm logs ${f.vm}` : `godwit vm move ${f.vm} --to ${f.back}`),
  }),
  CHECK_UNFINISHED: row<{ vm: string; host: string; why: string }>({
    retry: false,
    exit: 1,
    say: (f) => `${f.vm} has moved to ${f.host}, but was not checked to the end: ${f.why}`,
    next: (f) => `godwit vm show ${f.vm}`,
  }),
}
