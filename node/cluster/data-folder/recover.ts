/**
 * `raft recover` and `raft snapshot restore`: start a new generation of a group from the log or snapshot that one
 * member has, with that member as the only voter. This file is pure; offline.ts opens and writes the data folder.
 *
 *   kept       every entry that this member knows to be committed, or that the snapshot contains. Later entries may or
 *              may not have been committed: only those that end no grant are kept (node/state/commands.ts)
 *   lost       what only other members had. It ends no grant: hosts present their grants to the new generation, and the
 *              highest epoch wins (node/state/recovery.ts)
 *   revoked    open join tokens, because one may have been used in a lost entry
 *   removed    the members of a restored snapshot that this member's own log has removed since
 *
 * Invariant: generation, first index and member id of the new log were never used before, not even by a lost log or by
 * another recovery of the same group.
 */
import type { Dice } from '../../../protocols/clock.ts'
import { nextGeneration, printGeneration } from '../../../protocols/epoch.ts'
import { GodwitError } from '../../../protocols/errors.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { type Envelope, envelopeCodec } from '../../../protocols/raft/envelope.ts'
import { votersOf } from '../../../protocols/raft/configuration.ts'
import { memberOf, type MemberId, newIncarnation } from '../../../protocols/raft/member.ts'
import type { Configuration, Recovered } from '../../../protocols/raft/types.ts'
import {
  initialOps,
  type LogOwner,
  recover,
  type Recoverable,
  recoverOwner,
} from '../../../storage/raft-log.ts'
import {
  quarantineCurrentOps,
  quarantineOps,
  quarantineView,
  type Reason,
  salvageOf,
} from '../../../storage/raft-salvage.ts'
import { type Identity, replacedIn } from '../../../storage/records.ts'
import type { SnapshotFile } from '../../../storage/snapshot-file.ts'
import type { Op } from '../../../storage/store.ts'
import { voidTrials } from '../../state/released/unversioned-records.ts'
import { lostRemovals } from '../../state/lost-removals.ts'
import { MESH } from '../../state/mesh-machine.ts'
import { SITE } from '../../state/site-machine.ts'
import { type MeshState, peersOfSite, revokeOpenTokens, siteOfGroup } from '../../state/mesh.ts'
import { endingNothing, type TableMachine } from '../../state/commands.ts'
import { recovered as startRecovery } from '../../state/recovery.ts'
import type { SiteState } from '../../state/site.ts'
import { MESH_GROUP } from '../../state/genesis.ts'
import { setLimits } from '../../state/mesh-commands/site-rights.ts'
import { committedIn, replay, replayed, firstLogOf, ifUndamaged, type Opened } from '../raft/open-log.ts'

type State = MeshState | SiteState

/** One member's log of a group: the state after replaying the log, and where the log ends. */
export type SurvivingLog = {
  readonly owner: LogOwner | undefined
  /** The index of the last entry that is known to be committed. */
  readonly index: number
  /** Number of entries after `index`, which may have been committed or not. */
  readonly proposed?: number
  readonly term: number
  readonly configuration: Configuration
  readonly envelope: Envelope<State>
}

const machineOf = (group: string): TableMachine<State, never> =>
  (group === MESH_GROUP ? MESH : SITE) as unknown as TableMachine<State, never>

/**
 * Reads and replays a group's log in a data folder, or returns undefined if there is none.
 * @throws GodwitError DATA_CORRUPT
 */
export function survivingLog(store: Recoverable, group: string): SurvivingLog | undefined {
  const owner = recoverOwner(store, group)
  const found = recover(store, group)
  return owner === undefined || found === undefined ? undefined : replayLog(group, owner, found)
}

function replayLog(group: string, owner: LogOwner | undefined, found: Recovered): SurvivingLog {
  const machine = machineOf(group)
  const { hardState, snapshot, entries } = found
  const { configuration, entries: committed, proposed } = committedIn(owner, found)
  const envelope = replayed(machine, snapshot, committed)
  const cautious = endingNothing(machine)
  for (const { index, kind, data } of proposed)
    if (kind === 'normal' && data.length > 0) replay(envelope, cautious, index, data)
  const last = entries.at(-1)
  return {
    owner,
    index: committed.at(-1)?.index ?? snapshot.index,
    proposed: proposed.length,
    term: Math.max(hardState.term, last?.term ?? 0, snapshot.term),
    configuration,
    envelope,
  }
}

