/**
 * Handles `raft health`, `raft transfer`, `raft snapshot save` and linearizable reads. Requests for another site's
 * group are forwarded to a peer of that site. Requests that only the leader can answer are forwarded to the leader.
 */
import { FEATURE_LEVEL } from '../../../protocols/features.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { PROPOSE_MS } from '../../../protocols/limits.ts'
import { must, refuse } from '../../../protocols/outcome.ts'
import { membersOf, votersOf } from '../../../protocols/raft/configuration.ts'
import { firstIndex } from '../../../protocols/raft/genesis.ts'
import { type MemberId, peerOf } from '../../../protocols/raft/member.ts'
import { isQuorum } from '../../../protocols/raft/quorum.ts'
import { newestFirst } from '../../../protocols/raft/newest-log.ts'
import { shownPath } from '../../../storage/pipe-path.ts'
import { encodeSnapshotFile } from '../../../storage/snapshot-file.ts'
import { attempt, parallel, type Routine, waitFor } from '../../base/routine.ts'
import type { Call } from '../../rpc/call.ts'
import type { Params } from '../../rpc/operations.ts'
import type { HealthView, TransferView } from '../../rpc/views.ts'
import { type GroupName, MESH_GROUP } from '../../state/genesis.ts'
import { isRemoved, peersOfSite, siteNamed } from '../../state/mesh.ts'
import { ask } from '../../toolkit/ask.ts'
import { answerOf, passTo, withParams } from '../../toolkit/forwarding.ts'
import { catchUp } from '../../toolkit/logs.ts'
import { connectedOf, findPeer, namingPeers, uniqueNameOf } from '../../toolkit/lookup.ts'
import { findHolders, LOG_HOLDERS, type LogHolder } from './log-holders.ts'
import { readIndex } from './read-index.ts'
import type { Context, Handlers } from './context.ts'

type GroupCall = Call<{ readonly group: string }>

/** The timeout of a leadership transfer, which covers the new leader's catching up and an election. */
const TRANSFER_MS = 6_000
/** The lag in log entries above which a member counts as behind. A smaller lag may just be entries in flight. */
const BEHIND_ENTRIES = 64

export const RAFT = {
  ...LOG_HOLDERS,

  *'raft.transfer'(context, call) {
    const which = yield* atGroupLeader(context, call)
    return yield* transfer(context, which, call.params)
  },

  *'raft.read'(context, call) {
    return yield* readIndex(context, yield* atGroup(context, call), call)
  },

  /**
   * Reports the health of a group's members. If no host of a site reports them, the answer still names the peers on
   * which the group can be recovered.
   */
  *'raft.health'(context, call) {
    const { hops, params } = call
    const group = params.group === 'site' ? context.agreement.siteGroup : params.group
    // `askCopies` is not forwarded, because this peer asks the copies itself.
    const health = yield* attempt(answerOf(readHealth(context, { ...call, params: { group: params.group } })))
    const isUnknown = health.ok ? health.value.length === 0 : health.failure.code === 'PEER_UNREACHABLE'
    if (hops > 0 || group === MESH_GROUP) return must(health)
    if (!isUnknown)
      return params.askCopies ? yield* withProgressOfCopies(context, must(health)) : must(health)
    const { holders } = yield* findHolders(context, group)
    if (health.ok) return healthByHolders(context, group, holders)
    // The failure stays PEER_UNREACHABLE and only gains a hint, because a site that is merely cut off still has its
    // quorum.
    refuse({ ...health.failure, ...(holders.length > 0 && { next: recoveryAt(context, group, holders) }) })
  },

  /** Writes this peer's copy of the log to a file once it holds everything that the leader had committed at the request. */
  *'raft.snapshot.save'(context, { params: { group: typed, path } }) {
    const { agreement, config, ports } = context
    const which = ownGroup(context, typed)
    if (which === undefined)
      refuse({ code: 'USAGE', why: `${typed} is kept by the peers of its site: save it there` })
    const group = agreement[which]
    yield* catchUp(context, which)
    const captured = group.capture()
    const bytes = encodeSnapshotFile({
      format: 1,
      cluster: config.identity.mesh,
      group: group.name,
      ...captured,
      savedMs: ports.clock.wallMs(),
      by: config.identity.peer,
    })
    yield* waitFor((done) => ports.snapshots.save(path, bytes, done))
    const { configuration, generation, index, term } = captured
    const voters = namingPeers(context, { voters: votersOf(configuration).map(peerOf) })
    const file = { bytes: bytes.length, path: shownPath(path) }
    return { group: group.name, generation, index, term, ...voters, ...file }
  },

  'raft.electable': (context, { params }) => ({
    electable: isElectable(context, params.group, params.without),
  }),
} satisfies Handlers

