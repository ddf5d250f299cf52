/** Sends or forwards a request to a site, through one of its peers. The site may be this peer's own. */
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

type AskSiteOptions = {
  readonly timeoutMs?: number
  /**
   * For a request that changes something, the command that shows whether the change was made. Such a request is not
   * retried at a second peer after a timeout, because the first peer may have made the change.
   */
  readonly check?: string
  /**
   * The peer that the request is about. All peers of the site are then tried until one answers, and the named peer
   * comes last, because it may be dead.
   */
  readonly about?: PeerId
}
type SiteCall = Call<{ readonly site?: string | undefined }>

/**
 * The number of a site's peers that are tried. The first peer may have just died, or not be upgraded yet. Each further
 * peer makes an operator wait longer for a site that is cut off.
 */
const PEERS_ASKED = 2
/** The default timeout, which covers a dial over a slow link and a read from the site's leader. */
const ANSWER_MS = 4_000
/**
 * The number of sites that are asked in parallel. It bounds the dials in progress, because most sites are not connected
 * when they are asked.
 */
export const SITES_AT_ONCE = 32

/**
 * Finds a site by name or id. Without a name, returns this peer's site.
 *
 * @throws GodwitError NOT_FOUND
 */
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
  terms: AskSiteOptions = {},
): Routine<Answer<M>> {
  if (site.id === context.config.identity.site) return yield* askHere(context, method, params)
  return (yield* askPeersOf(context, site, { method, params, hops: 0 }, terms)) as Answer<M>
}

export const sitesWithPeers = ({ agreement: { mesh } }: Context): Site[] =>
  Object.values(mesh.state.sites).filter(({ id }) => peersOfSite(mesh.state, id).length > 0)

/** Returns the sites that have peers, and that this site may read. */
export const sitesInSight = (context: Context): Site[] =>
  sitesWithPeers(context).filter(({ id }) => seesSite(context, id))

/**
 * Sends a request to each site that this site may read. Returns the answers and the silent sites, both sorted by site
 * name.
 */
export function* askEachSite<M extends RequestName>(
  context: Context,
  method: M,
  params: Asked<M>,
  terms: AskSiteOptions = {},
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

/**
 * Forwards the request to the site that it names. The handler continues only at that site, after trying to catch up
 * with the site's log (forwarding.ts).
 */
export function* atNamedSite(context: Context, call: SiteCall, terms: AskSiteOptions = {}): Routine {
  const site = findSite(context, call.params.site)
  if (site.id !== context.config.identity.site) return yield* passToSite(context, site, call, terms)
  yield* tryToCatchUp(context, 'site')
}

/** Forwards the request to the leader of the site that it names. The handler continues only at that leader. */
export function* atNamedLeader(context: Context, call: SiteCall, terms: AskSiteOptions = {}): Routine {
  yield* atNamedSite(context, call, terms)
  const leader = yield* findSiteLeader(context)
  if (leader === undefined) return
  answerWith(yield* askInTurn(context, [leader], `leader ${nameOfPeer(context, leader)}`, call, terms))
}

/** Forwards the request to another site, and ends the handler with that site's answer. */
export function* passToSite(context: Context, site: Site, call: Call, terms: AskSiteOptions): Routine<never> {
  return answerWith(yield* askPeersOf(context, site, call, terms))
}

function askPeersOf(context: Context, site: Site, call: Call, terms: AskSiteOptions): Routine<unknown> {
  const leader = context.observation.digest(site.id)?.digest.author
  const rank = (peer: PeerId): number => (peer === terms.about ? -1 : Number(peer === leader))
  const peers = connectedOf(context, site.id).toSorted((a, b) => rank(b) - rank(a))
  const asked = terms.about === undefined ? peers.slice(0, PEERS_ASKED) : peers
  return askInTurn(context, asked, `site ${site.name}`, call, terms)
}

/**
 * Tries the peers one after another, and returns the first answer.
 *
 * @param label The name for these peers in a failure, such as `site NAME`.
 */
function* askInTurn(
  context: Context,
  peers: readonly PeerId[],
  label: string,
  { hops, method, params }: Call,
  { about, check, timeoutMs = ANSWER_MS }: AskSiteOptions,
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
