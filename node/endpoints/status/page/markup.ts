/** Builds markup. Whatever is put into html`…` is text and is escaped, except what html`…` itself has made: there is no other way in. */

export class Markup {
  readonly text: string
  constructor(text: string) {
    this.text = text
  }
}

export type Hole = Markup | string | number | boolean | null | undefined | readonly Hole[]

/** Characters that are not seen, or that turn the direction of writing: with them a name looks like another one. */
const UNSEEN = /[\p{Cc}\p{Bidi_Control}\u00ad\u200b\u2028\u2029\u2060-\u2064\ufeff\ufff9-\ufffb]/gu
/** As of a terminal: `ESC[31m`. */
const ESCAPES = /\p{Cc}\[[\d;]*[a-z]/giu
const SPECIAL = /[&<>"'`]/g

export const escapeText = (value: string): string =>
  value
    .replace(/[\t\n\r]+/g, ' ')
    .replace(ESCAPES, '')
    .replace(UNSEEN, '\ufffd')
    .replace(SPECIAL, (character) => `&#${character.charCodeAt(0)};`)

export function put(hole: Hole): string {
  if (hole instanceof Markup) return hole.text
  if (Array.isArray(hole)) return (hole as readonly Hole[]).map(put).join('')
  return typeof hole === 'string' || typeof hole === 'number' ? escapeText(String(hole)) : ''
}

/** Without the indentation of the source, which would double the size of the page. */
const parts = new WeakMap<readonly string[], readonly string[]>()

export function html(written: readonly string[], ...holes: readonly Hole[]): Markup {
  const known = parts.get(written) ?? written.map((part) => part.replace(/\s+/g, ' '))
  parts.set(written, known)
  return new Markup(known.reduce((text, part, at) => text + put(holes[at - 1]) + part))
}

/** A name, kept apart from the direction of the text around it. */
export const name = (text: string): Markup => html`<bdi>${text}</bdi>`

/** Words of a command as a shell takes them: what is pasted is what is meant, whatever a VM is called. */
export const shellWords = (words: readonly string[]): string =>
  words
    .map((word) => (/^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", String.raw`'\''`)}'`))
    .join(' ')
