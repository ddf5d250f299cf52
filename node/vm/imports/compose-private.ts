/**
 * Collects the values of a stack's container that must stay out of its spec, which every peer may read. They become
 * lines of its user data. The passwords among them are sealed, and the lines only refer to them.
 */
import { ENCODED, PRIVATE_WORD } from '../containers/env-file.ts'

/** `name` begins with `SIDECAR/` for a variable of a sidecar. */
export type PrivateValue = { readonly name: string; readonly value: string; readonly isPassword: boolean }

export class PrivateValues {
  readonly all: PrivateValue[] = []
  readonly #prefix: string
  #words = 0

  constructor(sidecar: string | undefined) {
    this.#prefix = sidecar === undefined ? '' : `${sidecar}/`
  }

  add(name: string, value: string, isPassword: boolean): void {
    this.all.push({ name: this.#prefix + name, value, isPassword: isPassword && value !== '' })
  }

  /** Takes a word of a command, or the text of a file, and returns what stands for it in the spec. */
  hide(text: string, isPassword: boolean): string {
    const name = `${PRIVATE_WORD}${++this.#words}`
    this.add(name, text, isPassword)
    return `$(${name})`
  }
}

/** Returns the user data for private values, and the secrets to which it refers. */
export function userDataOf(values: readonly PrivateValue[]): { text: string; secrets: Map<string, string> } {
  const secrets = new Map<string, string>()
  const lines = values.map(({ isPassword, name, value }) => {
    const isEncoded = /[\r\n]|\$\{secret\./.test(value)
    const written = isEncoded ? Buffer.from(value).toString('base64') : value
    const secret = `value${secrets.size + 1}`
    if (isPassword) secrets.set(secret, written)
    return `${name}${isEncoded ? ENCODED : ''}=${isPassword ? `\${secret.${secret}}` : written}\n`
  })
  return { text: lines.join(''), secrets }
}