/**
 * Resolves a group name to one of this peer's two groups, or to `undefined` for the group of another site.
 * @throws GodwitError NOT_FOUND
 */
function ownGroup({ agreement }: Context, typed: string): GroupName | undefined {
  if (typed === MESH_GROUP) return 'mesh'
  if (typed === 'site' || typed === agreement.siteGroup) return 'site'
  const site = typed.startsWith('site/') ? siteNamed(agreement.mesh.state, typed.slice(5)) : undefined
  if (site !== undefined) return undefined
  refuse({ code: 'NOT_FOUND', what: 'group', name: typed })
}

/** Forwards the request to a member of the group that it names. Returns only if this peer is a member. */
function* atGroup(context: Context, call: GroupCall): Routine<GroupName> {
  const { group: typed } = call.params
  const which = ownGroup(context, typed)
  if (which !== undefined) return which
  const [peer] = connectedOf(context, siteNamed(context.agreement.mesh.state, typed.slice(5))?.id ?? '')
  if (peer === undefined) refuse({ code: 'PEER_UNREACHABLE', peer: typed, afterMs: 0 })
  return yield* passTo(context, peer, call, TRANSFER_MS + PROPOSE_MS)
}

/** Forwards the request to the leader of the group that it names. Returns only if this peer is the leader. */
function* atGroupLeader(context: Context, call: GroupCall): Routine<GroupName> {
  const { agreement } = context
  const which = yield* atGroup(context, call)
  const { leader, name, role } = agreement[which]
  if (role === 'leader') return which
  // A follower may still regard a removed peer as the leader, because it has not heard from a successor.
  if (leader === '' || isRemoved(agreement.mesh.state, leader))
    refuse({ code: 'NO_LEADER', group: name, afterMs: 0 })
  return yield* passTo(context, leader, withParams(call, { group: name }), TRANSFER_MS + PROPOSE_MS)
}

function isElectable({ agreement, copies, succession }: Context, group: string, without: PeerId): boolean {
  // After a log recovery that a competing recovery may still override, this peer's log has replaced the log that the
  // request asks about, and no other peer has the new log.
  if (!succession.isSettled(group)) return false
  const { mesh, site } = agreement
  const log = [mesh, site].find(({ name }) => name === group) ?? copies.get(group)
  if (log === undefined) {
    const { id = '' } = siteNamed(mesh.state, group.slice('site/'.length)) ?? {}
    return peersOfSite(mesh.state, id).some((peer) => peer !== without)
  }
  const { configuration } = log.status()
  const votes = (member: MemberId): boolean =>
    peerOf(member) !== without && !isRemoved(mesh.state, peerOf(member))
  return votersOf(configuration).length > 0 && isQuorum(configuration, votes)
}

/** Returns the health of a group's members as its leader sees them. Without a leader, any member answers. */
function* readHealth(context: Context, call: GroupCall): Routine<HealthView[]> {
  const { hops } = call
  const which = yield* atGroup(context, call)
  const { contact, leader, name: group, role } = context.agreement[which]
  if (role === 'leader' || leader === '' || contact.missing().length > 0 || hops > 1)
    return healthOf(context, which)
  const answer = yield* attempt(
    ask(context, leader, 'raft.health', { group }, { hops, timeoutMs: PROPOSE_MS, isPatient: true }),
  )
  return answer.ok ? answer.value : healthOf(context, which)
}

/**
 * Asks the holder of each log copy for its progress. A copy pulls its entries, so the leader does not know how far it
 * is. The progress stays unknown if the holder does not answer.
 */
