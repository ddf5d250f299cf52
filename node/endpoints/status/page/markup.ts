/**
 * Builds HTML safely. Every value in an html`…` template is escaped as text, unless it is itself the result of html`…`.
 * There is no other way to insert markup.
 */

export class Markup {
  readonly text: string
  constructor(text: string) {
    this.text = text
  }
}

export type Hole = Markup | string | number | boolean | null | undefined | readonly Hole[]

/** Matches invisible characters and bidirectional controls, which could make one name look like another. */
const UNSEEN = /[\p{Cc}\p{Bidi_Control}\u00ad\u200b\u2028\u2029\u2060-\u2064\ufeff\ufff9-\ufffb]/gu
/** Matches terminal escape sequences such as `ESC[31m`. */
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

/**
 * A cache of each template's strings with whitespace collapsed. The source's indentation would double the size of the
 * page.
 */
const parts = new WeakMap<readonly string[], readonly string[]>()

export function html(written: readonly string[], ...holes: readonly Hole[]): Markup {
  const known = parts.get(written) ?? written.map((part) => part.replace(/\s+/g, ' '))
  parts.set(written, known)
  return new Markup(known.reduce((text, part, at) => text + put(holes[at - 1]) + part))
}

/** Renders a name, isolated from the writing direction of the surrounding text. */
export const name = (text: string): Markup => html`<bdi>${text}</bdi>`
