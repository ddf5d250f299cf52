/** What imports say: their notes as comments of YAML, and their refusals. */
import type { LeftBehind } from '../../vm/imports/foreign-vm.ts'
import { envelopeOf, Refused } from '../failures.ts'

/** Keys and reasons quote a stranger's file, and must not end their comment. */
const comment = (text: string): string => `# ${text.replaceAll(/[\p{C}\u2028\u2029]/gu, ' ')}\n`

export const commentsFor = (title: string, lines: readonly string[]): string =>
  lines.length === 0 ? '' : [title, ...lines.map((line) => `  ${line}`)].map(comment).join('')

export const leftComments = (left: readonly LeftBehind[]): string =>
  commentsFor(
    'Left behind:',
    left.map(({ key, why }) => `${key}: ${why}`),
  )

/** Translators know no file, and the peer knows a temporary one by its number. */
export const NO_NAME = /^(\/proc\/\d+\/fd\/\d+)? cannot be imported: /

export function withName(error: unknown, name: string): unknown {
  const envelope = envelopeOf(error, '')
  if (!NO_NAME.test(envelope.message)) return error
  const message = envelope.message
    .replace(NO_NAME, () => `${name} cannot be imported: `)
    .replace('cut short', 'incomplete')
  return new Refused({ ...envelope, message, details: { ...envelope.details, path: name } })
}
