/** Parses the small languages within a Compose file: variables, env files, command lines and durations. */
import { durationMs } from '../../base/duration.ts'
import { MIB, refuse } from './foreign-vm.ts'
import { wordsOf } from '../shell-words.ts'

/** The variables for interpolation. `unset` collects the names that were used without a value or a default. */
export type Variables = { readonly get: (name: string) => string | undefined; readonly unset: Set<string> }

/** The deepest nesting of defaults, as in `${A:-${B:-text}}`. */
const DEPTH_MAX = 16
/**
 * The longest value after interpolation, which is more than a spec holds. A limit is needed because each line of an env
 * file can double the previous value.
 */
const LENGTH_MAX = MIB / 16

/**
 * Expands `$NAME`, `${NAME}`, `$$`, and `${NAME:-text}` with `-`, `+` or `?`. With the colon an empty variable counts
 * as unset.
 */
export function interpolate(text: string, variables: Variables, depth = 0): string {
  const pattern = /\$(?:\$|([a-z_]\w*)|\{(?:([a-z_]\w*)(\}|:?[-+?]))?)/gi
  let result = ''
  let from = 0
  for (let found = pattern.exec(text); found !== null; found = pattern.exec(text)) {
    const [whole, bare, name = bare ?? '', operator = '}'] = found
    if (whole === '${' || depth > DEPTH_MAX) refuse('a ${ begins no variable: write $$ for a dollar sign')
    result += text.slice(from, found.index)
    const value = variables.get(name)
    const start = pattern.lastIndex
    from = pattern.lastIndex = operator === '}' ? start : endOfBraces(text, start)
    const other = (): string => interpolate(text.slice(start, from - 1), variables, depth + 1)
    const isSet = operator.startsWith(':') ? Boolean(value) : value !== undefined
    if (whole === '$$') result += '$'
    else if (operator.endsWith('+')) result += isSet ? other() : ''
    else if (isSet) result += value ?? ''
    else if (operator.endsWith('-')) result += other()
    else if (operator.endsWith('?')) refuse(`the variable ${name} needs a value: ${other()}`)
    else variables.unset.add(name)
    if (result.length > LENGTH_MAX)
      refuse(`with its variables a value has more than ${LENGTH_MAX} characters`)
  }
  return result + text.slice(from)
}

function endOfBraces(text: string, start: number): number {
  for (let at = start, open = 1; at < text.length; at++) {
    if (text[at] === '{') open++
    if (text[at] === '}' && --open === 0) return at + 1
  }
  return refuse('a ${ has no }')
}

const ESCAPES: Readonly<Record<string, string>> = { n: '\n', r: '\r', t: '\t', $: '$$' }

/**
 * Parses a Compose env file. A value in single quotes is literal. Other values may use variables, including those of
 * earlier lines.
 */
export function readEnvFile(written: string, file: string, outer: Variables): Map<string, string> {
  const text = `${written.replaceAll(/\r\n?/g, '\n')}\n`
  const line =
    /[ \t]*(?:(?:export[ \t]+)?([\w.-]+)[ \t]*(?:[=:](?:[ \t]*'((?:\\'|[^'])*)'[ \t]*|[ \t]*"((?:\\[^]|[^"\\])*)"[ \t]*|(?![ \t]*["'])([^\n]*)))?)?(?:#[^\n]*)?\n/y
  const values = new Map<string, string>()
  const variables = { ...outer, get: (name: string) => outer.get(name) ?? values.get(name) }
  for (let at = 0; at < text.length; at = line.lastIndex) {
    const [, name, single, double, plain] =
      line.exec(text) ?? refuse(`line ${text.slice(0, at).split('\n').length} of ${file} is not NAME=value`)
    if (name === undefined) continue
    const open =
      double?.replaceAll(/\\([nrt$"\\])/g, (_, letter: string) => ESCAPES[letter] ?? letter) ??
      plain?.replace(/[ \t]#.*/, '').trim()
    const value =
      single?.replaceAll("\\'", "'") ?? (open === undefined ? outer.get(name) : interpolate(open, variables))
    if (value !== undefined) values.set(name, value)
  }
  return values
}

export const wordsIn = (line: string): string[] => wordsOf(line) ?? refuse('a quote has no end')

/** Returns a duration such as `1m30s` in seconds, rounded up. */
export function secondsIn(text: string): number {
  const ms = text === '' || text === '0' ? 0 : durationMs(text)
  return Number.isFinite(ms) ? Math.ceil(ms / 1_000) : refuse('write a duration such as 1m30s')
}
