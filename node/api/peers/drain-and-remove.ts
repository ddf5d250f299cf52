/**
 * Drains and removes peers, in an order in which no group loses its majority on the way:
 *
 *   member ──peer-drain──▶ draining: it gets no new votes and no new VMs, and other peers take over its votes
 *          ──it has no votes──▶ ──peer-remove──▶ removed: other peers refuse its connections once they have applied the entry
 *
 * A removal checks for VMs again after the drain, because one may have been on its way to the peer before.
 *
 * `--force` skips what a dead peer cannot do: its votes are replaced afterwards, and its VMs are listed as orphans. A removed peer keeps its
 * grants and disks (DESIGN section 3), and may join again with a new token.
 */
import type { Failure } from '../../../protocols/errors.ts'
import { MOVES_ACROSS_RECOVERIES, REMOVED_TOKENS, REMOVERS } from '../../../protocols/features.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { type Done, failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import { peersOfSite, siteNamed } from '../../state/mesh.ts'
import type { Context } from '../context.ts'
import { neededVotesOf, votesOf, withCurrent } from '../raft-handlers.ts'
import { findPeer, type FoundPeer, namingPeers, uniqueNameOf } from '../lookup.ts'
import { showPeer } from '../show.ts'
import { startMoves } from '../jobs/plans.ts'
import type { Answer, Asked, CallOf, Params } from '../../rpc/operations.ts'
import type { PeerView, RemovalView } from '../../rpc/views.ts'
import { peerToMoveTo } from '../moves/move.ts'

/** For new voters to catch up, maybe by a snapshot over a slow link, and to be voted in. */
const HAND_OFF_MS = 60_000
const POLL_MS = 200
const ASK_MS = 2_000
/** VMs in one answer. */
const NAMED_MAX = 256

export function drainPeer(context: Context, { params, done }: CallOf<'peer.drain'>): void {
  const { name, undo, dryRun, moveTo } = params
  withCurrent(context, ['mesh'], () => {
    const peer = peerNamed(context, name)
    if (!peer.ok) return done(peer)
    const wrong = moveTo === undefined ? undefined : whyNoTarget(context, peer.value, moveTo)
    if (wrong !== undefined) return done(failed(wrong))
    const holding = (vms: string[]): void =>
      done(ok({ ...showPeer(context, peer.value.id), holds: vms.slice(0, NAMED_MAX) }))
    if (dryRun) return findVmsOf(context, peer.value, holding)
    drain(context, peer.value, !undo, (drained) => {
      if (!drained.ok || undo) return done(drained)
      if (!isSiteSilent(context, peer.value))
        return moveTo === undefined ? done(drained) : moveVmsAway(context, drained.value, moveTo, done)
      const why =
        'the drain is recorded, but no peer of its site answers; they take its votes over when they are back'
      done(
        failed({
          code: 'VOTES_HELD',
          peer: uniqueNameOf(context, peer.value.id),
          groups: [`site/${peer.value.site}`],
          why,
        }),
      )
    })
  })
}

/** Checked before the drain, so that a wrong name changes nothing. */
function whyNoTarget(context: Context, { id, name }: FoundPeer, to: string): Failure | undefined {
  if (to === 'auto' || siteNamed(context.agreement.mesh.state, to) !== undefined) return undefined
  const target = peerToMoveTo(context, to)
  if (!target.ok) return target.failure
  return target.value.id === id
    ? { code: 'USAGE', why: `--to ${to}: the VMs are to leave ${name}` }
    : undefined
}

function moveVmsAway(context: Context, peer: PeerView, to: string, done: Done<Answer<'peer.drain'>>): void {
  context.rpc.callLocal('vm.list', { whole: true }, (listed) => {
    if (!listed.ok) return done(listed)
    const names = listed.value.filter(({ hostId }) => hostId === peer.id).map(({ id }) => id)
    if (names.length === 0) return done(ok(peer))
    startMoves(context, { names, to, mode: 'auto', isEager: false, drains: peer }, (started) => {
      if (started.ok) done(ok({ ...peer, ...started.value }))
      else done(started.failure.code === 'UNSUPPORTED' ? ok(peer) : started)
    })
  })
}

export function removePeer(context: Context, { params, done }: CallOf<'peer.remove'>): void {
  withCurrent(context, ['mesh'], () => {
    const peer = peerNamed(context, params.name)
    if (!peer.ok) return done(peer)
    findVmsOf(context, peer.value, (vms) => remove(context, peer.value, vms, params, done))
  })
}

/** Between peers: the votes of a peer, which only its site knows. */
export function showPeerVotes(context: Context, { params: { name }, done }: CallOf<'peer.votes'>): void {
  done(ok({ votes: votesOf(context, name), sole: neededVotesOf(context, name) }))
}

