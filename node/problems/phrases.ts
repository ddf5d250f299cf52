/** Phrases that several problems need. */

/** Of a list in a sentence; others are counted. */
const NAMES_MAX = 3

export const many = (count: number, one: string, more = `${one}s`): string =>
  `${count} ${count === 1 ? one : more}`

/** `a`, `a and b`, `a, b and c`, `a, b, c and 4 more` */
export function listed(names: readonly string[]): string {
  const rest = names.length - NAMES_MAX
  const shown = rest > 1 ? [...names.slice(0, NAMES_MAX), `${rest} more`] : names
  return shown.length < 2 ? (shown[0] ?? '') : `${shown.slice(0, -1).join(', ')} and ${shown.at(-1)}`
}

/** With a capital and a full stop. The name of a program stays as it is (`qemu-img: …`), and so does each of `names`. */
export function capitalised(text: string, names: readonly string[]): string {
  const [word] = /^[a-z]+(?=\s|$)/.exec(text) ?? []
  const isWord = word !== undefined && !names.includes(word)
  return `${isWord ? text.charAt(0).toUpperCase() : text.charAt(0)}${text.slice(1)}${/[.!?…]$/.test(text) ? '' : '.'}`
}
