/** Asks a site, this one or another, through one of its peers, or passes a request on to it. */
import type { Failure } from '../../protocols/errors.ts'
import type { PeerId } from '../../protocols/ids.ts'
import { refuse } from '../../protocols/outcome.ts'
import { compare } from '../base/collections.ts'
import { attempt, parallel, type Routine } from '../base/routine.ts'
import type { Call } from '../rpc/call.ts'
import type { Answer, Asked, RequestName } from '../rpc/operations.ts'
import { peersOfSite, siteNamed } from '../state/mesh.ts'
import { ask, askHere } from './ask.ts'
import type { Context } from './context.ts'
import { answerWith } from './forwarding.ts'
import { tryToCatchUp } from './logs.ts'
import { seesSite } from './own-rights.ts'
import { connectedOf, nameOfPeer } from './lookup.ts'
import { findSiteLeader } from './site-leader.ts'

export type Site = { readonly id: string; readonly name: string }

type Terms = {
  readonly timeoutMs?: number
  /**
   * A request that changes something names the command that shows whether the change was made.
   * No second peer is asked after a silent one, which may have made it.
   */
  readonly check?: string
  /** The peer that the question is about. All peers of the site are asked until one answers; that peer comes last, as it may be dead. */
  readonly about?: PeerId
}
type SiteCall = Call<{ readonly site?: string | undefined }>

/** A peer may have died a moment ago, or not be upgraded yet. Each further one makes an operator wait longer for a site that is cut off. */
const PEERS_ASKED = 2
/** A dial over a slow link, and a read from the site's leader. */
const ANSWER_MS = 4_000
/** Bounds the dials in progress: most sites are not connected when they are asked. */
export const SITES_AT_ONCE = 32

/** Without a name, this peer's site. @throws GodwitError NOT_FOUND */
export const findSite = ({ agreement, config: { identity } }: Context, name = identity.siteName): Site =>
  name === identity.siteName
    ? { id: identity.site, name }
    : (siteNamed(agreement.mesh.state, name) ??
      Object.values(agreement.mesh.state.sites).find(({ id }) => id === name) ??
      refuse({ code: 'NOT_FOUND', what: 'site', name }))

export function* askSite<M extends RequestName>(
  context: Context,
  site: Site,
  method: M,
  params: Asked<M>,
  terms: Terms = {},
): Routine<Answer<M>> {
  if (site.id === context.config.identity.site) return yield* askHere(context, method, params)
  return (yield* askPeersOf(context, site, { method, params, hops: 0 }, terms)) as Answer<M>
}

export const sitesWithPeers = ({ agreement: { mesh } }: Context): Site[] =>
  Object.values(mesh.state.sites).filter(({ id }) => peersOfSite(mesh.state, id).length > 0)

/** Those of them that this site may read. */
export const sitesInSight = (context: Context): Site[] =>
  sitesWithPeers(context).filter(({ id }) => seesSite(context, id))

/** Sites are named, and in the order of their names. */
export function* askEachSite<M extends RequestName>(
  context: Context,
  method: M,
  params: Asked<M>,
  terms: Terms = {},
): Routine<{ answers: { site: string; answer: Answer<M> }[]; silent: string[] }> {
  function* askOne(site: Site) {
    return { site: site.name, outcome: yield* attempt(askSite(context, site, method, params, terms)) }
  }
  const sites = sitesInSight(context).sort((a, b) => compare(a.name, b.name))
  const replies = yield* parallel(sites, askOne, SITES_AT_ONCE)
  return {
    answers: replies.flatMap(({ outcome, site }) => (outcome.ok ? { site, answer: outcome.value } : [])),
    silent: replies.flatMap(({ outcome, site }) => (outcome.ok ? [] : site)),
  }
}

/** The handler continues only at the site that the request names, with that site's current log (forwarding.ts). */
export function* atNamedSite(context: Context, call: SiteCall, terms: Terms = {}): Routine {
  const site = findSite(context, call.params.site)
  if (site.id !== context.config.identity.site) return yield* passToSite(context, site, call, terms)
  yield* tryToCatchUp(context, 'site')
}

/** The handler continues only at the leader of the site that the request names. */
export function* atNamedLeader(context: Context, call: SiteCall, terms: Terms = {}): Routine {
  yield* atNamedSite(context, call, terms)
  const leader = yield* findSiteLeader(context)
  if (leader === undefined) return
  answerWith(yield* askInTurn(context, [leader], `leader ${nameOfPeer(context, leader)}`, call, terms))
}

/** Ends the handler with the answer of another site. */
export function* passToSite(context: Context, site: Site, call: Call, terms: Terms): Routine<never> {
  return answerWith(yield* askPeersOf(context, site, call, terms))
}

function askPeersOf(context: Context, site: Site, call: Call, terms: Terms): Routine<unknown> {
  const leader = context.observation.digest(site.id)?.digest.author
  const rank = (peer: PeerId): number => (peer === terms.about ? -1 : Number(peer === leader))
  const peers = connectedOf(context, site.id).toSorted((a, b) => rank(b) - rank(a))
  const asked = terms.about === undefined ? peers.slice(0, PEERS_ASKED) : peers
  return askInTurn(context, asked, `site ${site.name}`, call, terms)
}

/** @param label What a failure calls the peers. */
function* askInTurn(
  context: Context,
  peers: readonly PeerId[],
  label: string,
  { hops, method, params }: Call,
  { about, check, timeoutMs = ANSWER_MS }: Terms,
): Routine<unknown> {
  const silent = (afterMs: number, effect: 'none' | 'unknown'): Failure => ({
    code: 'PEER_UNREACHABLE',
    peer: label,
    afterMs,
    ...(check !== undefined && { effect, check }),
  })
  for (const peer of peers) {
    const outcome = yield* attempt(
      ask(context, peer, method as RequestName, params, { hops, timeoutMs, isPatient: true }),
    )
    if (outcome.ok) return outcome.value
    const { failure } = outcome
    const isOlder = failure.code === 'UNSUPPORTED' && failure.what.startsWith(method)
    const isSilent = failure.code === 'TIMEOUT' || failure.code === 'PEER_UNREACHABLE'
    const mayAskNext = about !== undefined || isOlder || (isSilent && check === undefined)
    if (mayAskNext && peer !== peers.at(-1)) continue
    if (isOlder)
      refuse({ code: 'UNSUPPORTED', what: `this command at ${label}, which runs an older godwit,` })
    refuse(isSilent ? silent(failure.afterMs, 'unknown') : failure)
  }
  refuse(silent(0, 'none'))
}