/** Between peers: the VMs of a peer, which only its site knows. */
export function showPeerVms(context: Context, { params: { name }, done }: CallOf<'peer.lives'>): void {
  withCurrent(context, ['site'], () => done(ok({ vms: vmsOn(context, name) })))
}

const peerNamed = (context: Context, typed: string): Outcome<FoundPeer> =>
  findPeer(context, typed === 'self' ? context.config.identity.peer : typed)

/** Whether no peer can say that the other peers of a site have taken over the votes of this one. */
function isSiteSilent({ agreement, config, ports }: Context, { siteId }: FoundPeer): boolean {
  const peers = peersOfSite(agreement.mesh.state, siteId)
  const connected = new Set(ports.transport.connected())
  return siteId !== config.identity.site && peers.length > 1 && !peers.some((id) => connected.has(id))
}

/** By the site's log: the VMs of a host, and those that move to it within the site. */
const vmsOn = ({ agreement }: Context, host: PeerId): string[] =>
  Object.values(agreement.site.state.vms)
    .filter((vm) => vm.host === host || vm.move?.host === host)
    .map(({ name }) => name)
    .toSorted()

/** VMs that move to a peer from other sites. */
const vmsMovingTo = ({ agreement }: Context, peer: PeerId): string[] =>
  Object.values(agreement.mesh.state.moves)
    .filter(({ host, state }) => host === peer && state === 'intended')
    .map(({ name }) => name)

/**
 * Names of all VMs on a peer or on their way to it: from the site's log if it is this site's, else from a peer of that site, else from the
 * site's last digest.
 */
function findVmsOf(context: Context, peer: FoundPeer, answer: (vms: string[]) => void): void {
  const { config, observation } = context
  const done = (vms: string[]): void =>
    answer([...new Set([...vms, ...vmsMovingTo(context, peer.id)])].toSorted())
  if (peer.siteId === config.identity.site)
    return withCurrent(context, ['site'], () => done(vmsOn(context, peer.id)))
  const published = (): string[] =>
    (observation.digest(peer.siteId)?.digest.vms ?? [])
      .filter(({ host }) => host === peer.id)
      .map(({ name }) => name)
      .toSorted()
  askSiteOf(context, peer, 'peer.lives', (outcome) => done(outcome.ok ? outcome.value.vms : published()))
}

/** Groups in which a peer votes, as far as connected peers know, without those in which no other peer could vote. */
function findVotes(context: Context, peer: FoundPeer, done: (groups: string[]) => void): void {
  const { agreement, config } = context
  const mesh = agreement.mesh.state
  const alone = peersOfSite(mesh, peer.siteId).length === 1
  const here = votesOf(context, peer.id)
  const transferable = (groups: readonly string[]): string[] =>
    [...new Set(groups)].filter((group) => (group === 'mesh' ? Object.keys(mesh.peers).length > 1 : !alone))
  if (peer.siteId === config.identity.site) return done(transferable(here))
  askSiteOf(context, peer, 'peer.votes', (outcome) =>
    done(transferable([...here, ...(outcome.ok ? outcome.value.votes : [])])),
  )
}

/** Asks the peers of a peer's site one after another, and the peer itself last, because it may be dead. */
function askSiteOf<M extends 'peer.votes' | 'peer.lives'>(
  { agreement, rpc, ports }: Context,
  peer: FoundPeer,
  method: M,
  done: Done<Answer<M>>,
): void {
  const connected = new Set(ports.transport.connected())
  const peers = peersOfSite(agreement.mesh.state, peer.siteId)
    .filter((id) => connected.has(id))
    .toSorted((a, b) => Number(a === peer.id) - Number(b === peer.id))
  const ask = (index: number): void => {
    const to = peers[index]
    if (to === undefined) return done(failed({ code: 'PEER_UNREACHABLE', peer: peer.site, afterMs: 0 }))
    const next: Done<Answer<M>> = (outcome) => (outcome.ok ? done(outcome) : ask(index + 1))
    rpc.call(to, method, { name: peer.id } as Asked<M>, next, { timeoutMs: ASK_MS })
  }
  ask(0)
}

/** NOT_FOUND if the peer was removed while others took over its votes. */
const viewOf = (context: Context, { id, name }: FoundPeer): Outcome<PeerView> =>
  context.agreement.mesh.state.peers[id] === undefined
    ? failed({ code: 'NOT_FOUND', what: 'peer', name })
    : ok(showPeer(context, id))

/** `done` once other peers have taken over the votes. */
function drain(context: Context, peer: FoundPeer, draining: boolean, done: Done<PeerView>): void {
  const { agreement } = context
  agreement.proposeMesh({ kind: 'peer-drain', peer: peer.id, draining }, (outcome) => {
    if (!outcome.ok) return done(outcome)
    // The leader answers before this peer has applied the entry.
    if (!draining) return withCurrent(context, ['mesh'], () => done(viewOf(context, peer)))
    waitForVotes(context, peer, (failure) =>
      done(failure === undefined ? viewOf(context, peer) : failed(failure)),
    )
  })
}