function withProgressOfCopies(context: Context, members: readonly HealthView[]): Routine<HealthView[]> {
  const lastIndex = members.find(({ role }) => role === 'leader')?.match ?? 0
  return parallel(members, function* (each): Routine<HealthView> {
    if (each.kind !== 'copy' || !each.reachable) return each
    const kept = yield* attempt(
      ask(context, each.peerId, 'raft.kept', { group: each.group }, { timeoutMs: PROPOSE_MS }),
    )
    if (!kept.ok) return each
    const match = kept.value.log?.index ?? 0
    return { ...each, match, verdict: match === 0 || lastIndex - match > BEHIND_ENTRIES ? 'behind' : 'well' }
  })
}

function recoveryAt(context: Context, group: string, holders: readonly LogHolder[]): string {
  const newest = holders.filter((each) => newestFirst(each, holders[0] ?? each) === 0)
  const names = newest.map(({ peer }) => uniqueNameOf(context, peer)).join(' or ')
  return `the same command when it is back. If it is lost for good, on ${names}, with that peer stopped: godwit raft recover --group ${group}`
}

/** Builds a group's health view from the peers that store its log. The voters are taken from the newest log. */
function healthByHolders(context: Context, group: string, holders: readonly LogHolder[]): HealthView[] {
  const voters = holders[0]?.voters ?? []
  return [...new Set([...voters, ...holders.map(({ peer }) => peer)])].map((peer) => {
    const kept = holders.find((each) => each.peer === peer)
    return {
      ...healthOfCopy(context, peer),
      ...(kept && { reachable: true, verdict: 'well', match: kept.index }),
      group,
      kind: voters.includes(peer) ? 'voter' : 'copy',
      role: 'unknown',
      ageMs: 0,
      stale: true,
    }
  })
}

function healthOf(context: Context, which: GroupName): HealthView[] {
  const { agreement, observation, ports, config } = context
  const group = agreement[which]
  const { configuration, progress, role, lastIndex } = group.status()
  const { ageMs, stale } = group.freshness()
  const leads = role === 'leader'
  // A voter that hangs stays connected for a while. So the view uses the same list of missing voters that makes the
  // group refuse writes.
  const missing = group.contact.missing()
  const voters = new Set(votersOf(configuration))
  const ordered = membersOf(configuration).toSorted((a, b) => Number(voters.has(b)) - Number(voters.has(a)))
  const members = ordered.map((member): HealthView => {
    const peer = peerOf(member)
    const self = peer === config.identity.peer
    const seen = observation.liveness.stateOf(peer)
    const reachable =
      self || (observation.liveness.reaches(peer) && seen !== 'unreachable' && seen !== 'lost')
    const known = progress.find((each) => each.peer === member)
    const match = self ? lastIndex : leads ? (known?.match ?? null) : null
    const level = leads ? (known?.level ?? 0) : self ? FEATURE_LEVEL : null
    // The member needs a snapshot, so its distance in entries is unknown.
    const isBlank = leads && match !== null && match < firstIndex(group.generation)
    const lag = leads && match !== null && !isBlank ? Math.max(0, lastIndex - match) : null
    // The member has not answered this leader yet.
    const isUnheard = leads && !self && match === 0 && level === 0
    // Raft's `recentActive` cannot detect a silent voter here, because the Raft core resets it at every election
    // timeout.
    const silent =
      !self && voters.has(member) && (leads ? group.contact.isSilent(peer) : missing.includes(peer))
    const verdict = (): HealthView['verdict'] => {
      if (!reachable) return seen === 'asleep' ? seen : 'unreachable'
      if (silent) return 'silent'
      if (leads && !isUnheard && (level ?? 0) < group.level) return 'halted'
      return isBlank || isUnheard || (lag ?? 0) > BEHIND_ENTRIES ? 'behind' : 'well'
    }
    return {
      group: group.name,
      ...namingPeers(context, { peer }),
      peerId: peer,
      member,
      kind: kindOf(configuration, member),
      role: group.leader === '' ? 'unknown' : group.leader === peer ? 'leader' : 'follower',
      reachable,
      match,
      lag,
      lastContactMs: self ? 0 : roundedOrNull(group.contact.sinceMs(peer)),
      rttMs: self ? 0 : (ports.transport.rttMs(peer) ?? null),
      level,
      verdict: verdict(),
      ageMs: Math.round(ageMs),
      stale,
    }
  })
  const { copies = [], witness } = which === 'site' ? agreement.site.state : {}
  const holders = [...new Set([...copies, ...(witness ? [witness] : [])])].filter(
    (peer) => !group.isMember(peer),
  )
  return [...members, ...holders.map((peer) => healthOfCopy(context, peer))]
}

