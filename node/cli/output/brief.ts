/** Chooses what a terminal shows of an answer. Pipes, `-o wide` and --columns get every field. */
import type { Column, View } from '../columns/column.ts'

/** The fields that matter only to programs and to debugging, in whichever kind of answer they occur. */
const INTERNAL: ReadonlySet<string> = new Set([
  'id',
  'host-id',
  'epoch',
  'incarnation',
  'cpu-seconds',
  'chunks',
  'by-blocks',
])

export const isBlank = (text: string): boolean => text === '' || text === '-'

/** Whether a field of a single item tells a person something. An id does if commands need it as the item's name. */
export function isTelling(view: View, column: Column, item: never, text: string): boolean {
  const { isInLastLine, key, usual, value } = column
  if (isInLastLine) return false
  if (INTERNAL.has(key)) return value(item) === view.name(item)
  return !isBlank(text) && value(item) !== usual && !(key === 'seen' && text === 'now')
}

/** Removes the keys whose value is null, an empty text, an empty list or an empty map, at any depth. */
export function withoutEmpty(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(withoutEmpty)
  if (typeof value !== 'object' || value === null) return value
  const entries = Object.entries(value).map(([key, inner]) => [key, withoutEmpty(inner)] as const)
  return Object.fromEntries(entries.filter(([, inner]) => !isEmpty(inner)))
}

export const isEmpty = (value: unknown): boolean =>
  (value ?? '') === '' || (typeof value === 'object' && Object.keys(value ?? {}).length === 0)
