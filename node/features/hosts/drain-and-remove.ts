/**
 * Drains and removes peers, in an order in which no group loses its majority on the way:
 *
 *   member ──peer-drain──▶ draining: it gets no new votes and no new VMs, and other peers take over its votes
 *          ──it has no votes──▶ other hosts take its sole copies (node/features/hosts/)
 *          ──peer-remove──▶ removed: other peers refuse its connections once they have applied the entry
 *
 * A removal checks for VMs again after the drain, because one may have been on its way to the peer before.
 *
 * `--force` skips what a dead peer cannot do: its votes are replaced afterwards, and its VMs are listed as orphans. A removed peer keeps its
 * grants and disks (DESIGN section 3), and may join again with a new token.
 */
import type { Failure } from '../../../protocols/errors.ts'
import { MOVES_ACROSS_RECOVERIES, REMOVED_TOKENS, REMOVERS } from '../../../protocols/features.ts'
import { type Done, failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import { peersOfSite } from '../../state/mesh.ts'
import type { Context, HandlersCb } from '../../toolkit/context.ts'
import { votesOf } from '../mesh/raft-handlers.ts'
import { withCurrent } from '../../toolkit/old/logs.ts'
import {
  connectedOf,
  findPeer,
  findTarget,
  type FoundPeer,
  namingPeers,
  uniqueNameOf,
} from '../../toolkit/lookup.ts'
import { showPeer } from '../mesh/show.ts'
import { askSite } from '../../toolkit/old/ask-site.ts'
import { startMovesCb } from '../moves/plans/plans.ts'
import type { Answer, Params } from '../../rpc/operations.ts'
import type { PeerView, RemovalView } from '../../rpc/views.ts'
import { refusal } from '../../state/volumes.ts'
import { ASK_MS, findListed, findStored, INVENTORY, type Listed, NAMED_MAX } from './inventory.ts'

/** For new voters to catch up, maybe by a snapshot over a slow link, and to be voted in. */
const HAND_OFF_MS = 60_000
const POLL_MS = 200
/** One request waits this long for a hand-over, and the command repeats it. */
const COPIES_MS = 20_000

export const DRAIN_AND_REMOVE = {
  ...INVENTORY,

  'peer.drain'(context, { params, done }) {
    const { name, undo, dryRun, handOver, moveTo } = params
    withCurrent(context, ['mesh'], () => {
      const peer = peerNamed(context, name)
      if (!peer.ok) return done(peer)
      // Checked before the drain, so that a wrong name changes nothing.
      const target = moveTo === undefined ? undefined : findTarget(context, moveTo)
      if (target?.ok === false) return done(target)
      if (target?.value.host === peer.value.id)
        return done(failed({ code: 'USAGE', why: `--to ${moveTo}: the VMs are to leave ${peer.value.name}` }))
      if (dryRun) return showHeld(context, peer.value, done)
      if (handOver)
        return waitForCopies(context, peer.value, 'drain', (left) =>
          done(left.ok ? viewOf(context, peer.value) : left),
        )
      drain(context, peer.value, !undo, (drained) => {
        if (!drained.ok || undo) return done(drained)
        if (!isSiteSilent(context, peer.value))
          return moveTo === undefined ? done(drained) : moveVmsAway(context, drained.value, moveTo, done)
        const why =
          'the drain is recorded, but no peer of its site answers; they take its votes over when they are back'
        done(votesHeld(context, peer.value, [`site/${peer.value.site}`], why))
      })
    })
  },

  'peer.remove'(context, { params, done }) {
    withCurrent(context, ['mesh'], () => {
      const peer = peerNamed(context, params.name)
      if (!peer.ok) return done(peer)
      findListed(context, peer.value, (listed) => remove(context, peer.value, listed, params, done))
    })
  },

  /** Between peers: the votes of a peer, which only its site knows. */
  'peer.votes': (context, { params, done }) => done(ok(votesOf(context, params.name))),
} satisfies HandlersCb

/** A command asks this several times a second while VMs and volumes leave, so the stores are searched only after that. */
function showHeld(context: Context, peer: FoundPeer, done: Done<Answer<'peer.drain'>>): void {
  findListed(context, peer, ({ vms, volumes }) => {
    const answer = (copies?: string[]): void => {
      const view = viewOf(context, peer)
      const held = { holds: vms.slice(0, NAMED_MAX), ...keeping(volumes), ...(copies && { copies }) }
      done(view.ok ? ok({ ...view.value, ...held }) : view)
    }
    if (vms.length + volumes.length > 0) return answer()
    findStored(context, peer.id, {}, (stored) => answer(stored.ok ? stored.value?.copies : undefined))
  })
}

function moveVmsAway(context: Context, peer: PeerView, to: string, done: Done<Answer<'peer.drain'>>): void {
  context.rpc.callLocal('vm.list', { whole: true }, (listed) => {
    if (!listed.ok) return done(listed)
    const names = listed.value.filter(({ hostId }) => hostId === peer.id).map(({ id }) => id)
    if (names.length === 0) return done(ok(peer))
    startMovesCb(context, { names, to, mode: 'auto', isEager: false, drains: peer }, (started) => {
      if (started.ok) done(ok({ ...peer, ...started.value }))
      else done(started.failure.code === 'UNSUPPORTED' ? ok(peer) : started)
    })
  })
}

const keeping = (volumes: readonly string[]): { volumes?: string[] } =>
  volumes.length === 0 ? {} : { volumes: volumes.slice(0, NAMED_MAX) }

const peerNamed = (context: Context, typed: string): Outcome<FoundPeer> =>
  findPeer(context, typed === 'self' ? context.config.identity.peer : typed)

const votesHeld = (context: Context, { id }: FoundPeer, groups: string[], why: string): Outcome<never> =>
  failed({ code: 'VOTES_HELD', peer: uniqueNameOf(context, id), groups, why })

/** Whether no peer can say that the other peers of a site have taken over the votes of this one. */
const isSiteSilent = (context: Context, peer: FoundPeer): boolean =>
  peer.siteId !== context.config.identity.site &&
  hasNeighbours(context, peer) &&
  connectedOf(context, peer.siteId).length === 0

const hasNeighbours = ({ agreement }: Context, { siteId }: FoundPeer): boolean =>
  peersOfSite(agreement.mesh.state, siteId).length > 1

/** Groups in which a peer votes, as far as connected peers know, without those in which no other peer could vote. */
function findVotes(context: Context, peer: FoundPeer, done: (groups: string[]) => void): void {
  const hasOthers = Object.keys(context.agreement.mesh.state.peers).length > 1
  findGroups(context, peer, 'votes', (groups) =>
    done(groups.filter((group) => group !== 'mesh' || hasOthers)),
  )
}

/**
 * As far as connected peers know, the groups in which a peer `votes`, or those that lose their majority without it (`sole`). The group of
 * a site counts only if the site has other peers.
 */
function findGroups(
  context: Context,
  peer: FoundPeer,
  which: 'votes' | 'sole',
  done: (groups: string[]) => void,
): void {
  const here = votesOf(context, peer.id)[which]
  const isShared = hasNeighbours(context, peer)
  const answer = (there: readonly string[] = []): void =>
    done([...new Set([...here, ...there])].filter((group) => group === 'mesh' || isShared))
  if (peer.siteId === context.config.identity.site || (which === 'sole' && !isShared)) return answer()
  askSite(
    context,
    { id: peer.siteId, name: peer.site },
    ['peer.votes', { name: peer.id }],
    (outcome) => answer(outcome.ok ? outcome.value[which] : []),
    { about: peer.id, timeoutMs: ASK_MS },
  )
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
    waitForVotes(context, peer, done)
  })
}