function healthOfCopy(context: Context, peer: PeerId): HealthView {
  const { agreement, observation, ports } = context
  const { ageMs, stale } = agreement.site.freshness()
  const { reachable } = observation.liveness.reachability(peer)
  return {
    group: agreement.site.name,
    ...namingPeers(context, { peer }),
    peerId: peer,
    member: '',
    kind: 'copy',
    role: 'follower',
    reachable,
    match: null,
    lag: null,
    lastContactMs: null,
    rttMs: ports.transport.rttMs(peer) ?? null,
    level: null,
    verdict: reachable ? 'well' : 'unreachable',
    ageMs: Math.round(ageMs),
    stale,
  }
}

const roundedOrNull = (value: number | undefined): number | null =>
  value === undefined ? null : Math.round(value)

function kindOf(
  { voters, votersOutgoing }: Parameters<typeof votersOf>[0],
  member: MemberId,
): HealthView['kind'] {
  if (voters.includes(member)) return 'voter'
  return votersOutgoing.includes(member) ? 'outgoing' : 'learner'
}

/** Transfers the leadership away from this peer, and returns once the new leader is elected. */
function* transfer(
  context: Context,
  which: GroupName,
  { to, dryRun }: Params<'raft.transfer'>,
): Routine<TransferView> {
  const { agreement, config } = context
  const group = agreement[which]
  const { id } = must(findPeer(context, to))
  const heir = uniqueNameOf(context, id)
  const { configuration } = group.status()
  const member = votersOf(configuration).find((each) => peerOf(each) === id)
  if (member === undefined) {
    const choices = votersOf(configuration).map((each) => uniqueNameOf(context, peerOf(each)))
    refuse({ code: 'NOT_VOTER', group: group.name, peer: heir, choices })
  }
  if (which === 'site' && agreement.site.state.witness === id) {
    const why = `${heir} is the witness of ${group.name} in another site, and does not lead it`
    refuse({ code: 'USAGE', why, next: `godwit raft health --group ${group.name}` })
  }
  const view = (): TransferView => ({
    group: group.name,
    ...namingPeers(context, { from: config.identity.peer, to: id }),
    term: group.status().term,
  })
  if (id === config.identity.peer) return view()
  // A leadership transfer to a silent voter is refused, because it would block writes and then fail.
  if (group.contact.isSilent(id)) {
    const afterMs = Math.round(group.contact.sinceMs(id) ?? 0)
    refuse({ code: 'PEER_UNREACHABLE', peer: heir, afterMs })
  }
  if (dryRun) return view()
  const outcome = yield* attempt(waitFor((done) => group.transfer(member, done)))
  if (!outcome.ok && outcome.failure.code !== 'TIMEOUT') refuse(outcome.failure)
  // The leader is checked after the transfer, because another voter may have won the election.
  if (outcome.ok && group.leader === id) return view()
  refuse({ code: 'TIMEOUT', what: `the transfer to ${heir}`, afterMs: TRANSFER_MS })
}

/**
 * Returns this peer's groups in which `peer` votes. `sole` lists the groups that would lose their quorum without
 * `peer`.
 */
export function votesOf(
  { agreement, observation, ports }: Context,
  peer: PeerId,
): { votes: string[]; sole: string[] } {
  const { liveness } = observation
  const remains = (each: PeerId): boolean =>
    each !== peer &&
    (each === ports.transport.self || (liveness.reaches(each) && liveness.reachability(each).reachable))
  const groups = [agreement.mesh, agreement.site]
    .map((group) => ({ name: group.name, configuration: group.status().configuration }))
    .filter(({ configuration }) => votersOf(configuration).map(peerOf).includes(peer))
  const sole = groups.filter(
    ({ configuration }) => !isQuorum(configuration, (member) => remains(peerOf(member))),
  )
  return { votes: groups.map(({ name }) => name), sole: sole.map(({ name }) => name) }
}
