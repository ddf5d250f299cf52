/**
 * Opens the log of a group at start: as found, new, rebuilt, or quarantined with an empty log and a new member id in
 * its place. The result can be used at once. Its first records go into the same batch as the log's first write, so they
 * are durable before any message that depends on them.
 *
 * A damaged log of several voters is quarantined: the other voters have its entries, and no quorum counts the new
 * member's vote. A damaged log of a sole voter is rebuilt from its backup (storage/raft-salvage.ts):
 *
 *   no entry is missing   the same member continues, with the entries after the backup
 *   entries are missing   `mend` completes the state from this host's grants, if that is safe, and the group starts a new
 *                         generation, so that no session or index of the old one counts again
 *   otherwise             it is quarantined as well, and an operator decides: `godwit raft recover`
 *
 * A log whose feature level this version does not know (protocols/features.ts) is not damaged. It is kept as it is, and
 * the group is halted until a newer version starts. If it is damaged as well, the peer does not start.
 */
import type { Dice } from '../../../protocols/clock.ts'
import { nextGeneration, printGeneration } from '../../../protocols/epoch.ts'
import { GodwitError, failureOf } from '../../../protocols/errors.ts'
import { FEATURE_LEVEL } from '../../../protocols/features.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { changed } from '../../../protocols/raft/confchange.ts'
import { decodeChange, isSoleVoter, NOBODY } from '../../../protocols/raft/configuration.ts'
import {
  applyEntry,
  type Envelope,
  envelopeCodec,
  type Machine,
  newEnvelope,
} from '../../../protocols/raft/envelope.ts'
import { emptyLog, firstIndex } from '../../../protocols/raft/genesis.ts'
import { memberOf, newIncarnation } from '../../../protocols/raft/member.ts'
import type { Configuration, Entry, Recovered, Snapshot } from '../../../protocols/raft/types.ts'
import { initialOps, type LogOwner, recover, recoverOwner } from '../../../storage/raft-log.ts'
import {
  quarantineCurrentOps,
  quarantineOps,
  clearOps,
  type Salvage,
  salvageOf,
} from '../../../storage/raft-salvage.ts'
import type { Op, Store } from '../../../storage/store.ts'

/**
 * Repairs a state that has lost entries, or returns undefined if that is unsafe. `generation` is the new generation
 * that starts from the result.
 */
export type Mend<State> = (state: State, generation: number, level: number) => State | undefined

export type OpenTerms<State> = {
  readonly group: string
  readonly peer: PeerId
  readonly wallMs: number
  readonly dice: Dice
  /**
   * Completes the state of a sole voter that lost its newest entries, from this host's own records. Returns undefined
   * if other peers may have acted on the lost entries.
   */
  readonly mend: Mend<State>
}

export type Opened = {
  readonly owner: LogOwner
  readonly recovered: Recovered
  readonly first: readonly Op[]
  readonly how: 'found' | 'new' | 'rebuilt' | 'quarantined'
  /** A description of the log's damage for the operator, or empty. */
  readonly why: string
}

/** Describes a group that is halted by an unknown feature level, for the journal, the log and `status`. */
export const describeHalt = (group: string, level: number): string =>
  `group ${group} is at feature level ${level}, this godwit knows levels up to ${FEATURE_LEVEL}: it applies nothing more of it, ` +
  'and goes on there once a newer godwit is installed'

export function openLog<State, Command>(
  store: Store,
  terms: OpenTerms<State>,
  machine: Machine<State, Command>,
): Opened {
  try {
    const owner = recoverOwner(store, terms.group)
    const recovered = recover(store, terms.group)
    if (owner !== undefined && recovered !== undefined)
      return { owner, recovered, first: [], how: 'found', why: '' }
    if (owner === undefined && recovered === undefined) return begun(terms, 0, [], { how: 'new', why: '' })
    throw new GodwitError({ code: 'DATA_CORRUPT', what: terms.group, why: 'its first record is missing' })
  } catch (error) {
    if (!(error instanceof GodwitError) || error.failure.code !== 'DATA_CORRUPT') throw error
    return damaged(store, terms, machine, error.failure.why)
  }
}

