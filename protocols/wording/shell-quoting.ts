/** Quotes words for a POSIX shell. The status page runs this file in browsers too. */

/** Puts a word in single quotes, so that a shell takes every character of it literally. */
export const shellQuoted = (word: string): string => `'${word.replaceAll("'", String.raw`'\''`)}'`

/** Joins words into a command that is safe to paste. Only the words that need quotes get them. */
export const shellLine = (...words: readonly string[]): string =>
  words.map((word) => (/^[\w./:@%+,=-]+$/.test(word) ? word : shellQuoted(word))).join(' ')
