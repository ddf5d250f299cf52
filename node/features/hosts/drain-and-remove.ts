/**
 * Drains and removes peers, in an order in which no group loses its majority on the way:
 *
 *   member ──peer-drain──▶ draining: it gets no new votes and no new VMs, and other peers take over its votes
 *          ──it has no votes──▶ other hosts take its sole copies (hand-over.ts)
 *          ──peer-remove──▶ removed: other peers refuse its connections once they have applied the entry
 *
 * A removal checks for VMs again after the drain, because a VM may already have been moving to the peer.
 *
 * `--force` skips what a dead peer cannot do: its votes are replaced afterwards, and its VMs are listed as orphans. A
 * removed peer keeps its grants and disks (design.md, section 3), and may join again with a new token.
 */
import type { Failure } from '../../../protocols/errors.ts'
import { must, ok, refuse, refuseIf } from '../../../protocols/outcome.ts'
import { attempt, type Routine, sleep } from '../../base/routine.ts'
import { isRemoved, peersOfSite } from '../../state/mesh.ts'
import { isTrusted } from '../../state/access/site-rights.ts'
import { askHere } from '../../toolkit/ask.ts'
import { votesOf } from '../mesh/raft-handlers.ts'
import { changeMesh, proposeMesh, tryToCatchUp } from '../../toolkit/logs.ts'
import {
  connectedOf,
  findPeer,
  findTarget,
  type FoundHost,
  type FoundPeer,
  namingPeers,
  uniqueNameOf,
} from '../../toolkit/lookup.ts'
import { askSite } from '../../toolkit/ask-site.ts'
import { showPeer } from '../mesh/show.ts'
import { planMoves } from '../moves/plans/plans.ts'
import type { Answer } from '../../rpc/operations.ts'
import type { PeerView, RemovalView } from '../../rpc/views.ts'
import { refusal } from '../../state/volumes.ts'
import { ASK_MS, findListed, findStored, INVENTORY, type Listed, NAMED_MAX } from './inventory.ts'
import { lacksRole } from '../../toolkit/own-rights.ts'
import { findStolen, showTheft } from './stolen.ts'
import { hasVoteHeir, NO_HEIR } from '../mesh/vote-heirs.ts'
import { findWitnessed } from '../mesh/site-witness.ts'
import type { Context, Handlers } from './context.ts'
import type { MeshCommand } from '../../state/mesh-machine.ts'
import { findDue } from './hand-over.ts'
import { namesOf } from './sole-copies.ts'

/** The timeout for new voters to catch up, maybe from a snapshot over a slow link, and to be promoted. */
const HAND_OFF_MS = 60_000
const POLL_MS = 200
/**
 * The time that one request waits for other hosts to take the data that only the leaving peer stores. The command then
 * repeats the request.
 */
const COPIES_MS = 20_000

