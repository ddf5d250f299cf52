/** Turns the bytes of a user's file into text. */
import { legacyHookDecode } from '@exodus/bytes/encoding-lite.js'

/**
 * Decodes UTF-8, or UTF-16 with a byte order mark, as Windows writes it. The mark is removed. A byte that is not valid
 * becomes `UNDECODED`, so that a caller can refuse only the values that it uses.
 */
export const decodeText = (bytes: Uint8Array): string => legacyHookDecode(bytes, 'utf-8')

export const UNDECODED = '\uFFFD'

/** The message for a value that has `UNDECODED` in it. */
export const NOT_UTF8 = 'not UTF-8 text: save the file as UTF-8'

/** Returns the position of the first character that did not decode, or undefined if the whole text did. */
export function firstUndecoded(text: string): { readonly line: number; readonly column: number } | undefined {
  const at = text.indexOf(UNDECODED)
  if (at < 0) return undefined
  const lines = text.slice(0, at + 1).split('\n')
  return { line: lines.length, column: lines.at(-1)?.length ?? 1 }
}
