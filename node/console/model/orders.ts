/**
 * Converts between an order, which is a command with the values of its form, and a command line. The page shows the
 * line that `wordsOf` returns, and `godwit ui` runs the same line.
 */
import type { CommandName } from './actions.ts'

/** An argument or a flag of a command. */
export type Field = {
  readonly name: string
  readonly hint: string
  /** A list takes several values. */
  readonly kind: 'text' | 'list' | 'switch'
  readonly isArgument?: true
  readonly isRequired?: true
  /** The values of a switch that have a flag: true for `--tpm`, and false for `--no-tpm`. */
  readonly states?: readonly boolean[]
  readonly choices?: readonly string[] | undefined
  /** The kind of names to suggest, such as `site`. */
  readonly suggests?: string | undefined
  /** What the command assumes if the field is empty. */
  readonly otherwise?: string | undefined
}

export type Form = {
  readonly summary: string
  /** The arguments come first, in their order on the command line. */
  readonly fields: readonly Field[]
  readonly hasDryRun: boolean
  readonly changes: boolean
}

export type Forms = Readonly<Record<CommandName, Form>>
export type Value = string | boolean | readonly string[]
export type Values = Readonly<Record<string, Value | undefined>>
export type Order = {
  readonly command: CommandName
  readonly values: Values
  /** The spec from which the values were prepared, for a command without `--if-digest`. `godwit ui` compares it itself. */
  readonly basis?: { readonly vm: string; readonly digest: string } | undefined
}

/** The lists that their command empties if the flag has an empty text. The value `false` stands for that text. */
const EMPTIED: ReadonlySet<string> = new Set(['cap-add', 'device', 'folder', 'service', 'tag'])

/** Returns the texts of a field's value, without those that are blank. */
export const textsOf = (value: Value | undefined): string[] =>
  [value]
    .flat()
    .map((each) => (typeof each === 'string' ? each.trim() : ''))
    .filter((text) => text !== '')

/** Returns the words of the command line without `godwit`. A value for which the form has no field is left out. */
export function wordsOf(forms: Forms, { command, values }: Order): string[] {
  return [
    ...command.split(' '),
    ...forms[command].fields.flatMap((field) => wordsFor(field, values[field.name])),
  ]
}

function wordsFor({ isArgument, kind, name, states = [] }: Field, value: Value | undefined): string[] {
  if (kind === 'switch') return states.includes(value as boolean) ? [`--${value ? '' : 'no-'}${name}`] : []
  const texts = textsOf(value).slice(0, kind === 'list' ? undefined : 1)
  if (isArgument) return texts
  if (EMPTIED.has(name) && value === false) return [`--${name}`, '']
  // A text that begins with a hyphen is attached to its flag, so that nothing reads it as another flag.
  return texts.flatMap((text) => (text.startsWith('-') ? [`--${name}=${text}`] : [`--${name}`, text]))
}

/** Returns the order for the words after `godwit`, or undefined if the console may not run exactly that line. */
export function orderOf(forms: Forms, words: readonly string[]): Order | undefined {
  const names = Object.keys(forms) as CommandName[]
  const command = names.find((name) => name.split(' ').every((word, at) => words[at] === word))
  if (command === undefined) return undefined
  const { fields } = forms[command]
  const values: Record<string, Value> = {}
  const rest = words.slice(command.split(' ').length).map((word) => (word === '-o' ? '--output' : word))
  for (let word = rest.shift(); word !== undefined; word = rest.shift()) {
    const isFlag = word.startsWith('-')
    const field = fields.find(({ isArgument, kind, name }) =>
      isArgument ? !isFlag && (kind === 'list' || !(name in values)) : word === `--${name}`,
    )
    if (field === undefined) return undefined
    values[field.name] = field.kind === 'switch' || [
      ...textsOf(values[field.name]),
      (isFlag ? rest.shift() : word) ?? '',
    ]
  }
  return wordsOf(forms, { command, values }).length === words.length ? { command, values } : undefined
}

/** Returns the values that differ from the current ones, so that a command changes only what the operator has edited. */
export function changedValues(values: Values, current: Values): Values {
  const plain = (value: Value | undefined): string =>
    typeof value === 'boolean' ? String(value) : textsOf(value).join('\n')
  return Object.fromEntries(
    Object.entries(values).filter(([name, value]) => plain(value) !== plain(current[name])),
  )
}

/** Returns the names in a list of fields such as `name nic:1`, in which `:1` shows a list as a single value. */
export const namesIn = (fields: string): string[] => fields.replaceAll(':1', '').split(' ').filter(Boolean)