export const DRAIN_AND_REMOVE = {
  ...INVENTORY,

  *'peer.drain'(context, { params: { name, undo, dryRun, handOver, moveTo } }) {
    const peer = yield* findCurrentPeer(context, name)
    // The destination is checked before the drain, so that a wrong name changes nothing.
    if (moveTo !== undefined && must(findTarget(context, moveTo)).host === peer.id)
      refuse({ code: 'USAGE', why: `--to ${moveTo}: the VMs are to leave ${peer.name}` })
    if (dryRun) {
      yield* rehearseDrain(context, peer, !undo)
      const groups = undo ? [] : yield* findStuckVotes(context, peer)
      return {
        ...(yield* showHeld(context, peer)),
        ...(groups.length > 0 && { keepsVotes: { groups, why: NO_HEIR } }),
      }
    }
    if (handOver) {
      yield* waitForHandOver(context, peer, 'drain')
      return viewOf(context, peer)
    }
    if (undo) return yield* undoDrain(context, peer)
    const drained = yield* drain(context, peer)
    if (isSiteSilent(context, peer)) {
      const why =
        'the drain is recorded, but no peer of its site answers; they take its votes over when they are back'
      refuse(votesHeld(context, peer, [`site/${peer.site}`], why))
    }
    return moveTo === undefined ? drained : yield* moveVmsAway(context, drained, moveTo)
  },

  *'peer.remove'(context, { params: { name, dryRun, stolenMs, ...params } }) {
    yield* tryToCatchUp(context, 'mesh')
    const { host: peer, namesake } =
      stolenMs === undefined || name === 'self'
        ? { host: peerNamed(context, name) }
        : findStolen(context, name)
    const force = params.force || stolenMs !== undefined
    if (peer.siteId !== context.config.identity.site)
      refuseIf(lacksRole(context, 'peer remove', 'operator', peer.siteId))
    if (stolenMs !== undefined) checkTheft(context, peer)
    if (stolenMs !== undefined && isRemoved(context.agreement.mesh.state, peer.id))
      return { ...(yield* declareStolen(context, peer, stolenMs, dryRun)), ...(namesake && { namesake }) }
    const listed = yield* findListed(context, peer)
    if (Object.keys(context.agreement.mesh.state.peers).every((id) => id === context.config.identity.peer))
      return yield* endMesh(context, peer, listed, { dryRun, force })
    if (!force) checkUnused(context, peer, listed)
    if (!force) yield* checkVotes(context, peer)
    // The real removal waits for an heir instead, because another peer may be leaving or starting right now.
    const stuck = dryRun && !force ? yield* findStuckVotes(context, peer) : []
    if (stuck.length > 0) refuse(votesHeld(context, peer, stuck, NO_HEIR))
    const ending = { orphans: listed.vms.length, idle: !force, stolenMs, labels: listed.labels }
    if (dryRun) yield* changeMesh(context, removalOf(context, peer, ending), dryRun)
    const witnessed = yield* findWitnessed(context, peer)
    const votes = witnessed.length > 0 && { witnessOf: witnessed }
    if (!force && !dryRun) return { ...(yield* drainAndRemove(context, peer, listed)), ...votes }
    const stored = yield* listSoleCopies(context, peer)
    const view = { ...removalView(context, peer, listed, stored), ...votes }
    if (!force) return view
    const sole = yield* findGroups(context, peer, 'sole')
    // A leaderless site is always listed, because a host that joined after the site lost its leader does not know the
    // site's voters.
    const unled = listed.site === 'leaderless' && hasNeighbours(context, peer) ? [`site/${peer.site}`] : []
    const stolen = stolenMs !== undefined && { stolen: yield* showTheft(context, peer.id, stolenMs) }
    if (!dryRun) yield* endAdmission(context, peer, ending)
    return { ...view, leaderless: [...new Set([...sole, ...unled])], ...stolen }
  },

  /** Tells another peer in which groups a peer votes. Only the peers of a site know that site's voters. */
  'peer.votes': (context, { params }) => votesOf(context, params.name),
} satisfies Handlers

function* findCurrentPeer(context: Context, typed: string): Routine<FoundPeer> {
  yield* tryToCatchUp(context, 'mesh')
  return peerNamed(context, typed)
}

const peerNamed = (context: Context, typed: string): FoundPeer =>
  must(findPeer(context, typed === 'self' ? context.config.identity.peer : typed))

/** Ends what a host has admitted that was removed or replaced before its theft was known. */
function* declareStolen(
  context: Context,
  host: FoundHost,
  stolenMs: number,
  dryRun: boolean,
): Routine<RemovalView> {
  const view = {
    ...namingPeers(context, { peer: host.id }),
    peerId: host.id,
    site: host.site,
    orphans: [],
    leaderless: [],
    removedAt: new Date(host.removal?.atMs ?? 0).toISOString(),
    stolen: yield* showTheft(context, host.id, stolenMs),
  }
  yield* changeMesh(context, removalOf(context, host, { orphans: 0, idle: false, stolenMs }), dryRun)
  return view
}

function checkTheft(context: Context, { id, name }: FoundPeer): void {
  refuseIf(lacksRole(context, 'peer remove --stolen', 'admin'))
  if (id === context.config.identity.peer)
    refuse({ code: 'USAGE', why: `${name} is this peer`, next: 'the same command on a host that you trust' })
}

/**
 * Returns the VMs, volumes and sole copies (data stored nowhere else) that a peer still holds. A command polls this
 * several times a second while VMs and volumes leave, so the search for sole copies runs only after they have left.
 */
