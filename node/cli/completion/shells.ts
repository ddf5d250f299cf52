/** The shells that have a completion script. */
import { readFileSync } from 'node:fs'

export const SHELLS = ['bash', 'zsh', 'fish'] as const

export const scriptOf = (shell: (typeof SHELLS)[number]): string =>
  readFileSync(new URL(`godwit.${shell}`, import.meta.url), 'utf8')
