/** Formats the output of imports: notes as YAML comments, and errors. */
import type { LeftBehind } from '../../vm/imports/foreign-vm.ts'
import { envelopeOf, Refused } from '../failures.ts'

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
 * Matches an import error that lacks the real file name. The translators of foreign VM descriptions know no file name,
 * and the peer knows a temporary file only by its descriptor.
 */
export const NO_NAME = /^(\/proc\/\d+\/fd\/\d+)? cannot be imported: /

export function withName(error: unknown, name: string): unknown {
  const envelope = envelopeOf(error, '')
  if (!NO_NAME.test(envelope.message)) return error
  const message = envelope.message
    .replace(NO_NAME, () => `${name} cannot be imported: `)
    .replace('cut short', 'incomplete')
  return new Refused({ ...envelope, message, details: { ...envelope.details, path: name } })
}