function damaged<State, Command>(
  store: Store,
  terms: OpenTerms<State>,
  machine: Machine<State, Command>,
  why: string,
): Opened {
  const { group, wallMs } = terms
  const remains = salvageOf(store, group)
  const reason = { atMs: wallMs, why: why.slice(0, 500), member: remains?.owner.member ?? '' }
  if (remains?.isWhole === true) {
    const { owner, snapshot, entries, term } = remains
    const last = entries.at(-1)?.index ?? snapshot.index
    const recovered = { hardState: { term, vote: owner.member, commit: last }, snapshot, entries }
    const first = [
      ...quarantineOps(store, group, reason, { keepCopy: true }),
      ...initialOps(group, owner, recovered),
    ]
    return { owner, recovered, first, how: 'rebuilt', why: `${why}; nothing is lost` }
  }
  const aside = quarantineOps(store, group, reason)
  const mended = remains === undefined ? undefined : mend(terms, machine, remains)
  if (mended !== undefined) {
    const first = [...aside, ...initialOps(group, mended.owner, mended.recovered)]
    const lost = "its newest entries are lost, and what this host's grants say was put in their place"
    return { ...mended, first, how: 'rebuilt', why: `${why}; ${lost}` }
  }
  const generation =
    remains?.owner.generation ?? ifUndamaged(() => recoverOwner(store, group))?.generation ?? 0
  const then =
    remains === undefined
      ? `it comes back empty, and is filled by the others; if nobody else votes in it: ${without(group)}`
      : `it decided alone, and its newest entries are lost: godwit raft recover --group ${group}`
  return begun(terms, generation, aside, { how: 'quarantined', why: `${why}; ${then}` })
}

/** Returns the command that an operator can run if a group's only log and its backup are lost. */
const without = (group: string): string =>
  group === 'mesh'
    ? 'godwit raft snapshot restore FILE'
    : `godwit raft recover --group ${group} on a peer of another site that has a copy (raft list), or raft snapshot restore FILE`

/** The newest committed state in this peer's records; undefined when there is none, or it is damaged. */
export function recoveredState<State, Command>(
  store: Store,
  group: string,
  machine: Machine<State, Command>,
): State | undefined {
  return recoveredEnvelope(store, group, machine)?.state
}

/** The feature level of that state; undefined also when the log has no command yet, as after it was replaced. */
export function recoveredLevel<State, Command>(
  store: Store,
  group: string,
  machine: Machine<State, Command>,
): number | undefined {
  const envelope = recoveredEnvelope(store, group, machine)
  return envelope?.clockMs === 0 ? undefined : envelope?.level
}

function recoveredEnvelope<State, Command>(
  store: Store,
  group: string,
  machine: Machine<State, Command>,
): Envelope<State> | undefined {
  return ifUndamaged(() => {
    const found = recover(store, group)
    return found && replayed(machine, found.snapshot, committedIn(recoverOwner(store, group), found).entries)
  })
}

/**
 * Returns the entries after the snapshot that are known to be committed, and the configuration after them. `proposed`
 * are the later entries, which may have been committed or overwritten.
 */
export function committedIn(
  owner: LogOwner | undefined,
  { hardState, snapshot, entries }: Recovered,
): { readonly configuration: Configuration; readonly entries: Entry[]; readonly proposed: readonly Entry[] } {
  let { configuration } = snapshot
  const committed: Entry[] = []
  const behind = entries.filter(({ index }) => index > snapshot.index)
  for (const entry of behind) {
    // A sole voter's entries all count as committed, because no other member can overwrite them.
    if (entry.index > hardState.commit && !isSoleVoter(configuration, owner?.member ?? '')) break
    committed.push(entry)
    if (entry.kind !== 'configuration') continue
    const after = changed(configuration, decodeChange(entry.data))
    if ('configuration' in after) configuration = after.configuration
  }
  return { configuration, entries: committed, proposed: behind.slice(committed.length) }
}