function* showHeld(context: Context, peer: FoundPeer): Routine<Answer<'peer.drain'>> {
  const { vms, volumes } = yield* findListed(context, peer)
  const copies = vms.length + volumes.length > 0 ? undefined : yield* listSoleCopies(context, peer)
  const held = { holds: vms.slice(0, NAMED_MAX), ...keeping(volumes), ...(copies && { copies }) }
  return { ...viewOf(context, peer), ...held }
}

/** Returns the names of the data that only the given peer stores, or `undefined` if that peer cannot tell. */
function* listSoleCopies(context: Context, { id }: FoundPeer): Routine<string[] | undefined> {
  const stored = yield* attempt(findStored(context, id, {}))
  return stored.ok ? stored.value?.copies : undefined
}

function* moveVmsAway(context: Context, peer: PeerView, to: string): Routine<Answer<'peer.drain'>> {
  const vms = yield* askHere(context, 'vm.list', { whole: true })
  const names = vms.filter(({ hostId }) => hostId === peer.id).map(({ id }) => id)
  if (names.length === 0) return peer
  const started = yield* attempt(
    planMoves(context, { names, to, mode: 'auto', isEager: false, drains: peer }),
  )
  if (!started.ok && started.failure.code === 'UNSUPPORTED') return peer
  return { ...peer, ...must(started) }
}

const keeping = (volumes: readonly string[]): { volumes?: string[] } =>
  volumes.length === 0 ? {} : { volumes: volumes.slice(0, NAMED_MAX) }

function votesHeld(context: Context, { id }: FoundPeer, groups: string[], why: string): Failure {
  return { code: 'VOTES_HELD', peer: uniqueNameOf(context, id), groups, why }
}

/**
 * Returns whether the peer shares a remote site with other peers, and no peer of that site is connected. The hand-over
 * of its votes then cannot be confirmed.
 */
const isSiteSilent = (context: Context, peer: FoundPeer): boolean =>
  peer.siteId !== context.config.identity.site &&
  hasNeighbours(context, peer) &&
  connectedOf(context, peer.siteId).length === 0

const hasNeighbours = ({ agreement }: Context, { siteId }: FoundPeer): boolean =>
  peersOfSite(agreement.mesh.state, siteId).length > 1

/**
 * Returns the groups in which a peer votes, as far as connected peers know. Groups in which no other peer could vote
 * are left out.
 */
function* findVotes(context: Context, peer: FoundPeer): Routine<string[]> {
  const { state } = context.agreement.mesh
  const hasOthers = Object.keys(state.peers).some((other) => other !== peer.id && isTrusted(state, other))
  const groups = yield* findGroups(context, peer, 'votes')
  return groups.filter((group) => group !== 'mesh' || hasOthers)
}

/** Returns the groups in which a peer votes, and in which no other peer could take over that vote at present. */
function* findStuckVotes(context: Context, peer: FoundPeer): Routine<string[]> {
  const lacksHeir = (group: string): boolean =>
    !hasVoteHeir(context, [peer.id], group === 'mesh' ? undefined : peer.siteId)
  const mayBeStuck = lacksHeir('mesh') || (hasNeighbours(context, peer) && lacksHeir('site'))
  return mayBeStuck ? (yield* findVotes(context, peer)).filter(lacksHeir) : []
}

/**
 * Returns the groups in which a peer votes (`votes`), or the groups that lose their majority without it (`sole`), as
 * far as connected peers know. A site's group counts only if the site has other peers.
 */
function* findGroups(context: Context, peer: FoundPeer, which: 'votes' | 'sole'): Routine<string[]> {
  const groups = [...votesOf(context, peer.id)[which]]
  const isShared = hasNeighbours(context, peer)
  if (peer.siteId !== context.config.identity.site && (which === 'votes' || isShared)) {
    const site = { id: peer.siteId, name: peer.site }
    const terms = { about: peer.id, timeoutMs: ASK_MS }
    const there = yield* attempt(askSite(context, site, 'peer.votes', { name: peer.id }, terms))
    if (there.ok) groups.push(...(there.value[which] ?? []))
    // A site that is connected and has not answered is listed too, because its Raft group may still need the peer's
    // vote.
    else if (which === 'votes' && !isSiteSilent(context, peer)) groups.push(`site/${peer.site}`)
  }
  return [...new Set(groups)].filter((group) => group === 'mesh' || isShared)
}

