/**
 * Prepares text for display. It removes control characters from text that comes from guests, other peers and file names, because a
 * terminal would obey them.
 */
import { stripVTControlCharacters } from 'node:util'

/** C0 except tab and line feed, DEL, C1, bidirectional formatting characters, and U+2028 and U+2029. */
const CONTROLS = /[^\P{Cc}\t\n]|[\p{Bidi_Control}\u2028\u2029]/gu

export const hasControls = (text: string): boolean => text.search(CONTROLS) >= 0

/** Removes escape sequences and control characters. */
export const clean = (text: string): string => stripVTControlCharacters(text).replaceAll(CONTROLS, '')

/** Escapes control characters in JSON or in a double-quoted YAML scalar. Its value stays the same. */
export const escapeControls = (quoted: string): string =>
  quoted.replaceAll(CONTROLS, (each) => `\\u${each.charCodeAt(0).toString(16).padStart(4, '0')}`)

/**
 * Serialises a value as JSON with all control characters escaped. JSON.stringify alone escapes only characters below
 * U+0020.
 */
export const jsonText = (value: unknown, indent?: number): string =>
  escapeControls(JSON.stringify(value, null, indent))

/** Prepares an item of an answer for display: a peer whose name exists at several sites is shown with its site. */
export const shownWithSites = <T extends object>(item: T): T => ({
  ...item,
  ...(item as { withSite?: object }).withSite,
})

/** The number of names that a long list in a sentence spells out. The remaining names are only counted. */
const NAMES_MAX = 3

/**
 * Joins names for a sentence: `a`, `a and b`, `a, b and c`, or `a, b, c and 4 more`.
 * @param count How many there are in all, if `names` has only the first ones.
 */
export function listed(names: readonly string[], count = names.length): string {
  const rest = count - NAMES_MAX
  const shown = rest > 1 ? [...names.slice(0, NAMES_MAX), `${rest} more`] : names
  return shown.length < 2 ? (shown[0] ?? '') : `${shown.slice(0, -1).join(', ')} and ${shown.at(-1)}`
}

/** A run of more characters without a space is an id or a path, and not a word. */
const WORD_LENGTH_MAX = 32

/** Truncates a text to `lengthMax` with an ellipsis, between words. An id or a path keeps its start, which identifies it. */
export function shortened(text: string, lengthMax: number): string {
  if (text.length <= lengthMax) return text
  const end = text.lastIndexOf(' ', lengthMax - 1)
  const [cut = ''] = text.slice(end + 1).split(' ', 1)
  const isWord = cut.length <= WORD_LENGTH_MAX && !cut.startsWith('/')
  return `${text.slice(0, end > 0 && isWord ? end : lengthMax - 1).toWellFormed()}…`
}

/** Lowercases the first letter, so that a library's message can be part of a sentence. */
export const lowerFirst = (text: string): string => text.charAt(0).toLowerCase() + text.slice(1)