function waitForVotes(context: Context, peer: FoundPeer, done: Done<PeerView>): void {
  const { ports } = context
  const untilMs = ports.clock.nowMs() + HAND_OFF_MS
  const check = (): void =>
    findVotes(context, peer, (groups) => {
      if (groups.length === 0) return done(viewOf(context, peer))
      if (ports.clock.nowMs() < untilMs) ports.clock.after(POLL_MS, check)
      else done(votesHeld(context, peer, groups, `no other peer took them over in ${HAND_OFF_MS / 1_000} s`))
    })
  check()
}

/** `done` with what stays on a drained peer and need not be handed over; undefined if the peer cannot tell. */
function waitForCopies(
  context: Context,
  { id }: FoundPeer,
  handOver: 'drain' | 'removal',
  done: Done<string[] | undefined>,
): void {
  const { clock } = context.ports
  const peer = uniqueNameOf(context, id)
  const untilMs = clock.nowMs() + COPIES_MS
  const ask = (hasBegun: boolean): void =>
    findStored(context, id, { handOver }, (told) => {
      if (!told.ok) return done(told)
      if (told.value === undefined)
        return done(hasBegun ? failed({ code: 'PEER_UNREACHABLE', peer, afterMs: 0 }) : ok(undefined))
      const { copies, isBusy, why } = told.value
      if (why !== undefined) done(failed({ code: 'LAST_COPIES', peer, copies: copies.slice(0, 8), why }))
      else if (!isBusy) done(ok(copies))
      else if (clock.nowMs() < untilMs) ask(true)
      else done(failed({ code: 'HANDING_OVER', peer }))
    })
  ask(false)
}

