/**
 * Finds a join token in text that went through a mail, a chat or a terminal: wrapped into lines, quoted with `>`, between quotes
 * or inside a sentence. The checksum tells where it ends.
 */
import { failed, type Outcome } from '../outcome.ts'
import { decodeToken, PREFIX, type Token } from './token.ts'

/** Never part of a token. `=` ends the lines of mails in quoted-printable. */
const BETWEEN = /[\s<>|()[\]{}"'`´“”„‘’‚«»‹›*=\u00ad\u200b-\u200f\u2060\ufeff]+/u
/** Ends a sentence after the token. */
const PUNCTUATION = /(?<![.,;:!?])[.,;:!?]+$/
/** Lines of one token, wrapped as narrowly as a phone does. */
const PARTS_MAX = 128

/** Fails with TOKEN_REFUSED if no token is in the text. The caller bounds its length. */
export function findToken(text: string): Outcome<Token> {
  const parts = text.split(BETWEEN)
  for (let first = 0; first < parts.length; first++) {
    if (!startsHere(parts, first)) continue
    let joined = ''
    for (const part of parts.slice(first, first + PARTS_MAX)) {
      joined += part
      const found = decodeToken(joined.replace(PUNCTUATION, ''))
      if (found.ok) return found
    }
  }
  return failed({ code: 'TOKEN_REFUSED', why: 'malformed' })
}

/** Also when a line ends inside the prefix. */
function startsHere(parts: readonly string[], first: number): boolean {
  const start = parts.slice(first, first + PREFIX.length).join('')
  return parts[first] !== '' && start.startsWith(PREFIX)
}
