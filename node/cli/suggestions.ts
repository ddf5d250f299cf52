/**
 * Explains a command line that the parser has refused, and names the command or flag that the operator probably meant.
 * No message repeats a superfluous argument or the value of an unknown flag, because either may be a secret.
 */
import type { Command as Parser } from 'commander'
import { nearest } from '../base/config/yaml.ts'
import { type Command, GLOBAL_OPTIONS, longOf, optionsOf } from './command.ts'
import { COMMANDS, NOUNS } from './commands.ts'
import { COMMAND_GUESSES, FLAG_GUESSES, type Guesses, WORD_GUESSES } from './guesses.ts'
import { groupsOf, nameOf, pathOf } from './help.ts'

type Advice = { readonly why: string; readonly next: string }

const SUGGESTED_MAX = 3
const WORD_LENGTH_MAX = 64
const NO_TOKEN_FLAG =
  'a join token is not an argument, because all users of the host can read those; use standard input, --token-file or GODWIT_TOKEN'

/** Returns the advice for an error of commander, which `parser` has reported. */
export function adviceFor(parser: Parser, { code, message }: { code: string; message: string }): Advice {
  if (code === 'commander.unknownCommand') return unknownCommand(parser, parser.args)
  const why = (message.split('\n')[0] ?? '').replace(/^error: /, '')
  const name = nameOf(parser)
  const command = COMMANDS.find((each) => each.name === name)
  const flag = /^unknown option '(--?[^'=]*)/.exec(why)?.[1]
  if (flag !== undefined) return unknownFlag(command ?? { name }, flag.slice(0, WORD_LENGTH_MAX))
  if (code === 'commander.excessArguments' || code === 'commander.missingArgument') {
    const example = `for example: godwit ${command?.examples[0]?.[0] ?? name}`
    return { why: `${why.replace(/ but got.*/s, '')}; ${example}`, next: helpOf(name) }
  }
  const [, typed = '', choices] = /argument '(.*)' is invalid\. Allowed choices are (.*)\.$/.exec(why) ?? []
  const near = nearest(typed, choices?.split(', ') ?? [])
  return { why: near === undefined ? why : `${why} Did you mean ${near}?`, next: helpOf(name) }
}

/** @param words The word that `parser` has no command for, and the words after it. */
export function unknownCommand(parser: Parser, words: readonly string[]): Advice {
  const parent = nameOf(parser)
  const meant = commandsMeant(parent, words)
  const isShort = groupsOf(parser) === undefined
  const verbs = isShort ? ` (${parser.commands.map((each) => each.name()).join(', ')})` : ''
  return {
    why: `${pathOf(parser)} has no command ${words[0]?.slice(0, WORD_LENGTH_MAX)}${question(meant) || verbs}`,
    next: helpOf(meant[0] ?? parent),
  }
}

/** Returns the commands that `words` may mean after `parent`. The surest source that has an answer decides. */
function commandsMeant(parent: string, [word = '', ...rest]: readonly string[]): string[] {
  const known = wordsAfter(parent)
  const typo = nearest(word, [...known.keys()])
  const meant = firstFilled(
    rightFor(COMMAND_GUESSES, joined(parent, word)),
    translated(parent, word),
    parent === '' ? translated('vm', word) : [],
    COMMANDS.map(({ name }) => name).filter((name) => parent === '' && name.endsWith(` ${word}`)),
    typo === undefined ? [] : translated(parent, typo),
    [NOUNS[parent]?.withoutVerb ?? []].flat(),
  )
  // After a noun, the verb is translated too: `cluster evacuate` becomes `peer drain --move-vms`.
  const [noun] = meant
  const hasVerb = noun !== undefined && rest.length > 0 && wordsAfter(noun).size > 0
  return hasVerb ? firstFilled(commandsMeant(noun, rest), meant) : meant
}

/** Returns the commands after `parent` for which `word` is the name, an alias, or the word of another tool. */
function translated(parent: string, word: string): string[] {
  const known = wordsAfter(parent)
  const own = known.get(word)
  if (own !== undefined) return [joined(parent, own)]
  return rightFor(WORD_GUESSES, word)
    .filter((line) => known.get(firstWord(line)) === firstWord(line))
    .map((line) => joined(parent, line))
}

