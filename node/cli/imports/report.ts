/** Formats the output of imports: notes as YAML comments, and errors. */
import type { LeftBehind } from '../../vm/imports/foreign-vm.ts'
import { envelopeOf, Refused } from '../failures.ts'
import { describeFailure } from '../../../protocols/errors.ts'

/**
 * Makes one YAML comment line. Control characters are replaced, because the text quotes an untrusted file and must not
 * break out of the comment.
 */
const comment = (text: string): string => `# ${text.replaceAll(/[\p{C}\u2028\u2029]/gu, ' ')}\n`

export const commentsFor = (title: string, lines: readonly string[]): string =>
  lines.length === 0 ? '' : [title, ...lines.map((line) => `  ${line}`)].map(comment).join('')

export const leftComments = (left: readonly LeftBehind[]): string =>
  commentsFor(
    'Left behind:',
    left.map(({ key, why }) => `${key}: ${why}`),
  )

/**
 * Returns the reason of an import error that lacks the real file name. The translators of foreign VM descriptions know
 * no file name, and the peer knows a temporary file only by its descriptor. A failed job has the path only in its text.
 */
export function whyOfNameless(error: unknown): string | undefined {
  const { message } = envelopeOf(error, '')
  const [path = ''] = /^\/proc\/\d+\/fd\/\d+/.exec(message) ?? []
  const start = describeFailure({ code: 'IMAGE_INVALID', path, why: '' })
  return message.startsWith(start) ? message.slice(start.length) : undefined
}

export function withName(error: unknown, name: string): unknown {
  const envelope = envelopeOf(error, '')
  const why = whyOfNameless(error)?.replace('cut short', 'incomplete')
  if (why === undefined) return error
  const message = describeFailure({ code: 'IMAGE_INVALID', path: name, why })
  return new Refused({ ...envelope, message, details: { ...envelope.details, path: name } })
}
