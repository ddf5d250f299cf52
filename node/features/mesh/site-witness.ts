/** `site witness`: shows, sets or removes a site's witness in another site. It is answered by a peer of that site. */
import type { Failure } from '../../../protocols/errors.ts'
import { featureName, PAIRS } from '../../../protocols/features.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { type Done, failed, ok } from '../../../protocols/outcome.ts'
import { votersOf } from '../../../protocols/raft/configuration.ts'
import { peerOf } from '../../../protocols/raft/member.ts'
import { askKeeper } from '../../cluster/agreement/site-copy-placement.ts'
import { until } from '../../base/tasks.ts'
import type { CallCb } from '../../rpc/call.ts'
import type { Answer } from '../../rpc/operations.ts'
import { peersOfSite, siteNamed } from '../../state/mesh.ts'
import { isWitness } from '../../state/site.ts'
import type { Context, HandlersCb } from '../../toolkit/context.ts'
import { connectedOf, findAwakePeer, type FoundPeer, uniqueNameOf } from '../../toolkit/lookup.ts'
import { caughtUp, withCurrent } from '../../toolkit/old/logs.ts'

type Witnesses = Answer<'site.witnesses'>

/** For the witness to get the log over a slow link, and to be voted in or out. */
const VOTE_MS = 30_000
const FORWARD_MS = VOTE_MS + 20_000

export const SITE_WITNESS = {
  'site.witnesses': (context, call) => atSite(context, call, () => call.done(ok(show(context)))),

  'site.witness'(context, call) {
    const { params, done } = call
    withCurrent(context, ['mesh'], () => {
      // A name means the nearest peer of that name, so it is looked up where it was typed.
      const found = params.peer === undefined ? undefined : findAwakePeer(context, params.peer, 'the vote')
      if (found?.ok === false) return done(found)
      const peer = found?.value
      atSite(context, { ...call, params: { ...params, ...(peer && { peer: peer.id }) } }, () =>
        withCurrent(context, ['site'], () => {
          if (peer === undefined) return agree(context, undefined, done)
          check(context, peer, (outcome) => (outcome.ok ? agree(context, peer.id, done) : done(outcome)))
        }),
      )
    })
  },
} satisfies HandlersCb

function atSite(context: Context, call: CallCb<{ readonly name: string }>, here: () => void): void {
  const { agreement, config, rpc } = context
  const { name } = call.params
  const { site, siteName } = config.identity
  if (name === site || name === siteName) return here()
  const found = siteNamed(agreement.mesh.state, name) ?? agreement.mesh.state.sites[name]
  if (found === undefined) return call.done(failed({ code: 'NOT_FOUND', what: 'site', name }))
  const [peer] = connectedOf(context, found.id)
  if (peer === undefined)
    return call.done(failed({ code: 'PEER_UNREACHABLE', peer: `site/${found.name}`, afterMs: 0 }))
  rpc.forward(peer, call, FORWARD_MS)
}

/** Also makes the peer keep a copy of the log, which it deletes by itself if it does not become the witness. */
function check(context: Context, peer: FoundPeer, done: Done<void>): void {
  const { agreement, config, ports } = context
  const name = uniqueNameOf(context, peer.id)
  const next = `godwit site witness ${config.identity.siteName} PEER, with another peer`
  const refuse = (why: string, instead = next): void =>
    done(failed({ code: 'USAGE', why: `${name} ${why}`, next: instead }))
  if (peer.siteId === config.identity.site)
    return refuse('is a peer of that site, and adds no vote to it', `${next}, of another site`)
  if (agreement.mesh.state.peers[peer.id]?.draining === true)
    return refuse('is drained, and takes no vote', `godwit peer drain ${name} --undo`)
  const off = agreement.site.lacks(PAIRS)
  if (off !== undefined) return done(failed(off))
  const group = agreement.siteGroup
  askKeeper(ports.transport, peer.id, { kind: 'keep', group }, (answer) => {
    if (!answer.ok) return done(answer)
    const { keeps, level = 0, noVote } = answer.value
    const needed = agreement.site.level
    const tooOld: Failure = { code: 'FEATURE_OFF', feature: featureName(needed), group, lacking: [peer.id] }
    if (level < needed) return done(failed(tooOld))
    if (noVote === true) return refuse('is configured not to vote')
    if (!keeps) return refuse('keeps the logs of too many sites')
    done(ok(undefined))
  })
}

/** Answers once the voters are as they should be. */
function agree(context: Context, peer: PeerId | undefined, done: Done<Witnesses>): void {
  const { agreement, config, ports } = context
  const before = agreement.site.state.witness
  if (peer === undefined && before === undefined) return done(ok(show(context)))
  const isSettled = (): boolean => {
    const { voters, votersOutgoing } = agreement.site.status().configuration
    const votes = (each: PeerId | undefined): boolean => voters.some((member) => peerOf(member) === each)
    const isNeeded = peer !== undefined && voters.length < 3 && hostsThatMayVote(context) === 2
    return votersOutgoing.length === 0 && !isNeeded && (before === peer || !votes(before))
  }
  const what = `the change of voters in site/${config.identity.siteName}, which goes on (godwit raft health --group ${agreement.siteGroup})`
  agreement.proposeSite({ kind: 'site-witness', ...(peer && { peer }) }, (outcome) => {
    if (!outcome.ok) return done(outcome)
    caughtUp(context, 'site', () =>
      until(ports.clock, VOTE_MS, isSettled, (is) =>
        done(is ? ok(show(context)) : failed({ code: 'TIMEOUT', what, afterMs: VOTE_MS })),
      ),
    )
  })
}

const hostsThatMayVote = ({ agreement: { mesh }, config }: Context): number =>
  peersOfSite(mesh.state, config.identity.site).filter((peer) => !mesh.state.peers[peer]?.draining).length

function show(context: Context): Witnesses {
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
