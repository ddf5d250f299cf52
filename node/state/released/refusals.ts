/**
 * Converts refusals and reasons into the form in which a group stores them. From the feature level CODED_REFUSALS on,
 * they are codes with parameters. Below it, they are the sentences of the first release, byte for byte. Displayed
 * sentences may change (protocols/wording/phrases.ts), but stored sentences may not.
 */
import { CODED_REFUSALS } from '../../../protocols/features.ts'
import type { Outcome } from '../../../protocols/outcome.ts'
import { spelled, type Words } from '../../../protocols/wording/phrases.ts'

/** Returns a state machine's answer in the form that a group of this feature level stores. */
export const answeredAt = <T>(outcome: Outcome<T>, level: number): Outcome<T> =>
  outcome.ok || level >= CODED_REFUSALS ? outcome : spelled(outcome, true)

/** The maximum length of the text field `why` of a move, in commands and states. */
const WHY_LENGTH_MAX = 300

/** Encodes a reason for the field `why` of a move. `heard` in phrases.ts decodes it. */
export function reasonAt(why: Words, level: number): string {
  const text = spelled(why, true).slice(0, WHY_LENGTH_MAX)
  if (typeof why === 'string' || level < CODED_REFUSALS) return text
  const code = JSON.stringify(why)
  return code.length <= WHY_LENGTH_MAX ? code : text
}
