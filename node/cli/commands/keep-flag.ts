/** `--keep`, in which `m` is easily taken for months. */
import { minutesIn, whyMisread, storedSpan } from '../../vm/protection.ts'
import { usage } from '../failures.ts'
import type { Session } from '../session.ts'

/** Refuses a rule that must mean months, and warns of one that may. */
export function checkKeep(session: Session): void {
  const keep = session.text('keep') ?? ''
  const why = whyMisread({ keep })
  if (why !== undefined) usage(`--${why}`)
  const minutes = minutesIn(keep)
  const isFrequent = /[sm]$/.test(storedSpan(session.text('every')) ?? '')
  if (minutes !== undefined && !isFrequent) session.note(`--keep ${keep}: ${minutes}`)
}
