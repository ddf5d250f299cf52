/** Writes to the logs of the site and the mesh, and brings this peer's copies of them up to date. */
import { must, type Outcome, refuse } from '../../protocols/outcome.ts'
import { attempt, poll, type Routine, waitFor } from '../base/routine.ts'
import type { Agreement } from '../cluster/agreement/agreement.ts'
import type { Rpc } from '../rpc/rpc.ts'
import type { GroupName } from '../state/genesis.ts'
import type { MeshCommand } from '../state/mesh-machine.ts'
import type { SiteCommand } from '../state/site-machine.ts'
import { askHere } from './ask.ts'

type Writer<K extends keyof Agreement> = { readonly agreement: Pick<Agreement, K> }
type Reader = Writer<GroupName> & { readonly rpc: Rpc }

/** The time allowed for receiving the entries that this peer lacks, over a slow link. */
const CATCH_UP_MS = 6_000
/**
 * The most attempts of a compare-and-set. One of several concurrent changes succeeds in each round, so this many
 * changes can run at once.
 */
const ATTEMPTS = 8

export const proposeSite = ({ agreement }: Writer<'proposeSite'>, command: SiteCommand): Routine<unknown> =>
  waitFor((done) => agreement.proposeSite(command, done))

export const proposeMesh = ({ agreement }: Writer<'proposeMesh'>, command: MeshCommand): Routine<unknown> =>
  waitFor((done) => agreement.proposeMesh(command, done))

/**
 * Proposes a command to the site's log. A dry run changes nothing, but fails as the proposal would: if the group has no
 * quorum, or if its state refuses the command.
 */
export function* changeSite(
  context: Reader & Writer<'proposeSite'>,
  command: SiteCommand,
  dryRun: boolean,
): Routine<unknown> {
  if (!dryRun) return yield* proposeSite(context, command)
  yield* catchUp(context, 'site')
  return must(context.agreement.site.rehearse(command))
}

/** Proposes or rehearses a command like `changeSite`, for the mesh's log. */
export function* changeMesh(
  context: Reader & Writer<'proposeMesh' | 'rehearseMesh'>,
  command: MeshCommand,
  dryRun: boolean,
): Routine<unknown> {
  if (!dryRun) return yield* proposeMesh(context, command)
  yield* catchUp(context, 'mesh')
  return must(context.agreement.rehearseMesh(command))
}

/** Waits until this peer has applied every entry that the group had committed before the call. */
export function* catchUp(reader: Reader, which: GroupName): Routine {
  const group = reader.agreement[which]
  const { index } = yield* askHere(reader, 'raft.read', { group: group.name })
  const isCurrent = yield* poll(CATCH_UP_MS, () => group.appliedIndex >= index)
  if (!isCurrent) refuse({ code: 'TIMEOUT', what: `catching up with ${group.name}`, afterMs: CATCH_UP_MS })
}

/** Catches up with the groups, but never fails. Without a leader, the caller continues with this peer's present state. */
export function* tryToCatchUp(reader: Reader, ...groups: readonly GroupName[]): Routine {
  for (const group of groups) yield* attempt(catchUp(reader, group))
}

/**
 * Looks something up in the mesh's state, and catches up before giving up, because the item may have been created a
 * moment ago.
 */
export function* findCurrent<T>(reader: Reader, look: () => Outcome<T>): Routine<T> {
  if (!look().ok) yield* tryToCatchUp(reader, 'mesh')
  return must(look())
}

/**
 * Runs `change`, which reads the state and proposes a command, and retries it while the log refuses the command as
 * outdated (node/state/basis.ts).
 */
export function* retryOutdated<T>(change: () => Routine<T>): Routine<T> {
  for (let attempts = 1; ; attempts++) {
    const outcome = yield* attempt(change())
    if (outcome.ok || outcome.failure.code !== 'STALE' || attempts === ATTEMPTS) return must(outcome)
  }
}
