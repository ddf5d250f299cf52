/**
 * Finds a join token in text that went through a mail, a chat or a terminal: wrapped into lines, quoted with `>`, between quotes
 * or inside a sentence. The checksum tells where it ends.
 */
import { failed, type Outcome } from '../outcome.ts'
import { decodeToken, PREFIX, type Token } from './token.ts'

/** Matches characters that are never part of a token. `=` ends the lines of mails in quoted-printable. */
const BETWEEN = /[\s<>|()[\]{}"'`´“”„‘’‚«»‹›*=\u00ad\u200b-\u200f\u2060\ufeff]+/u
/** Matches punctuation that ends a sentence after the token. */
const PUNCTUATION = /(?<![.,;:!?])[.,;:!?]+$/
/** The most lines into which one token may be wrapped, enough for the narrow screen of a phone. */
const PARTS_MAX = 128

/** Returns the first token in the text, or fails with TOKEN_REFUSED. The caller limits the text's length. */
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

/** Whether a token begins at part `first`, even if a line break splits the token's prefix. */
function startsHere(parts: readonly string[], first: number): boolean {
  const start = parts.slice(first, first + PREFIX.length).join('')
  return parts[first] !== '' && start.startsWith(PREFIX)
}
