/** The format of test/fixtures/logs: entries that a version applied, with its answers and states. test/upgrade/record-logs.ts writes them. */
import { hash } from 'node:crypto'
import { join } from 'node:path'
import type { Machine } from '../../../protocols/raft/envelope.ts'

export type Command = { readonly kind: string } & Record<string, unknown>
export type AnyMachine = Machine<object, Command>
export type Machines = Readonly<Record<'MESH' | 'SITE', AnyMachine>>

export type Entry = {
  readonly command: Command
  readonly level: number
  readonly nowMs: number
  /** As a session keeps it. */
  readonly answer: string
  /** Of the command's bytes, and those of the state after it. */
  readonly digest: string
}

export type Log = {
  readonly group: keyof Machines
  /** The scenario and seed that it is from. */
  readonly from: string
  /** The encoded state before the first entry, in base64. */
  readonly start: string
  readonly entries: Entry[]
}

export const LOGS_FOLDER = join(import.meta.dirname, '../../fixtures/logs')

/** Applies a command as a group of that level reads it. @throws GodwitError if the level does not have the command. */
export function applied(
  machine: AnyMachine,
  state: object,
  { command, level, nowMs }: Pick<Entry, 'command' | 'level' | 'nowMs'>,
): Entry {
  const bytes = machine.command.encode(command)
  const answer = JSON.stringify(machine.apply(state, machine.command.decode(bytes, level), level, nowMs))
  const digest = hash('sha256', Buffer.concat([bytes, machine.state.encode(state, level)])).slice(0, 8)
  return { command, level, nowMs, answer, digest }
}

export const startOf = (machine: AnyMachine, { start }: Log): object =>
  machine.state.decode(Buffer.from(start, 'base64'))
