/**
 * Recovers the mesh's log in a running peer, for `site recover` after the loss of a site that held the mesh's majority.
 *
 *   survey the trusted survivors ─▶ the peer with the newest log starts a new generation ─▶ this peer follows it
 *
 * Invariant: a peer starts a new generation only if its own log has no majority without the lost site, and that site
 * answers no survivor. So no majority of reachable voters is left behind.
 */
import { printGeneration } from '../../../../protocols/epoch.ts'
import type { Failure } from '../../../../protocols/errors.ts'
import type { PeerId } from '../../../../protocols/ids.ts'
import { refuse, refuseIf } from '../../../../protocols/outcome.ts'
import { votersOf } from '../../../../protocols/raft/configuration.ts'
import { peerOf } from '../../../../protocols/raft/member.ts'
import { isQuorum } from '../../../../protocols/raft/quorum.ts'
import { newestFirst } from '../../../../protocols/raft/newest-log.ts'
import { compare } from '../../../base/collections.ts'
import { attempt, type Routine, sleep } from '../../../base/routine.ts'
import type { MeshLog, MeshRecovery } from '../../../rpc/operations/lost-site.ts'
import { silentIn } from '../../../state/recovery.ts'
import { namesSigners } from '../../../state/access/signers.ts'
import { isLimited, isTrusted } from '../../../state/access/site-rights.ts'
import { ask } from '../../../toolkit/ask.ts'
import { catchUp } from '../../../toolkit/logs.ts'
import { canAsk, uniqueNameOf } from '../../../toolkit/lookup.ts'
import { recoverWithout } from '../failover-site.ts'
import type { Context } from '../context.ts'

type Site = { readonly id: string; readonly name: string }
/** What each peer outside the lost site has reported of the mesh's log. A silent peer has reported nothing. */
export type MeshLogs = ReadonlyMap<PeerId, MeshLog | undefined>

/** The time in which a recovered log elects its only voter and reaches this peer. Its leader announces it every 5 s. */
const FOLLOW_MS = 30_000
const LOOK_AGAIN_MS = 250

/** Describes this peer's log of the mesh to a peer that plans the recovery of `site`. */
export function meshLogOf(context: Context, site: string): MeshLog {
  const { agreement, config, unconfirmedGrants } = context
  const { mesh } = agreement
  const { commit, configuration, lastIndex } = mesh.status()
  const isSound = (mesh.halted ?? mesh.unwritable ?? unconfirmedGrants.whyCatchingUp()) === undefined
  return {
    generation: mesh.generation,
    commit,
    lastIndex,
    needsSite: !isQuorum(configuration, (member) => mesh.state.peers[peerOf(member)]?.site !== site),
    canRecover: isSound && mesh.state.mesh !== '' && !isLimited(mesh.state, config.identity.site),
  }
}

/**
 * Returns MESH_LOST if the mesh has no majority without the lost site. The mesh must then be recovered first, because a
 * VM changes its home only in the mesh's log. `recovery` is present if a running peer can do that.
 */
export function planMesh(
  context: Context,
  site: Site,
  logs: MeshLogs,
): { readonly failure: Failure; readonly recovery?: MeshRecovery } | undefined {
  if (!meshLogOf(context, site.id).needsSite) return undefined
  const { agreement, config } = context
  const { state } = agreement.mesh
  const heir = heirOf(context, logs)
  const peer = uniqueNameOf(context, heir ?? survivingMember(context, site))
  const failure = { code: 'MESH_LOST', site: site.name, peer } as const
  if (heir === undefined) return { failure }
  const unheard = [...logs].filter(([each, log]) => {
    if (!isTrusted(state, each)) return false
    return log === undefined || newestMeshFirst(log, logs.get(heir) ?? log) < 0
  })
  const closed = Object.values(state.sites).filter(
    ({ id }) => namesSigners(state, id) && id !== state.peers[heir]?.site,
  )
  const recovery = {
    on: peer,
    onId: heir,
    unheard: unheard.map(([each]) => uniqueNameOf(context, each)).toSorted(),
    toConfirm: closed.map(({ name }) => name).toSorted(),
  }
  return { failure: { ...failure, to: config.identity.siteName }, recovery }
}