export function replayed<State, Command>(
  machine: Machine<State, Command>,
  { index: from, data: held }: Snapshot,
  entries: readonly Entry[],
): Envelope<State> {
  const envelope = held.length === 0 ? newEnvelope(machine.empty()) : envelopeCodec(machine).decode(held)
  for (const { index, kind, data } of entries)
    if (index > from && kind === 'normal' && data.length > 0) replay(envelope, machine, index, data)
  return envelope
}

/**
 * Applies an entry.
 * @throws GodwitError FEATURE_UNKNOWN if only a newer version can read the entry.
 */
export function replay<State, Command>(
  envelope: Envelope<State>,
  machine: Machine<State, Command>,
  index: number,
  data: Uint8Array,
): void {
  const applied = applyEntry(envelope, machine, index, data)
  if (applied.kind === 'unknown')
    throw new GodwitError({ code: 'FEATURE_UNKNOWN', level: applied.level, known: FEATURE_LEVEL })
}

/** Repairs the state of a sole voter that has lost entries, and makes it the first snapshot of a new generation. */
function mend<State, Command>(
  { peer, dice, mend: mended }: OpenTerms<State>,
  machine: Machine<State, Command>,
  { owner, snapshot, entries, term }: Salvage,
): Pick<Opened, 'owner' | 'recovered'> | undefined {
  if (snapshot.configuration.learners.length > 0) return undefined
  const envelope = replayed(machine, snapshot, entries)
  const generation = nextGeneration(owner.generation, dice)
  const state = mended(envelope.state, generation, envelope.level)
  if (state === undefined) return undefined
  const member = memberOf(peer, newIncarnation(dice))
  const next = { member, generation }
  return { owner: next, recovered: firstLogOf(next, term + 1, machine, { ...envelope, state }) }
}

/**
 * Builds the first log of a new generation, which is a snapshot with one voter. It has no sessions, so clients open new
 * ones.
 */
export function firstLogOf<State, Command>(
  { generation, member }: LogOwner,
  term: number,
  machine: Machine<State, Command>,
  { clockMs, level, state, timing }: Envelope<State>,
): Recovered {
  const index = firstIndex(generation)
  const data = envelopeCodec(machine).encode({ ...newEnvelope(state), clockMs, timing, level })
  const snapshot = { index, term, configuration: { ...NOBODY, voters: [member] }, data }
  return { hardState: { term, vote: '', commit: index }, snapshot, entries: [] }
}

/**
 * Replaces the log `held` after the group has started `generation` without it. The log is quarantined unless it is
 * empty, and an empty log with a new member id takes its place.
 */
export function supersede(
  terms: Pick<OpenTerms<never>, 'group' | 'peer' | 'dice' | 'wallMs'>,
  owner: LogOwner,
  held: Recovered,
  generation: number,
): Opened {
  const { group, wallMs: atMs } = terms
  // An empty log is not quarantined, because it would overwrite an earlier quarantined log.
  const isEmpty = held.snapshot.index === 0 && held.entries.length === 0
  if (isEmpty) return begun(terms, generation, clearOps(group), { how: 'new', why: '' })
  const why = `the group began generation ${printGeneration(generation)} without it`
  const aside = quarantineCurrentOps(group, { atMs, why, member: owner.member }, owner, held)
  return begun(terms, generation, aside, { how: 'quarantined', why })
}

function begun(
  { group, peer, dice }: Pick<OpenTerms<never>, 'group' | 'peer' | 'dice'>,
  generation: number,
  before: readonly Op[],
  said: Pick<Opened, 'how' | 'why'>,
): Opened {
  const owner = { member: memberOf(peer, newIncarnation(dice)), generation }
  const recovered = emptyLog()
  return { owner, recovered, first: [...before, ...initialOps(group, owner, recovered)], ...said }
}

/**
 * Calls `read`, and returns undefined if it finds damaged records. Damage must not prevent the recovery that replaces
 * those records.
 */
export function ifUndamaged<T>(read: () => T): T | undefined {
  try {
    return read()
  } catch (error) {
    if (failureOf(error).code !== 'DATA_CORRUPT') throw error
    return undefined
  }
}
