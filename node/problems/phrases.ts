/** Phrases that several problems need. */

export const many = (count: number, one: string, more = `${one}s`): string =>
  `${count} ${count === 1 ? one : more}`

/** With a capital and a full stop. The name of a program stays as it is (`qemu-img: …`), and so does each of `names`. */
export function capitalised(text: string, names: readonly string[]): string {
  const [word] = /^[a-z]+(?=\s|$)/.exec(text) ?? []
  const isWord = word !== undefined && !names.includes(word)
  return `${isWord ? text.charAt(0).toUpperCase() : text.charAt(0)}${text.slice(1)}${/[.!?…]$/.test(text) ? '' : '.'}`
}
