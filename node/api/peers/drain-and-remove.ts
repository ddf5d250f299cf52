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
import { MOVES_ACROSS_RECOVERIES, REMOVED_TOKENS, REMOVERS } from '../../../protocols/features.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { type Done, failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import { peersOfSite } from '../../state/mesh.ts'
import type { Context, Handlers } from '../context.ts'
import { votesOf, withCurrent } from '../raft-handlers.ts'
import { connectedOf, findPeer, findTarget, type FoundPeer, namingPeers, uniqueNameOf } from '../lookup.ts'
import { showPeer } from '../show.ts'
import { startMoves } from '../jobs/plans.ts'
import type { Answer, Asked, Params } from '../../rpc/operations.ts'
import type { PeerView, RemovalView } from '../../rpc/views.ts'
import { refusal, volumesOn } from '../../state/volumes.ts'

/** For new voters to catch up, maybe by a snapshot over a slow link, and to be voted in. */
const HAND_OFF_MS = 60_000
const POLL_MS = 200
const ASK_MS = 2_000
/** VMs in one answer. */
const NAMED_MAX = 256

export const DRAIN_AND_REMOVE = {
  'peer.drain'(context, { params, done }) {
    const { name, undo, dryRun, moveTo } = params
    withCurrent(context, ['mesh'], () => {
      const peer = peerNamed(context, name)
      if (!peer.ok) return done(peer)
      // Checked before the drain, so that a wrong name changes nothing.
      const target = moveTo === undefined ? undefined : findTarget(context, moveTo)
      if (target?.ok === false) return done(target)
      if (target?.value.host === peer.value.id)
        return done(failed({ code: 'USAGE', why: `--to ${moveTo}: the VMs are to leave ${peer.value.name}` }))
      const holding = (vms: string[], volumes: string[]): void =>
        done(ok({ ...showPeer(context, peer.value.id), holds: vms.slice(0, NAMED_MAX), ...keeping(volumes) }))
      if (dryRun) return findVmsOf(context, peer.value, holding)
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
      findVmsOf(context, peer.value, (vms, volumes) =>
        remove(context, peer.value, vms, volumes, params, done),
      )
    })
  },

  /** Between peers: the VMs of a peer, which only its site knows. */
  'peer.lives'(context, { params: { name }, done }) {
    withCurrent(context, ['site'], () =>
      done(ok({ vms: vmsOn(context, name), ...keeping(volumesOn(context.agreement.site.state, name)) })),
    )
  },

  /** Between peers: the votes of a peer, which only its site knows. */
  'peer.votes': (context, { params, done }) => done(ok(votesOf(context, params.name))),
} satisfies Handlers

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
 * site's last digest. `volumes`: the free ones that it keeps.
 */
function findVmsOf(
  context: Context,
  peer: FoundPeer,
  answer: (vms: string[], volumes: string[]) => void,
): void {
  const { config, observation } = context
  const done = (vms: string[], volumes: string[] = []): void =>
    answer([...new Set([...vms, ...vmsMovingTo(context, peer.id)])].toSorted(), volumes)
  if (peer.siteId === config.identity.site)
    return withCurrent(context, ['site'], () =>
      done(vmsOn(context, peer.id), volumesOn(context.agreement.site.state, peer.id)),
    )
  const published = (): string[] =>
    (observation.digest(peer.siteId)?.digest.vms ?? [])
      .filter(({ host }) => host === peer.id)
      .map(({ name }) => name)
  askSiteOf(context, peer, 'peer.lives', (outcome) =>
    outcome.ok ? done(outcome.value.vms, outcome.value.volumes) : done(published()),
  )
}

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
  askSiteOf(context, peer, 'peer.votes', (outcome) => answer(outcome.ok ? outcome.value[which] : []))
}

/** Asks the peers of a peer's site one after another, and the peer itself last, because it may be dead. */
function askSiteOf<M extends 'peer.votes' | 'peer.lives'>(
  context: Context,
  peer: FoundPeer,
  method: M,
  done: Done<Answer<M>>,
): void {
  const peers = connectedOf(context, peer.siteId).toSorted(
    (a, b) => Number(a === peer.id) - Number(b === peer.id),
  )
  const ask = (index: number): void => {
    const to = peers[index]
    if (to === undefined) return done(failed({ code: 'PEER_UNREACHABLE', peer: peer.site, afterMs: 0 }))
    const next: Done<Answer<M>> = (outcome) => (outcome.ok ? done(outcome) : ask(index + 1))
    context.rpc.call(to, method, { name: peer.id } as Asked<M>, next, { timeoutMs: ASK_MS })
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

function remove(
  context: Context,
  peer: FoundPeer,
  vms: readonly string[],
  volumes: readonly string[],
  { force, dryRun }: Params<'peer.remove'>,
  done: Done<RemovalView>,
): void {
  const { ports } = context
  const inUse = (names: readonly string[]): Outcome<never> =>
    failed({ code: 'PEER_IN_USE', peer: uniqueNameOf(context, peer.id), vms: names.slice(0, NAMED_MAX) })
  if (vms.length > 0 && !force) return done(inUse(vms))
  const kept = (volume: string): Outcome<never> =>
    failed(refusal(volume, 'kept', uniqueNameOf(context, peer.id)))
  if (volumes[0] !== undefined && !force) return done(kept(volumes[0]))
  const orphans = vms.slice(0, NAMED_MAX)
  const view = {
    ...namingPeers(context, { peer: peer.id }),
    peerId: peer.id,
    orphans,
    leaderless: [],
    ...keeping(volumes),
  }
  if (force)
    return findGroups(context, peer, 'sole', (leaderless) => {
      if (dryRun) done(ok({ ...view, leaderless }))
      else endAdmission(context, peer, { orphans: vms.length, idle: false }, { ...view, leaderless }, done)
    })
  if (dryRun) return done(ok(view))
  const wasDraining = context.agreement.mesh.state.peers[peer.id]?.draining === true
  findVotes(context, peer, (groups) => {
    const isConnected = peer.id === ports.transport.self || context.observation.liveness.reaches(peer.id)
    if (groups.length > 0 && !isConnected)
      return done(votesHeld(context, peer, groups, `${uniqueNameOf(context, peer.id)} is not connected`))
    drain(context, peer, true, (drained) => {
      if (!drained.ok) return done(drained)
      // From here on the peer gets no more VMs.
      findVmsOf(context, peer, (left, [volume]) => {
        if (volume !== undefined) return end(kept(volume))
        if (left.length === 0) return endAdmission(context, peer, { orphans: 0, idle: true }, view, end)
        end(inUse(left))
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
