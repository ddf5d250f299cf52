/**
 * `raft health`, `transfer` and `snapshot save`, and reads that are current. Requests for a group of another site go to a peer there,
 * and those that only the leader can answer go to the leader.
 */
import { GodwitError } from '../../../protocols/errors.ts'
import { FEATURE_LEVEL } from '../../../protocols/features.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { PROPOSE_MS } from '../../../protocols/limits.ts'
import { type Done, failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import { membersOf, votersOf } from '../../../protocols/raft/configuration.ts'
import { firstIndex } from '../../../protocols/raft/genesis.ts'
import { type MemberId, peerOf } from '../../../protocols/raft/member.ts'
import { isQuorum } from '../../../protocols/raft/quorum.ts'
import { shownPath } from '../../../storage/pipe-path.ts'
import { encodeSnapshotFile } from '../../../storage/snapshot-file.ts'
import { caughtUp } from '../../toolkit/old/logs.ts'
import { isRemoved, peersOfSite, siteNamed } from '../../state/mesh.ts'
import type { CallCb } from '../../rpc/call.ts'
import type { Context, HandlersCb } from '../../toolkit/context.ts'
import { type GroupName, MESH_GROUP } from '../../state/genesis.ts'
import { connectedOf, findPeer, namingPeers, uniqueNameOf } from '../../toolkit/lookup.ts'
import { findKeepersCb, type Keeper, LOG_KEEPERS } from './log-holders.ts'
import type { CallOfCb } from '../../rpc/operations.ts'
import type { HealthView, TransferView } from '../../rpc/views.ts'

/** A leadership transfer: catching up and an election. */
const TRANSFER_MS = 6_000
/** Fewer entries may be in flight at any moment. */
const BEHIND_ENTRIES = 64

export const RAFT = {
  ...LOG_KEEPERS,

  'raft.transfer'(context, call) {
    atGroup(context, call, (which) => atLeaderOf(context, which, call, () => transfer(context, which, call)))
  },

  /** Answers a position of the group's log that holds everything that was acknowledged before the question. */
  'raft.read'(context, call) {
    const { done, hops } = call
    atGroup(context, call, (which) =>
      atLeaderOf(context, which, call, () => {
        const { agreement, succession } = context
        const raft = agreement[which]
        // Other peers are not led by a generation that may yet lose to a rival.
        if (hops > 0 && !succession.isSettled(raft.name))
          return done(failed({ code: 'NO_LEADER', group: raft.name, afterMs: 0 }))
        raft.read((outcome) =>
          done(outcome.ok ? ok({ index: raft.appliedIndex, generation: raft.generation }) : outcome),
        )
      }),
    )
  },

  /** As the leader sees its members; without a leader, as this peer does. */
  'raft.health'(context, call) {
    const { hops, params } = call
    const group = params.group === 'site' ? context.agreement.siteGroup : params.group
    const done = hops === 0 && group !== MESH_GROUP ? orFromKeepers(context, group, call.done) : call.done
    atGroup(context, { ...call, done }, (which) => {
      const { contact, leader, name, role } = context.agreement[which]
      const here = (): void => done(ok(healthOf(context, which)))
      if (role === 'leader' || leader === '' || contact.missing().length > 0 || hops > 1) return here()
      const answered: typeof done = (outcome) => (outcome.ok ? done(outcome) : here())
      context.rpc.call(leader, 'raft.health', { group: name }, answered, { hops, timeoutMs: PROPOSE_MS })
    })
  },

  /** Writes this peer's copy to a file once it holds everything that the leader had committed at the request. */
  'raft.snapshot.save'(context, { params: { group: typed, path }, done }) {
    const { agreement, config, ports } = context
    const which = ownGroup(context, typed)
    if (which === undefined)
      return done(failed({ code: 'USAGE', why: `${typed} is kept by the peers of its site: save it there` }))
    const group = agreement[which]
    caughtUp(context, which, (outcome) => {
      if (!outcome.ok) return done(outcome)
      const captured = group.capture()
      const bytes = encodeSnapshotFile({
        format: 1,
        cluster: config.identity.mesh,
        group: group.name,
        ...captured,
        savedMs: ports.clock.wallMs(),
        by: config.identity.peer,
      })
      ports.snapshots.save(path, bytes, (saved) => {
        if (!saved.ok) return done(saved)
        const { configuration, generation, index, term } = captured
        const voters = namingPeers(context, { voters: votersOf(configuration).map(peerOf) })
        const file = { bytes: bytes.length, path: shownPath(path) }
        done(ok({ group: group.name, generation, index, term, ...voters, ...file }))
      })
    })
  },

  'raft.electable': (context, { params, done }) =>
    done(ok({ electable: isElectable(context, params.group, params.without) })),
} satisfies HandlersCb

/** One of the two groups of this peer; undefined for the group of another site. @throws GodwitError NOT_FOUND */
function ownGroup({ agreement }: Context, typed: string): GroupName | undefined {
  if (typed === MESH_GROUP) return 'mesh'
  if (typed === 'site' || typed === agreement.siteGroup) return 'site'
  const site = typed.startsWith('site/') ? siteNamed(agreement.mesh.state, typed.slice(5)) : undefined
  if (site !== undefined) return undefined
  throw new GodwitError({ code: 'NOT_FOUND', what: 'group', name: typed })
}

/** Runs `here` if this peer is in the group; else forwards the request to a peer that is. */
function atGroup(
  context: Context,
  call: CallCb<{ readonly group: string }>,
  here: (which: GroupName) => void,
): void {
  const { group: typed } = call.params
  const which = ownGroup(context, typed)
  if (which !== undefined) return here(which)
  const [peer] = connectedOf(context, siteNamed(context.agreement.mesh.state, typed.slice(5))?.id ?? '')
  if (peer === undefined) return call.done(failed({ code: 'PEER_UNREACHABLE', peer: typed, afterMs: 0 }))
  context.rpc.forward(peer, call, TRANSFER_MS + PROPOSE_MS)
}

function atLeaderOf({ agreement, rpc }: Context, which: GroupName, call: CallCb, here: () => void): void {
  const { leader, name, role } = agreement[which]
  if (role === 'leader') return here()
  // A follower may not have heard of a leader after the removed one.
  if (leader === '' || isRemoved(agreement.mesh.state, leader))
    return call.done(failed({ code: 'NO_LEADER', group: name, afterMs: 0 }))
  rpc.forward(leader, { ...call, params: { ...call.params, group: name } }, TRANSFER_MS + PROPOSE_MS)
}

function isElectable({ agreement, copies, succession }: Context, group: string, without: PeerId): boolean {
  // This peer's log has replaced the one in question, and no other peer has it.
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

/** If no host of the site tells its members, the answer still names the peers on which the group can be recovered. */
function orFromKeepers(context: Context, group: string, done: Done<HealthView[]>): Done<HealthView[]> {
  return (told) => {
    if (told.ok) {
      if (told.value.length > 0) return done(told)
      return findKeepersCb(context, group, (keepers) => done(ok(healthByKeepers(context, group, keepers))))
    }
    const { failure } = told
    if (failure.code !== 'PEER_UNREACHABLE') return done(told)
    // A site that is only cut off still has its quorum, so this stays a failure to reach it.
    findKeepersCb(context, group, (keepers) =>
      done(failed({ ...failure, ...(keepers.length > 0 && { next: recoveryAt(context, group, keepers) }) })),
    )
  }
}

function recoveryAt(context: Context, group: string, keepers: readonly Keeper[]): string {
  const names = keepers.map(({ peer }) => uniqueNameOf(context, peer)).join(' or ')
  return `the same command when it is back. If it is lost for good, on ${names}, with that peer stopped: godwit raft recover --group ${group}`
}

/** The voters are those of the newest log. */
function healthByKeepers(context: Context, group: string, keepers: readonly Keeper[]): HealthView[] {
  const voters = keepers[0]?.voters ?? []
  return [...new Set([...voters, ...keepers.map(({ peer }) => peer)])].map((peer) => {
    const kept = keepers.find((each) => each.peer === peer)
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
  // A voter that hangs stays connected for a while: what refuses writes is said here as well.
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
    // `recentActive` does not serve here: the core resets it at every election timeout.
    const silent =
      !self && voters.has(member) && (leads ? group.contact.isSilent(peer) : missing.includes(peer))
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
      verdict: !reachable
        ? seen === 'asleep'
          ? seen
          : 'unreachable'
        : silent
          ? 'silent'
          : leads && !isUnheard && (level ?? 0) < group.level
            ? 'halted'
            : isBlank || isUnheard || (lag ?? 0) > BEHIND_ENTRIES
              ? 'behind'
              : 'well',
      ageMs: Math.round(ageMs),
      stale,
    }
  })
  const { copies = [], witness } = which === 'site' ? agreement.site.state : {}
  const keepers = [...new Set([...copies, ...(witness ? [witness] : [])])].filter(
    (peer) => !group.isMember(peer),
  )
  return [...members, ...keepers.map((peer) => healthOfCopy(context, peer))]
}

/** Its progress is known only to that peer itself, in `raft list`. */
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

/** On the leader. Answers once the new leader is elected. */
function transfer(
  context: Context,
  which: GroupName,
  { params: { to, dryRun }, done }: CallOfCb<'raft.transfer'>,
): void {
  const { agreement, config } = context
  const group = agreement[which]
  const found = findPeer(context, to)
  if (!found.ok) return done(found)
  const heir = uniqueNameOf(context, found.value.id)
  const { configuration, term } = group.status()
  const member = votersOf(configuration).find((each) => peerOf(each) === found.value.id)
  if (member === undefined) {
    const choices = votersOf(configuration).map((each) => uniqueNameOf(context, peerOf(each)))
    return done(failed({ code: 'NOT_VOTER', group: group.name, peer: heir, choices }))
  }
  if (which === 'site' && agreement.site.state.witness === found.value.id) {
    const why = `${heir} is the witness of ${group.name} in another site, and does not lead it`
    return done(failed({ code: 'USAGE', why, next: `godwit raft health --group ${group.name}` }))
  }
  const view = (): TransferView => ({
    group: group.name,
    ...namingPeers(context, { from: config.identity.peer, to: found.value.id }),
    term: group.status().term,
  })
  if (dryRun || found.value.id === config.identity.peer) return done(ok({ ...view(), term }))
  // Writes would wait for it, for nothing.
  if (group.contact.isSilent(found.value.id)) {
    const afterMs = Math.round(group.contact.sinceMs(found.value.id) ?? 0)
    return done(failed({ code: 'PEER_UNREACHABLE', peer: heir, afterMs }))
  }
  const late = timeout(`the transfer to ${heir}`)
  group.transfer(member, (outcome) => {
    if (!outcome.ok) return done(outcome.failure.code === 'TIMEOUT' ? late : outcome)
    // Another voter may have won the election.
    done(group.leader === found.value.id ? ok(view()) : late)
  })
}

const timeout = (what: string): Outcome<never> => failed({ code: 'TIMEOUT', what, afterMs: TRANSFER_MS })

/** The groups of this peer in which `peer` votes, and as `sole` those that would lose their quorum without it. */
export function votesOf(
  { agreement, observation, ports }: Context,
  peer: PeerId,
): { votes: string[]; sole: string[] } {
  const others = [agreement.mesh, agreement.site]
    .flatMap((group) => votersOf(group.status().configuration).map(peerOf))
    .filter((each) => observation.liveness.reaches(each))
    .filter((each) => observation.liveness.reachability(each).reachable)
  const seen = new Set([ports.transport.self, ...others])
  seen.delete(peer)
  const groups = [agreement.mesh, agreement.site]
    .map((group) => ({ name: group.name, configuration: group.status().configuration }))
    .filter(({ configuration }) => votersOf(configuration).map(peerOf).includes(peer))
  const sole = groups.filter(
    ({ configuration }) => !isQuorum(configuration, (member) => seen.has(peerOf(member))),
  )
  return { votes: groups.map(({ name }) => name), sole: sole.map(({ name }) => name) }
}
