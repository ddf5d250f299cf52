/** `--bwlimit`: the highest rate of one job. */
import { parseRate } from '../../../protocols/rate/schedule.ts'
import { usage } from '../failures.ts'
import type { Session } from '../session.ts'

export const bwlimitFlag = (summary: string) => ({ flags: '--bwlimit <rate>', summary }) as const

/** Returns --bwlimit in bytes per second, or undefined without the flag. */
export function bwlimitOf(session: Session): number | undefined {
  const typed = session.text('bwlimit')
  if (typed === undefined) return undefined
  return parseRate(typed) ?? usage(`--bwlimit ${typed}: write a rate of at least 64kbit: 40Mbit, 5MB, 4.5MiB`)
}