/** @throws GodwitError NOT_FOUND if the peer was removed while others took over its votes. */
const viewOf = (context: Context, { id, name }: FoundPeer): PeerView =>
  context.agreement.mesh.state.peers[id] === undefined
    ? refuse({ code: 'NOT_FOUND', what: 'peer', name })
    : showPeer(context, id)

/** Drains a peer, and waits until other peers have taken over its votes. */
function* drain(context: Context, peer: FoundPeer): Routine<PeerView> {
  const { clock } = context.ports
  yield* proposeMesh(context, { kind: 'peer-drain', peer: peer.id, draining: true })
  const untilMs = clock.nowMs() + HAND_OFF_MS
  for (;;) {
    const groups = yield* findVotes(context, peer)
    if (groups.length === 0) return viewOf(context, peer)
    if (clock.nowMs() >= untilMs)
      refuse(votesHeld(context, peer, groups, `no other peer took them over in ${HAND_OFF_MS / 1_000} s`))
    yield* sleep(POLL_MS)
  }
}

/**
 * Fails as the beginning or the end of a drain would. A peer that is already drained passes, because a restart and
 * `--move-vms` of every release use this dry run to read what that peer still holds.
 */
function* rehearseDrain(context: Context, peer: FoundPeer, draining: boolean): Routine {
  if (draining && context.agreement.mesh.state.peers[peer.id]?.draining) return
  yield* changeMesh(context, { kind: 'peer-drain', peer: peer.id, draining }, true)
  if (draining && isSiteSilent(context, peer))
    refuse(votesHeld(context, peer, [`site/${peer.site}`], 'no peer of its site answers'))
}

function* undoDrain(context: Context, peer: FoundPeer): Routine<PeerView> {
  yield* proposeMesh(context, { kind: 'peer-drain', peer: peer.id, draining: false })
  // The leader answers before this peer has applied the entry, so this peer catches up before it builds the view.
  yield* tryToCatchUp(context, 'mesh')
  return viewOf(context, peer)
}

/**
 * Waits until a drained peer has handed over the data of which it has the only copies. Returns the copies that may stay
 * on that peer, or `undefined` if the peer cannot tell.
 */
function* waitForHandOver(
  context: Context,
  { id }: FoundPeer,
  handOver: 'drain' | 'removal',
): Routine<string[] | undefined> {
  const { clock } = context.ports
  const peer = uniqueNameOf(context, id)
  const untilMs = clock.nowMs() + COPIES_MS
  for (let hasBegun = false; ; hasBegun = true) {
    const stored = yield* findStored(context, id, { handOver })
    if (stored === undefined && !hasBegun) return undefined
    const { copies, isBusy, why } = stored ?? refuse({ code: 'PEER_UNREACHABLE', peer, afterMs: 0 })
    if (why !== undefined) refuse({ code: 'LAST_COPIES', peer, copies: copies.slice(0, 8), why })
    if (!isBusy) return copies
    if (clock.nowMs() >= untilMs) refuse({ code: 'HANDING_OVER', peer })
  }
}

/**
 * Refuses the removal of a peer that still holds VMs, volumes or the last copy of lost data. Such a peer can only be
 * removed by force.
 */
function checkUnused(context: Context, { id }: FoundPeer, { remains, vms, volumes }: Listed): void {
  const peer = uniqueNameOf(context, id)
  if (vms.length > 0) refuse({ code: 'PEER_IN_USE', peer, vms: vms.slice(0, NAMED_MAX) })
  if (volumes[0] !== undefined) refuse(refusal(volumes[0], 'kept', peer))
  const why = 'no other host that answers has that data, so start the missing host first'
  if (remains.length > 0) refuse({ code: 'LAST_COPIES', peer, copies: remains.slice(0, 8), why })
}

/** Refuses the removal of a voter that is not connected, because it cannot hand its votes over. */
function* checkVotes(context: Context, peer: FoundPeer): Routine {
  const { observation, ports } = context
  const groups = yield* findVotes(context, peer)
  const isConnected = peer.id === ports.transport.self || observation.liveness.reaches(peer.id)
  if (groups.length > 0 && !isConnected)
    refuse(votesHeld(context, peer, groups, `${uniqueNameOf(context, peer.id)} is not connected`))
}

