/**
 * A replicated command is one row, and a group's state machine is a table of rows (mesh-machine.ts, site-machine.ts).
 *
 * To add a command, write its row in a file of mesh-commands/ or site-commands/, and give it a level in
 * protocols/features.ts. Codec, permission check and recovery read the row. The order of
 * `fields` is their order in the log.
 *
 * A level cannot be defined in the row alone. Levels form one sequence that both groups share with features that are
 * not commands, and the code that reports and raises them lies below node/.
 *
 * Invariant: the same commands in the same order give the same state and answers in every version. test/fixtures/logs
 * checks that.
 */
import { codec } from '../../protocols/codec.ts'
import { FEATURE_LEVEL } from '../../protocols/features.ts'
import { COMMAND_BYTES_MAX } from '../../protocols/limits.ts'
import { failed, type Outcome } from '../../protocols/outcome.ts'
import type { Machine } from '../../protocols/raft/envelope.ts'
import { type Fields, record, type RecordOf, type Shape, since, tagged } from '../../protocols/shape.ts'
import type { MeshState } from './mesh.ts'
import type { Proposer } from './access/proposers.ts'
import { answeredAt } from './released/refusals.ts'
import type { SiteState } from './site.ts'

/**
 * The group's feature level and replicated time at the log entry that is being applied. `isUncommitted` is set when a
 * recovery applies an entry that is not known to be committed.
 */
export type At = { readonly level: number; readonly nowMs: number; readonly isUncommitted?: boolean }

type Row<State, F extends Fields, Answer> = {
  readonly fields: F
  /** The feature level that added the command. A group below that level refuses the command. */
  readonly level?: number
  readonly by: Proposer<RecordOf<F>, State>
  /**
   * What a recovery does with an entry that is not known to be committed. The lost leader may have committed and
   * acknowledged such an entry, or the rest of the group may have overwritten it. So a command that ends something is
   * `dropped`: a move's take or cancel, or a deletion, that was never committed would let a VM run twice, or lose it. A
   * command that only adds something is `applied`.
   */
  readonly uncommitted: 'applied' | 'dropped'
  /**
   * Returns the command that this command wraps. The wrapped command's row in the table of commands decides whether a
   * recovery of the log applies or drops the uncommitted entry, and names the role of the proposer.
   */
  readonly standsFor?: (command: RecordOf<F>) => Kinded
  /**
   * Applies the command: changes `state` in place, or returns a failure. It must be deterministic, and defined for
   * every input.
   */
  readonly apply: (state: State, command: RecordOf<F>, at: At) => Outcome<Answer>
}

/**
 * Makes the builder of rows, each of which defines one replicated command. It is used as `meshRow(fields)(rest)`. With
 * two calls, the compiler knows the fields when it checks `by` and `apply`.
 */
const rowOf =
  <State>() =>
  <F extends Fields>(fields: F) =>
  <Answer>(rest: Omit<Row<State, F, Answer>, 'fields'>): Row<State, F, Answer> => ({ fields, ...rest })
export const meshRow = rowOf<MeshState>()
export const siteRow = rowOf<SiteState>()

/**
 * The row (definition) of any replicated command. Its command is `never`, because only the codec knows that a command
 * fits its row.
 */
export type AnyRow<State, Answer = unknown> = Pick<
  Row<State, Fields, Answer>,
  'fields' | 'level' | 'uncommitted'
> & {
  readonly by: Proposer<never, State>
  readonly standsFor?: (command: never) => Kinded
  readonly apply: (state: State, command: never, at: At) => Outcome<Answer>
}

export type CommandOf<Rows extends Record<string, { readonly fields: Fields }>> = {
  [Kind in keyof Rows]: { kind: Kind } & RecordOf<Rows[Kind]['fields']>
}[keyof Rows]

type Kinded = { readonly kind: string }

export type TableMachine<State, Command extends Kinded, Answer = unknown> = Omit<
  Machine<State, Command>,
  'apply'
> & {
  readonly rows: Readonly<Record<Command['kind'], AnyRow<State, Answer>>>
  readonly apply: (
    state: State,
    command: Command,
    level?: number,
    nowMs?: number,
    isUncommitted?: boolean,
  ) => Outcome<Answer>
}

export function machineOf<State, Command extends Kinded, Answer>(
  name: string,
  base: Pick<TableMachine<State, Command, Answer>, 'empty' | 'rows' | 'state'>,
): TableMachine<State, Command, Answer> {
  return {
    ...base,
    command: codec(name, commandShape<Command>(base.rows), COMMAND_BYTES_MAX),
    apply: (state, { kind, ...fields }, level = FEATURE_LEVEL, nowMs = 0, isUncommitted = false) =>
      answeredAt(
        base.rows[kind as Command['kind']].apply(state, fields as never, { level, nowMs, isUncommitted }),
        level,
      ),
  }
}

export function commandShape<Command>(
  rows: Record<string, Pick<AnyRow<never>, 'fields' | 'level'>>,
): Shape<Command> {
  const shapes = Object.entries(rows).map(
    ([kind, { fields, level }]) =>
      [kind, level === undefined ? record(fields) : since(level, record(fields))] as const,
  )
  return tagged(Object.fromEntries(shapes)) as Shape<Command>
}

/** Returns the row in the state machine's table that defines a command, or the command that it wraps (`standsFor`). */
export function rowFor<State, Command extends Kinded>(
  { rows }: TableMachine<State, Command>,
  command: Command,
): AnyRow<State> {
  const { kind } = rows[command.kind as Command['kind']].standsFor?.(command as never) ?? command
  return rows[kind as Command['kind']]
}

/**
 * Wraps a state machine for the log entries that a group's recovery applies although they may not have been committed.
 * It drops the commands that end something, such as a deletion or the completion of a move.
 */
export const endingNothing = <State, Command extends Kinded>(
  machine: TableMachine<State, Command>,
): Machine<State, Command> => ({
  ...machine,
  apply: (state, command, level, nowMs) =>
    rowFor(machine, command).uncommitted === 'applied'
      ? machine.apply(state, command, level, nowMs, true)
      : failed({
          code: 'PROPOSAL_DROPPED',
          group: machine.state.name,
          why: 'it is not known to be agreed on',
        }),
})
