/** Reads the result of a dry run, and finds the field of the form that a refusal is about. */
import type { ErrorEnvelope } from '../../endpoints/control/envelope.ts'
import type { RunState } from './messages.ts'
import { textsOf, type Values } from './orders.ts'

export type Refusal = {
  readonly message: string
  /** The advice that comes with the message, or an empty text. */
  readonly next: string
  /** The field at which the message is shown, or undefined if the message concerns the whole form. */
  readonly field: string | undefined
}

export type Checked<T> = { readonly notes: readonly string[]; readonly item?: T; readonly refusal?: Refusal }

export function readCheck<T>(
  { exit, json, text }: Pick<RunState, 'exit' | 'json' | 'text'>,
  values: Values,
): Checked<T> {
  const lines = text.split('\n').filter((line) => line !== '' && !line.startsWith('dry run:'))
  if (exit === 0) return { ...(JSON.parse(json || '{}') as { item?: T }), notes: lines }
  const last = lines.at(-1) ?? ''
  const { message, next } = last.startsWith('{')
    ? (JSON.parse(last) as ErrorEnvelope)
    : { message: last, next: '' }
  return { notes: [], refusal: refusalOf(message, next, values) }
}

/** The exit statuses of an invalid value, of a value that is not possible now, and of an unknown name. */
const OF_VALUES: ReadonlySet<number | null> = new Set([2, 4, 8])

/** Reads the refusal of a value from the output of a real command, because not every command has a dry run. */
export function readFailure(
  { exit, text }: Pick<RunState, 'exit' | 'text'>,
  values: Values,
): Refusal | undefined {
  const [, message, next = ''] = /^godwit: ([^]*?)(?:\n {2}try: (.*))?\n$/.exec(text) ?? []
  return message !== undefined && OF_VALUES.has(exit) ? refusalOf(message, next, values) : undefined
}

const refusalOf = (message: string, next: string, values: Values): Refusal => ({
  message,
  next: next.includes('--help') ? '' : next,
  field: fieldIn(message, values),
})

/**
 * Returns the filled field that a message is about. A message names a flag, a key of the spec, or only the wrong value.
 * A wrong guess costs little, because the operator still reads the whole message.
 */
function fieldIn(message: string, values: Values): string | undefined {
  const filled = Object.keys(values).filter((name) => textsOf(values[name]).length > 0)
  const has = (pattern: string): boolean => new RegExp(`(?<![\\w-])${pattern}(?![\\w-])`, 'i').test(message)
  const isKey = (name: string): boolean => has(`${name.replaceAll('-', '')}(s|MiB)?(?=[:.[])`)
  const hasValue = (name: string): boolean =>
    textsOf(values[name]).some((text) => !/^\d+$/.test(text) && has(escaped(text.replace(/^\w+=/, ''))))
  // Most messages mention the name of the VM and its place, so these fields are the last guess.
  const others = filled.filter((name) => !['name', 'site', 'host'].includes(name))
  return (
    filled.find((name) => has(`--${name}`)) ??
    filled.find(isKey) ??
    others.find(hasValue) ??
    others.find((name) => has(name === 'forward' ? 'port' : name)) ??
    filled.find(hasValue)
  )
}

const escaped = (text: string): string => text.replaceAll(/[\\^$.*+?()[\]{}|]/g, String.raw`\$&`)