function waitForVotes(context: Context, peer: FoundPeer, done: (failure: Failure | undefined) => void): void {
  const { ports } = context
  const untilMs = ports.clock.nowMs() + HAND_OFF_MS
  const check = (): void =>
    findVotes(context, peer, (groups) => {
      if (groups.length === 0) return done(undefined)
      if (ports.clock.nowMs() >= untilMs) {
        const why = `no other peer took them over in ${HAND_OFF_MS / 1_000} s`
        return done({ code: 'VOTES_HELD', peer: uniqueNameOf(context, peer.id), groups, why })
      }
      ports.clock.after(POLL_MS, check)
    })
  check()
}

function remove(
  context: Context,
  peer: FoundPeer,
  vms: readonly string[],
  { force, dryRun }: Params<'peer.remove'>,
  done: Done<RemovalView>,
): void {
  const { ports } = context
  if (vms.length > 0 && !force) {
    return done(
      failed({ code: 'PEER_IN_USE', peer: uniqueNameOf(context, peer.id), vms: vms.slice(0, NAMED_MAX) }),
    )
  }
  if (force) {
    return findLeaderless(context, peer, (leaderless) => {
      const view = {
        ...namingPeers(context, { peer: peer.id }),
        peerId: peer.id,
        orphans: vms.slice(0, NAMED_MAX),
        leaderless,
      }
      if (dryRun) done(ok(view))
      else endAdmission(context, peer, { orphans: vms.length, idle: false }, view, done)
    })
  }
  const view = {
    ...namingPeers(context, { peer: peer.id }),
    peerId: peer.id,
    orphans: vms.slice(0, NAMED_MAX),
    leaderless: [],
  }
  if (dryRun) return done(ok(view))
  const wasDraining = context.agreement.mesh.state.peers[peer.id]?.draining === true
  findVotes(context, peer, (groups) => {
    const isConnected = peer.id === ports.transport.self || ports.transport.connected().includes(peer.id)
    if (groups.length > 0 && !isConnected) {
      const why = `${uniqueNameOf(context, peer.id)} is not connected`
      return done(failed({ code: 'VOTES_HELD', peer: uniqueNameOf(context, peer.id), groups, why }))
    }
    drain(context, peer, true, (drained) => {
      if (!drained.ok) return done(drained)
      // From here on the peer gets no more VMs.
      findVmsOf(context, peer, (left) => {
        if (left.length === 0) return endAdmission(context, peer, { orphans: 0, idle: true }, view, end)
        end(
          failed({
            code: 'PEER_IN_USE',
            peer: uniqueNameOf(context, peer.id),
            vms: left.slice(0, NAMED_MAX),
          }),
        )
      })
    })
  })

  /** A peer that is not removed because of its VMs may get new ones again. */
  function end(outcome: Outcome<RemovalView>): void {
    const isKept = !outcome.ok && outcome.failure.code === 'PEER_IN_USE'
    if (!isKept || wasDraining) return done(outcome)
    drain(context, peer, false, () => done(outcome))
  }
}

function endAdmission(
  context: Context,
  peer: FoundPeer,
  { orphans, idle }: { readonly orphans: number; readonly idle: boolean },
  view: RemovalView,
  done: Done<RemovalView>,
): void {
  const { agreement, ports, removal } = context
  const { self } = ports.transport
  const isSelf = peer.id === self
  if (isSelf) removal.leaving()
  const nowMs = ports.clock.wallMs()
  agreement.proposeMesh(
    {
      kind: 'peer-remove',
      peer: peer.id,
      nowMs,
      orphans,
      ...(agreement.mesh.level >= REMOVERS && { by: self }),
      ...(agreement.mesh.level >= REMOVED_TOKENS && { revokes: true }),
      ...(idle && agreement.mesh.level >= MOVES_ACROSS_RECOVERIES && { idle: true }),
    },
    (outcome) => {
      if (isSelf) removal.answered(outcome)
      done(outcome.ok ? ok(view) : outcome)
    },
  )
}

/** Groups with other peers that lose their majority without this one, as far as connected peers know. */
function findLeaderless(context: Context, peer: FoundPeer, done: (groups: string[]) => void): void {
  const { agreement, config } = context
  const others = peersOfSite(agreement.mesh.state, peer.siteId).length > 1
  const held = (groups: readonly string[]): string[] =>
    [...new Set(groups)].filter((group) => group === 'mesh' || others)
  const here = neededVotesOf(context, peer.id)
  if (!others || peer.siteId === config.identity.site) return done(held(here))
  askSiteOf(context, peer, 'peer.votes', (outcome) =>
    done(held([...here, ...(outcome.ok ? (outcome.value.sole ?? []) : [])])),
  )
}
