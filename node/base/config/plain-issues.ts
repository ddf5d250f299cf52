/** Plain words for a value that a schema refuses without a message of its own. zod would print its regular expression. */
import type { z } from 'zod'

const COUNTED: Readonly<Record<string, string>> = { string: 'characters', array: 'entries' }

export const mustBe = (origin: string, bound: string): string =>
  COUNTED[origin] === undefined ? `must be ${bound}` : `must have ${bound} ${COUNTED[origin]}`

/** The second argument of `safeParse`, wherever a person reads the message. */
export const PLAIN_ISSUES = {
  error(issue: z.core.$ZodRawIssue): string | undefined {
    if (issue.input === '') return 'must not be empty'
    if (issue.code === 'invalid_format' && issue.format === 'regex')
      return 'has a character or a form that is not allowed'
    if (issue.code === 'invalid_key') return issue.issues[0]?.message
    if (issue.code === 'too_small' && issue.inclusive)
      return mustBe(issue.origin, `at least ${issue.minimum}`)
    if (issue.code === 'too_big' && issue.inclusive) return mustBe(issue.origin, `at most ${issue.maximum}`)
    return undefined
  },
}