export const logOfSnapshot = (file: SnapshotFile, owner: LogOwner | undefined): SurvivingLog => ({
  owner: { member: owner?.member ?? '', generation: Math.max(owner?.generation ?? 0, file.generation) },
  index: file.index,
  term: file.term,
  configuration: file.configuration,
  envelope: envelopeCodec(machineOf(file.group)).decode(file.data),
})

export type FoundLog = {
  readonly log: SurvivingLog
  /** A generation that is already in use, even if the log does not show it. The new generation must be higher. */
  readonly floor: number
  /**
   * Whether the log was already quarantined, for example by `peer replace`. It then stays in quarantine, because the
   * current log is empty.
   */
  readonly isQuarantined?: boolean
}

/**
 * Returns the log to recover from: the current log, or the readable part of it if it is damaged, or else a quarantined
 * log.
 *
 * @throws GodwitError DATA_CORRUPT when nothing can be read, NOT_FOUND when there is nothing.
 */
export function newestLog(store: Recoverable, group: string): FoundLog {
  const current = ifUndamaged(() => survivingLog(store, group)) ?? salvagedLog(store, group)
  if (current !== undefined && current.index > 0) return { log: current, floor: 0, isQuarantined: false }
  const quarantine = quarantineView(store, group)
  const old = ifUndamaged(() => survivingLog(quarantine, group)) ?? salvagedLog(quarantine, group)
  const floor = current?.owner?.generation ?? 0
  if (old !== undefined && old.index > 0) return { log: old, floor, isQuarantined: true }
  // Throws DATA_CORRUPT if the current log is damaged.
  survivingLog(store, group)
  throw new GodwitError({ code: 'NOT_FOUND', what: 'log of group', name: group })
}

/** Replays the readable part of a damaged log: a snapshot, and the undamaged entries after it. */
function salvagedLog(store: Recoverable, group: string): SurvivingLog | undefined {
  const remains = salvageOf(store, group)
  if (remains === undefined) return undefined
  const { owner, snapshot, entries, term, lastIndex } = remains
  const hardState = { term, vote: '', commit: lastIndex }
  const log = replayLog(group, owner, { hardState, snapshot, entries })
  return { ...log, index: Math.max(log.index, lastIndex) }
}

/** This peer's own copy of the mesh's state; undefined when it is missing or damaged. */
export const meshStateIn = (store: Recoverable): MeshState | undefined =>
  ifUndamaged(() => survivingLog(store, MESH_GROUP))?.envelope.state as MeshState | undefined

export type NewGeneration = {
  readonly generation: number
  readonly index: number
  readonly member: MemberId
  /** The other voters of the old log. Their logs are quarantined when they hear of the new generation. */
  readonly lost: readonly MemberId[]
  readonly ops: readonly Op[]
}

type Options = Omit<FoundLog, 'log'> & {
  /** This peer's own copy of the mesh's state. */
  readonly mesh: MeshState | undefined
  /** The command: 'recover' or 'restore'. */
  readonly kind: string
  readonly wallMs: number
}

/** Returns the new generation, with the store operations that start it. */
export function newGeneration(
  store: Recoverable,
  group: string,
  identity: Pick<Identity, 'peer' | 'site'>,
  log: SurvivingLog,
  { mesh, floor, kind, wallMs, isQuarantined = false }: Options,
  dice: Dice,
): NewGeneration {
  const from =
    kind === 'restore' ? 'file' : isQuarantined && isFromBackup(store, group) ? 'backup' : undefined
  if (kind === 'restore' && group === MESH_GROUP) repeatRemovals(store, identity.peer, log.envelope)
  const { first, owner } = firstLogAfter(group, identity, log, { mesh, floor, from }, dice)
  const quarantine = isQuarantined ? [] : quarantineOps(store, group, reasonFor(kind, owner, log, wallMs))
  const ops = [...quarantine, ...initialOps(group, owner, first)]
  const lost = votersOf(log.configuration).filter((each) => each !== log.owner?.member)
  return { ...owner, index: first.snapshot.index, lost, ops }
}

