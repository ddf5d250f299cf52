/** Keeps the open page in the address's fragment, such as `#/vm/ID/console`, so that a reload and the Back button work. */
import { signal } from '@preact/signals'

function parse(): string[] {
  try {
    return location.hash.split('/').slice(1).map(decodeURIComponent)
  } catch {
    return []
  }
}

export const route = signal(parse())
addEventListener('hashchange', () => (route.value = parse()))

export const href = (...parts: string[]): string => `#/${parts.map(encodeURIComponent).join('/')}`
export const go = (...parts: string[]): void => location.assign(href(...parts))
