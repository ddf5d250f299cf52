/**
 * Handles `site witness`, which shows, sets or removes a site's witness: a voter of the site's group at another site. A
 * peer of the named site answers.
 */
import { featureName } from '../../../protocols/features.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { refuse } from '../../../protocols/outcome.ts'
import { votersOf } from '../../../protocols/raft/configuration.ts'
import { peerOf } from '../../../protocols/raft/member.ts'
import type { copyAnswer } from '../../../protocols/roles/copy-messages.ts'
import { attempt, parallel, poll, type Routine, waitFor } from '../../base/routine.ts'
import { askLogHolder } from '../../cluster/agreement/site-copy-placement.ts'
import type { Call } from '../../rpc/call.ts'
import type { Answer } from '../../rpc/operations.ts'
import { peersOfSite } from '../../state/mesh.ts'
import { isWitness } from '../../state/site.ts'
import { askHere } from '../../toolkit/ask.ts'
import { findSite } from '../../toolkit/ask-site.ts'
import { passTo, withParams } from '../../toolkit/forwarding.ts'
import { proposeSite, tryToCatchUp } from '../../toolkit/logs.ts'
import { connectedOf, findAwakePeer, type FoundPeer, uniqueNameOf } from '../../toolkit/lookup.ts'
import { isLimited } from '../../state/access/site-rights.ts'
import type { Context, Handlers } from './context.ts'

type CopyAnswer = ReturnType<typeof copyAnswer.decode>

/** The timeout for the witness to fetch the log over a slow link, and to be added or removed as a voter. */
const VOTE_MS = 30_000
const FORWARD_MS = VOTE_MS + 20_000

export const SITE_WITNESS = {
  *'site.witnesses'(context, call) {
    yield* atSite(context, call)
    return show(context)
  },

  *'site.witness'(context, call) {
    const { peer: typed } = call.params
    yield* tryToCatchUp(context, 'mesh')
    // A bare name means the nearest peer of that name, so it is resolved before the request is forwarded.
    const peer = typed === undefined ? undefined : findAwakePeer(context, typed, 'the vote')
    yield* atSite(context, peer === undefined ? call : withParams(call, { peer: peer.id }))
    yield* tryToCatchUp(context, 'site')
    if (peer !== undefined) yield* checkWitness(context, peer)
    yield* setWitness(context, peer?.id)
    return show(context)
  },
} satisfies Handlers

/** Returns the names of the other sites whose witness a peer is, among the sites that answer. */
export function* findWitnessed(context: Context, { id, siteId }: FoundPeer): Routine<string[]> {
  const { state } = context.agreement.mesh
  // A peer of a limited site cannot be a witness.
  if (isLimited(state, siteId)) return []
  // A site lets its witness vote only if it has two hosts, so a site with one peer is not asked.
  const sites = Object.values(state.sites).filter(
    (site) => site.id !== siteId && peersOfSite(state, site.id).length > 1,
  )
  const found = yield* parallel(sites, function* ({ name }) {
    const witnesses = yield* attempt(askHere(context, 'site.witnesses', { name }))
    return witnesses.ok && witnesses.value.some(({ peerId }) => peerId === id) ? [name] : []
  })
  return found.flat()
}

/** Forwards the request to the site that it names. Returns only if this peer belongs to that site. */
function* atSite(context: Context, call: Call<{ readonly name: string }>): Routine {
  const { id, name } = findSite(context, call.params.name)
  if (id === context.config.identity.site) return
  const [peer] = connectedOf(context, id)
  if (peer === undefined) refuse({ code: 'PEER_UNREACHABLE', peer: `site/${name}`, afterMs: 0 })
  yield* passTo(context, peer, call, FORWARD_MS)
}

/**
 * Refuses a peer that cannot be this site's witness. The check also makes the peer keep a copy of the log, which the
 * peer deletes again if it does not become the witness.
 */
function* checkWitness(context: Context, peer: FoundPeer): Routine {
  const { agreement, config, ports } = context
  const name = uniqueNameOf(context, peer.id)
  const next = `godwit site witness ${config.identity.siteName} PEER, with another peer`
  const refusePeer = (why: string, instead = next): never =>
    refuse({ code: 'USAGE', why: `${name} ${why}`, next: instead })
  if (peer.siteId === config.identity.site)
    refusePeer('is a peer of that site, and adds no vote to it', `${next}, of another site`)
  if (agreement.mesh.state.peers[peer.id]?.draining === true)
    refusePeer('is drained, and takes no vote', `godwit peer drain ${name} --undo`)
  if (isLimited(agreement.mesh.state, peer.siteId))
    refusePeer('is of a limited site', `${next}, of a trusted site`)
  const group = agreement.siteGroup
  const answer = yield* waitFor<CopyAnswer>((done) =>
    askLogHolder(ports.transport, peer.id, { kind: 'keep', group }, done),
  )
  const needed = agreement.site.level
  if ((answer.level ?? 0) < needed)
    refuse({ code: 'FEATURE_OFF', feature: featureName(needed), group, lacking: [peer.id] })
  if (answer.noVote === true) refusePeer('is configured not to vote')
  if (!answer.keeps) refusePeer('keeps the logs of too many sites')
}

/** Sets or removes the witness, and waits until the group's voters have changed accordingly. */
function* setWitness(context: Context, peer: PeerId | undefined): Routine {
  const { agreement, config } = context
  const before = agreement.site.state.witness
  if (peer === undefined && before === undefined) return
  const isSettled = (): boolean => {
    const { voters, votersOutgoing } = agreement.site.status().configuration
    const votes = (each: PeerId | undefined): boolean => voters.some((member) => peerOf(member) === each)
    const isNeeded = peer !== undefined && voters.length < 3 && hostsThatMayVote(context) === 2
    return votersOutgoing.length === 0 && !isNeeded && (before === peer || !votes(before))
  }
  const what = `the change of voters in site/${config.identity.siteName}, which goes on (godwit raft health --group ${agreement.siteGroup})`
  yield* proposeSite(context, { kind: 'site-witness', ...(peer && { peer }) })
  yield* tryToCatchUp(context, 'site')
  if (!(yield* poll(VOTE_MS, isSettled))) refuse({ code: 'TIMEOUT', what, afterMs: VOTE_MS })
}

const hostsThatMayVote = ({ agreement: { mesh }, config }: Context): number =>
  peersOfSite(mesh.state, config.identity.site).filter((peer) => !mesh.state.peers[peer]?.draining).length

function show(context: Context): Answer<'site.witnesses'> {
  const { agreement, config, observation } = context
  const { hosts, witness } = agreement.site.state
  const { peers, sites } = agreement.mesh.state
  const voters = votersOf(agreement.site.status().configuration).map(peerOf)
  const local = Object.keys(hosts).filter((id) => isWitness(hosts[id]))
  return [...local, ...(witness ? [witness] : [])].map((id) => ({
    site: config.identity.siteName,
    peer: uniqueNameOf(context, id),
    peerId: id,
    peerSite: sites[peers[id]?.site ?? '']?.name ?? '',
    state: id === config.identity.peer ? 'alive' : observation.liveness.stateOf(id),
    votes: voters.includes(id),
  }))
}