/** Applies this peer's knowledge of removals to a snapshot of the mesh's log, before any removed peer can connect. */
function repeatRemovals(store: Recoverable, self: PeerId, { clockMs, level, state }: Envelope<State>): void {
  for (const view of [store, quarantineView(store, MESH_GROUP)]) {
    const own = ifUndamaged(() => survivingLog(view, MESH_GROUP)) ?? salvagedLog(view, MESH_GROUP)
    if (own === undefined || own.index === 0) continue
    const known = { state: own.envelope.state as MeshState, clockMs: own.envelope.clockMs }
    for (const command of lostRemovals(known, { state: state as MeshState, level }, self))
      MESH.apply(state as MeshState, command, level, clockMs)
    return
  }
}

/** Starts a new generation like `newGeneration`, but in a running peer, whose current log is `held`. */
export function successorLog(
  group: string,
  identity: Pick<Identity, 'peer' | 'site'>,
  before: LogOwner,
  held: Recovered,
  { mesh, wallMs }: Pick<Options, 'mesh' | 'wallMs'>,
  dice: Dice,
): Opened {
  const log = replayLog(group, before, held)
  const { first, owner } = firstLogAfter(group, identity, log, { mesh, floor: 0, from: undefined }, dice)
  const quarantine = quarantineCurrentOps(group, reasonFor('recover', owner, log, wallMs), before, held)
  const ops = [...quarantine, ...initialOps(group, owner, first)]
  return { owner, recovered: first, first: ops, how: 'new', why: '' }
}

const reasonFor = (kind: string, { generation }: LogOwner, log: SurvivingLog, atMs: number): Reason => ({
  atMs,
  why: `${kind}: generation ${printGeneration(generation)} begins without it`,
  member: log.owner?.member ?? '',
})

type FirstLogTerms = Pick<Options, 'floor' | 'mesh'> & {
  readonly from: 'backup' | 'file' | undefined
  /** The new generation, if the caller has already drawn it. */
  readonly generation?: number
}

/** Returns the first log of the generation that follows `log`, whose only voter is the given peer. */
export function firstLogAfter(
  group: string,
  { peer, site }: Pick<Identity, 'peer' | 'site'>,
  log: SurvivingLog,
  { mesh, floor, from, generation: drawn }: FirstLogTerms,
  dice: Dice,
): { readonly owner: LogOwner; readonly first: Recovered } {
  // The group belongs to this peer's own site, or to a site of whose log this peer keeps a copy.
  const groupSite = group === MESH_GROUP ? '' : ((mesh && siteOfGroup(mesh, group)) ?? site)
  // The new generation names the generation that it replaces, as the mesh's log has registered it. Otherwise the mesh
  // would take it for a rival recovery of the same log.
  const registered = mesh?.generations?.[groupSite]?.generation ?? 0
  const generation = drawn ?? nextGeneration(Math.max(log.owner?.generation ?? 0, floor, registered), dice)
  const member = memberOf(peer, newIncarnation(dice))
  const { envelope } = log
  const state = envelope.state
  state.recovery = startRecovery(generation, hostsOf(group, state, mesh, groupSite), state.recovery, {
    by: member,
    over: registered,
    from,
  })
  if ('tokens' in state) {
    revokeOpenTokens(state)
    // The limits on this site's rights are lifted, because a site that takes over the mesh must be able to vote.
    setLimits(state, site, undefined)
  } else voidTrials(state, envelope.level)
  const owner = { member, generation }
  return { owner, first: firstLogOf(owner, log.term + 1, machineOf(group), envelope) }
}

/**
 * Whether the quarantined log came with a data folder that was replaced, and this peer has had no log of the group
 * since.
 */
function isFromBackup(store: Recoverable, group: string): boolean {
  const floors = replacedIn(store)?.floors
  return floors !== undefined && floors[group === MESH_GROUP ? 'mesh' : 'site'] === 0
}

/**
 * Returns every host that may hold a grant from the group: those in its state, and those that the mesh has admitted.
 */
function hostsOf(group: string, state: State, mesh: MeshState | undefined, site: string): PeerId[] {
  if (group === MESH_GROUP) return Object.keys((state as MeshState).peers)
  const admitted = mesh === undefined ? [] : peersOfSite(mesh, site)
  return [...new Set([...Object.keys((state as SiteState).hosts), ...admitted])].toSorted()
}
