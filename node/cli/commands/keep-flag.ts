/** Checks `--keep`, in which `m` means minutes but is easily mistaken for months. */
import { minutesIn, whyMisread, storedSpan } from '../../vm/protection/protection.ts'
import { usage } from '../failures.ts'
import type { Session } from '../session.ts'

/** Refuses a retention rule in which `m` was certainly meant as months, and warns if it may have been. */
export function checkKeep(session: Session): void {
  refuseMisreadKeep(session)
  const keep = session.text('keep') ?? ''
  const minutes = minutesIn(keep)
  const isFrequent = /[sm]$/.test(storedSpan(session.text('every')) ?? '')
  if (minutes !== undefined && !isFrequent) session.note(`--keep ${keep}: ${minutes}`)
}

export function refuseMisreadKeep(session: Session): void {
  const why = whyMisread({ keep: session.text('keep') })
  if (why !== undefined) usage(`--${why}`)
}