/**
 * Lets the last peer of a mesh leave. No entry is proposed, because no other peer would read it. VMs and volumes
 * prevent this even with `force`, because no mesh would be left that this peer could join to get them back.
 */
function* endMesh(
  context: Context,
  peer: FoundPeer,
  listed: Listed,
  { dryRun, force }: { readonly dryRun: boolean; readonly force: boolean },
): Routine<RemovalView> {
  const vms = listed.vms.slice(0, NAMED_MAX)
  const next = `the mesh ends with its last peer, so back up what you need, and then: godwit vm delete ${vms.slice(0, 8).join(' ')}`
  if (vms.length > 0) refuse({ code: 'PEER_IN_USE', peer: peer.name, vms, next })
  if (listed.site !== 'confirmed') refuse({ code: 'NO_LEADER', group: `site/${peer.site}`, afterMs: 0 })
  checkUnused(context, peer, force ? { ...listed, remains: [] } : listed)
  const copies = namesOf((yield* findDue(context, 'removal')).filter(({ kind }) => kind !== 'image'))
  const why = 'the mesh ends with its last peer'
  if (copies.length > 0 && !force)
    refuse({ code: 'LAST_COPIES', peer: peer.name, copies: copies.slice(0, 8), why })
  if (!dryRun) context.removal.answered(ok(undefined))
  return { ...removalView(context, peer, listed, copies), lastOf: 'mesh' }
}

function* drainAndRemove(context: Context, peer: FoundPeer, listed: Listed): Routine<RemovalView> {
  const wasDraining = context.agreement.mesh.state.peers[peer.id]?.draining === true
  yield* drain(context, peer)
  // The drained peer gets no more VMs, so the check for VMs that follows is final.
  const removed = yield* attempt(removeDrained(context, peer, listed))
  // If the peer's VMs or data prevent the removal, the drain is undone so that the peer may get VMs again.
  const isKept = !removed.ok && ['PEER_IN_USE', 'LAST_COPIES'].includes(removed.failure.code)
  if (isKept && !wasDraining) yield* attempt(undoDrain(context, peer))
  return must(removed)
}

function* removeDrained(context: Context, peer: FoundPeer, listed: Listed): Routine<RemovalView> {
  checkUnused(context, peer, yield* findListed(context, peer))
  const stored = yield* waitForHandOver(context, peer, 'removal')
  const view = removalView(context, peer, listed, stored)
  yield* endAdmission(context, peer, { orphans: 0, idle: true })
  return view
}

const removalView = (context: Context, peer: FoundPeer, listed: Listed, stored?: string[]): RemovalView => ({
  ...namingPeers(context, { peer: peer.id }),
  peerId: peer.id,
  site: peer.site,
  orphans: listed.vms.slice(0, NAMED_MAX),
  leaderless: [],
  ...keeping(listed.volumes),
  copies: [...listed.remains, ...(stored ?? [])],
  ...(!hasNeighbours(context, peer) && { lastOf: 'site' as const }),
  isComplete: stored !== undefined && listed.site === 'confirmed',
})

type Ending = {
  readonly orphans: number
  readonly idle: boolean
  readonly stolenMs?: number | undefined
  readonly labels?: Listed['labels']
}

const removalOf = (
  { observation, ports }: Context,
  peer: FoundPeer,
  { orphans, idle, labels, stolenMs }: Ending,
): MeshCommand => ({
  kind: 'peer-remove',
  peer: peer.id,
  nowMs: observation.time().nowMs,
  orphans,
  ...(stolenMs !== undefined && { stolenMs }),
  ...(labels && { labels }),
  by: ports.transport.self,
  revokes: true,
  ...(idle && { idle: true }),
})

function* endAdmission(context: Context, peer: FoundPeer, ending: Ending): Routine {
  const { ports, removal } = context
  const { self } = ports.transport
  const isSelf = peer.id === self
  if (isSelf) removal.leaving()
  const outcome = yield* attempt(proposeMesh(context, removalOf(context, peer, ending)))
  if (isSelf) removal.answered(outcome)
  must(outcome)
}