/** Maps each name and alias that may follow `parent` to the name. */
function wordsAfter(parent: string): Map<string, string> {
  const known = new Map<string, string>()
  for (const { aliases, name } of COMMANDS) {
    if (parent !== '' && !name.startsWith(`${parent} `)) continue
    const word = firstWord(name.slice(parent.length).trim())
    const path = joined(parent, word)
    for (const each of [word, ...((path === name ? aliases : NOUNS[path]?.aliases) ?? [])])
      known.set(each, word)
  }
  return known
}

function unknownFlag(
  command: Pick<Command, 'arguments' | 'lists' | 'name' | 'options'>,
  typed: string,
): Advice {
  const { name } = command
  const next = helpOf(name)
  const flags = [...optionsOf(command), ...GLOBAL_OPTIONS.filter(({ isFirst }) => !isFirst)].map(longOf)
  // qm takes long flags with one dash. Anything else after one dash is a letter, and perhaps its value.
  const isLong =
    typed.startsWith('--') || flags.includes(`-${typed}`) || rightFor(FLAG_GUESSES, stemOf(typed)).length > 0
  const flag = isLong ? typed : typed.slice(0, 2)
  const stem = stemOf(flag)
  const unknown = `unknown option ${flag}`
  if (flag === '--token' && name === 'join') return { why: NO_TOKEN_FLAG, next }
  // The parser calls a switch unknown if it is given a value.
  if (flags.includes(flag)) {
    const off = flags.includes(`--no-${stem}`) ? `write --no-${stem}` : 'leave it out'
    return { why: `${flag} takes no value: write it alone, or ${off}`, next }
  }
  const [other] = rightFor(COMMAND_GUESSES, `${name} ${flag}`)
  if (other !== undefined) return { why: unknown + question([other]), next: helpOf(other) }
  const own = rightFor(FLAG_GUESSES, stem).filter((each) => flags.includes(firstWord(each)))
  if (own.length > 0) return { why: unknown + question(own), next }
  if (command.arguments?.some((each) => each.name === stem))
    return { why: `${unknown}; write the ${stem} as an argument, without a flag`, next }
  if (GLOBAL_OPTIONS.some((row) => longOf(row) === flag))
    return { why: `${flag} comes before the command`, next: `godwit ${flag} NAME ${name}` }
  const siblings = COMMANDS.filter(
    (each) => firstWord(each.name) === firstWord(name) && each.options?.some((row) => longOf(row) === flag),
  ).map((each) => `${each.name} ${flag}`)
  const typo =
    stem.length > 1
      ? nearest(
          stem,
          flags.map((each) => each.slice(2)),
        )
      : undefined
  const meant = firstFilled(
    typo === undefined ? [] : [`--${typo}`],
    flags.filter((each) => !each.startsWith('--no-') && `${each}-`.includes(`-${stem}-`)),
  )
  // A flag that many commands have, such as --yes, says nothing about which command was meant.
  return { why: unknown + question([...meant, ...(siblings.length > SUGGESTED_MAX ? [] : siblings)]), next }
}

const rightFor = (guesses: Guesses, typed: string): string[] =>
  Object.keys(guesses).filter((right) => guesses[right]?.split(', ').includes(typed))

const question = (meant: readonly string[]): string =>
  meant.length === 0 ? '' : `; did you mean ${meant.slice(0, SUGGESTED_MAX).join(' or ')}?`

const firstFilled = (...lists: string[][]): string[] => lists.find((list) => list.length > 0) ?? []
const firstWord = (line: string): string => line.split(' ')[0] ?? ''
const helpOf = (line: string): string => joined('godwit', line.replace(/ --.*/, ''), '--help')
const joined = (...words: string[]): string => words.filter(Boolean).join(' ')
const stemOf = (flag: string): string => flag.replaceAll(/^-+|\d+$/g, '')