/** Has the peer with the newest log recover the mesh, and waits until this peer can write to the recovered log. */
export function* recoverMesh(context: Context, site: Site, { onId }: MeshRecovery): Routine {
  const { agreement, ports } = context
  const { generation } = yield* ask(context, onId, 'recovery.mesh', { site: site.id })
  const untilMs = ports.clock.nowMs() + FOLLOW_MS
  while (agreement.mesh.generation < generation || !(yield* attempt(catchUp(context, 'mesh'))).ok) {
    if (ports.clock.nowMs() >= untilMs)
      refuse({ code: 'NO_LEADER', group: agreement.mesh.name, afterMs: FOLLOW_MS })
    yield* sleep(LOOK_AGAIN_MS)
  }
}

/**
 * Starts a new generation from this peer's log, unless that log needs none. Of two requests at once, the second
 * therefore gets the generation of the first.
 */
export function recoverMeshHere(context: Context, site: Site): number {
  const { mesh } = context.agreement
  const { canRecover, needsSite } = meshLogOf(context, site.id)
  if (!needsSite) return mesh.generation
  refuseIf(whyLimited(context))
  const peer = uniqueNameOf(context, context.config.identity.peer)
  if (!canRecover) refuse({ code: 'MESH_LOST', site: site.name, peer })
  recoverWithout(context, mesh, `site ${site.name}`)
  return mesh.generation
}

/** Returns the hosts that follow the recovered log of the mesh only after `raft confirm`, and have not done so yet. */
export function unconfirmedHosts({ agreement: { mesh } }: Context): { hosts: PeerId[]; generation: string } {
  const { peers, recovery } = mesh.state
  const recoveredAt = peers[peerOf(recovery?.by ?? '')]?.site
  const isWaiting = (peer: PeerId): boolean =>
    Boolean(peers[peer]?.signers?.length) && peers[peer]?.site !== recoveredAt
  return { hosts: silentIn(mesh.state).filter(isWaiting), generation: printGeneration(mesh.generation) }
}

/** Refuses a limited site, which would become trusted by a recovery of the mesh. */
export function whyLimited({ agreement, config: { identity } }: Context): Failure | undefined {
  if (!isLimited(agreement.mesh.state, identity.site)) return undefined
  return { code: 'SITE_LIMITED', what: 'site recover --recover-mesh', site: identity.siteName }
}

/**
 * Returns the trusted peer with the newest log that can recover the mesh. Among equal logs a peer of this site comes
 * first. A site with signers chooses only among its own peers, because it takes no other site's word for the new log.
 */
function heirOf(context: Context, logs: MeshLogs): PeerId | undefined {
  const { state } = context.agreement.mesh
  const isFar = (peer: PeerId): number => Number(state.peers[peer]?.site !== context.config.identity.site)
  const trusted = [...logs]
    .flatMap(([peer, log]) => (log && isTrusted(state, peer) ? { ...log, peer } : []))
    .toSorted((a, b) => newestMeshFirst(a, b) || isFar(a.peer) - isFar(b.peer) || compare(a.peer, b.peer))
  // If the newest log has a majority without the lost site, this peer is merely behind.
  if (whyLimited(context) !== undefined || trusted[0]?.needsSite !== true) return undefined
  const isClosed = namesSigners(state, context.config.identity.site)
  return trusted.find(
    ({ canRecover, needsSite, peer }) => canRecover && needsSite && !(isClosed && isFar(peer)),
  )?.peer
}

const newestMeshFirst = (a: MeshLog, b: MeshLog): number =>
  newestFirst({ ...a, index: a.commit }, { ...b, index: b.commit })

/** Returns the peer on which an operator should type `raft recover`. A member has a newer log than other peers. */
function survivingMember(context: Context, site: Site): PeerId {
  const { mesh } = context.agreement
  const { configuration } = mesh.status()
  const members = [...votersOf(configuration), ...configuration.learners].map(peerOf)
  const isLeft = (peer: PeerId): boolean => mesh.state.peers[peer]?.site !== site.id && canAsk(context, peer)
  return members.find(isLeft) ?? context.config.identity.peer
}