/** Why a peer is removed only by force. */
function whyInUse(
  context: Context,
  { id }: FoundPeer,
  { remains, vms, volumes }: Listed,
): Failure | undefined {
  const peer = uniqueNameOf(context, id)
  if (vms.length > 0) return { code: 'PEER_IN_USE', peer, vms: vms.slice(0, NAMED_MAX) }
  if (volumes[0] !== undefined) return refusal(volumes[0], 'kept', peer)
  if (remains.length === 0) return undefined
  return {
    code: 'LAST_COPIES',
    peer,
    copies: remains.slice(0, 8),
    why: 'no other host that answers has that data',
  }
}

function remove(
  context: Context,
  peer: FoundPeer,
  listed: Listed,
  { force, dryRun }: Params<'peer.remove'>,
  done: Done<RemovalView>,
): void {
  const { ports } = context
  const { remains, site, vms, volumes } = listed
  const refused = force ? undefined : whyInUse(context, peer, listed)
  if (refused !== undefined) return done(failed(refused))
  const viewWith = (stored: readonly string[] | undefined, leaderless: string[] = []): RemovalView => ({
    ...namingPeers(context, { peer: peer.id }),
    peerId: peer.id,
    site: peer.site,
    orphans: vms.slice(0, NAMED_MAX),
    leaderless,
    ...keeping(volumes),
    copies: [...remains, ...(stored ?? [])],
    isComplete: stored !== undefined && site === 'confirmed',
  })
  if (force || dryRun)
    return findStored(context, peer.id, {}, (told) => {
      const stored = told.ok ? told.value?.copies : undefined
      if (!force) return done(ok(viewWith(stored)))
      findGroups(context, peer, 'sole', (sole) => {
        // A host that has joined the site since it lost its leader does not know its voters.
        const unled = site === 'leaderless' && hasNeighbours(context, peer) ? [`site/${peer.site}`] : []
        const view = viewWith(stored, [...new Set([...sole, ...unled])])
        if (dryRun) done(ok(view))
        else endAdmission(context, peer, { orphans: vms.length, idle: false }, view, done)
      })
    })
  const wasDraining = context.agreement.mesh.state.peers[peer.id]?.draining === true
  findVotes(context, peer, (groups) => {
    const isConnected = peer.id === ports.transport.self || context.observation.liveness.reaches(peer.id)
    if (groups.length > 0 && !isConnected)
      return done(votesHeld(context, peer, groups, `${uniqueNameOf(context, peer.id)} is not connected`))
    drain(context, peer, true, (drained) => {
      if (!drained.ok) return done(drained)
      // From here on the peer gets no more VMs.
      findListed(context, peer, (left) => {
        const inUse = whyInUse(context, peer, left)
        if (inUse !== undefined) return end(failed(inUse))
        waitForCopies(context, peer, 'removal', (stays) =>
          stays.ok
            ? endAdmission(context, peer, { orphans: 0, idle: true }, viewWith(stays.value), end)
            : end(stays),
        )
      })
    })
  })

  /** A peer that is not removed because of what it holds may get VMs again. */
  function end(outcome: Outcome<RemovalView>): void {
    const isKept = !outcome.ok && ['PEER_IN_USE', 'LAST_COPIES'].includes(outcome.failure.code)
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
