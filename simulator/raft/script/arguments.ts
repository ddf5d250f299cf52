/** Reads the arguments and the input of a script's commands. Members are named by their numbers. */
import type { MemberId } from '../../../protocols/raft/member.ts'
import type { SingleChange } from '../../../protocols/raft/types.ts'
import type { Command } from './data-driven.ts'

/** An error that is printed in place of a command's output, after which the script continues. */
export class ScriptError extends Error {
  override readonly name = 'ScriptError'
}

export function parseNumber(text = ''): number {
  if (!/^\d{1,15}$/.test(text)) throw new ScriptError(`not a number: "${text}"`)
  return Number(text)
}

export const parseMember = (text?: string): MemberId => String(parseNumber(text))

/**
 * Returns the members that a command names as bare arguments, such as `1 2 3`. All other arguments have the form
 * `key=value`.
 */
export const membersOf = ({ arguments: all }: Command): MemberId[] =>
  all.filter(({ values }) => values.length === 0).map(({ key }) => parseMember(key))

export const valuesOf = ({ arguments: all }: Command, key: string): readonly string[] =>
  all.find((each) => each.key === key)?.values ?? []

export const valueOf = (command: Command, key: string): string | undefined => valuesOf(command, key)[0]

/** @throws ScriptError on an argument that the command does not have. */
export function allowKeys(command: Command, keys: readonly string[]): void {
  const unknown = command.arguments.find(({ key, values }) => values.length > 0 && !keys.includes(key))
  if (unknown !== undefined) throw new ScriptError(`${command.name} has no argument "${unknown.key}"`)
}

const KINDS = { v: 'add-node', l: 'add-learner-node', r: 'remove-node', u: 'update-node' } as const
const isKind = (letter: string): letter is keyof typeof KINDS => Object.hasOwn(KINDS, letter)

/**
 * Parses membership changes such as `v1 l2 r3 u4`: `v` adds a voter, `l` adds a learner, `r` removes a member, and `u`
 * updates a member.
 */
export function parseChanges(input: string): SingleChange[] {
  const words = input === '' ? [] : input.split(/\s+/)
  return words.map((word) => {
    const letter = word.slice(0, 1)
    if (!isKind(letter)) throw new ScriptError(`not a change: "${word}"`)
    return { kind: KINDS[letter], peer: parseMember(word.slice(1)) }
  })
}

export function changesText(changes: readonly SingleChange[]): string {
  const letterOf = ({ kind }: SingleChange): string | undefined =>
    Object.entries(KINDS).find(([, each]) => each === kind)?.[0]
  return changes.map((change) => `${letterOf(change)}${change.peer}`).join(' ')
}
