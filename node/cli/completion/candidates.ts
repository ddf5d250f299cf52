/** Completion candidates: commands and options from their tables, names from names.json. The shell completes file names. */
import type { Names } from '../../endpoints/control/names-file.ts'
import { type ArgumentRow, type Command, GLOBAL_OPTIONS, type OptionRow, optionsOf } from '../command.ts'
import { COMMANDS, NOUNS } from '../commands.ts'

export type Offer = { readonly value: string; readonly summary: string }

/**
 * Returns the completion candidates for the `words` after `godwit`. The last word is being typed and may be empty. The
 * shell filters the candidates by that word.
 */
export function offersFor(words: readonly string[], names: Names | undefined): readonly Offer[] | 'files' {
  const typed = words.at(-1) ?? ''
  const { command, given, option, path } = readWords(words.slice(0, -1))
  const valued = option ?? (typed.includes('=') ? optionNamed(command, typed) : undefined)
  if (valued?.file !== undefined) return 'files'
  if (valued !== undefined) return valuesOf(valued.choices ?? valued.complete, names)
  if (typed.startsWith('-')) return allOptions(command).flatMap(flagsOf)
  const next = given === 0 ? nextWords(path, typed) : []
  const last = command?.arguments?.at(-1)
  const argument = command?.arguments?.[given] ?? (last?.several === undefined ? undefined : last)
  if (argument === undefined) return next
  if (argument.file !== undefined) return 'files'
  return [...next, ...valuesOf(argument.complete, names)]
}

type Read = {
  /** The words of the command so far. */
  readonly path: readonly string[]
  readonly command: Command | undefined
  /** Number of arguments so far. */
  readonly given: number
  /** The option whose value comes next. */
  readonly option: OptionRow | undefined
}

function readWords(words: readonly string[]): Read {
  const path: string[] = []
  let given = 0
  let option: OptionRow | undefined
  for (const word of words) {
    const command = commandAt(path)
    if (option !== undefined) option = undefined
    else if (word.startsWith('-') && word !== '-') {
      const row = word.includes('=') ? undefined : optionNamed(command, word)
      if (row?.flags.includes('<') === true) option = row
    } else if (given === 0 && nextWords(path, word).some(({ value }) => value === word))
      path.push(nounOf(path, word))
    else given++
  }
  return { path, command: commandAt(path), given, option }
}

/** Every command under each of its names, as words. */
const ROWS: readonly (readonly [words: readonly string[], command: Command])[] = COMMANDS.flatMap(
  (command) => {
    const words = command.name.split(' ')
    const aliases = (command.aliases ?? []).map((alias) => [...words.slice(0, -1), alias])
    return [words, ...aliases].map((each) => [each, command] as const)
  },
)

const startsWith = (words: readonly string[], path: readonly string[]): boolean =>
  path.every((word, at) => words[at] === word)

const commandAt = (path: readonly string[]): Command | undefined =>
  ROWS.find(([words]) => words.length === path.length && startsWith(words, path))?.[1]

/** Resolves an alias of a command's first word, such as `node` to `peer`. */
const nounOf = (path: readonly string[], word: string): string =>
  (path.length === 0 && Object.keys(NOUNS).find((noun) => NOUNS[noun]?.aliases?.includes(word))) || word

/**
 * Returns the command words that may follow `path`. An alias is offered only once its first letter is typed, because
 * aliases would double the list.
 */
function nextWords(path: readonly string[], typed: string): Offer[] {
  const found = new Map<string, string>()
  const isOffered = (value: string, command: Command): boolean =>
    command.name.split(' ')[path.length] === value || (typed !== '' && value.startsWith(typed))
  for (const [words, command] of ROWS) {
    const value = words[path.length]
    if (value === undefined || found.has(value) || !startsWith(words, path) || !isOffered(value, command))
      continue
    const isWhole = words.length === path.length + 1
    found.set(value, isWhole ? command.summary : (NOUNS[[...path, value].join(' ')]?.summary ?? ''))
  }
  if (path.length === 0)
    for (const { aliases = [], summary } of Object.values(NOUNS))
      for (const alias of aliases) if (typed !== '' && alias.startsWith(typed)) found.set(alias, summary)
  return [...found].map(([value, summary]) => ({ value, summary }))
}

const allOptions = (command: Command | undefined): readonly OptionRow[] => [
  ...(command ? optionsOf(command) : []),
  ...GLOBAL_OPTIONS,
]

/** Returns each spelling of an option: `-n` and `--lines` for `-n, --lines <count>`. */
const flagsOf = ({ flags, summary }: OptionRow): Offer[] =>
  (flags.match(/(?<!\S)--?[A-Za-z][A-Za-z-]*/g) ?? []).map((value) => ({ value, summary }))

const optionNamed = (command: Command | undefined, typed: string): OptionRow | undefined =>
  allOptions(command).find((row) => flagsOf(row).some(({ value }) => value === typed.split('=')[0]))

function valuesOf(what: ArgumentRow['complete'], names: Names | undefined): readonly Offer[] {
  const listed = (values: readonly string[]): Offer[] => values.map((value) => ({ value, summary: '' }))
  if (what === undefined) return []
  if (what === 'target') return listed([...(names?.site ?? []), ...(names?.peer ?? []), 'auto'])
  return listed(typeof what === 'string' ? (names?.[what] ?? []) : what)
}
