/** Asks a site, this one or another, through one of its peers, or passes a request on to it. */
import type { PeerId } from '../../../protocols/ids.ts'
import { type Done, failed, type Outcome } from '../../../protocols/outcome.ts'
import { compare } from '../../base/collections.ts'
import { all } from '../../base/tasks.ts'
import { answering, type CallCb } from '../../rpc/call.ts'
import type { Answer, Asked, RequestName } from '../../rpc/operations.ts'
import { peersOfSite, siteNamed } from '../../state/mesh.ts'
import type { Context } from '../context.ts'
import { refuse } from './forwarding.ts'
import { connectedOf, nameOfPeer } from '../lookup.ts'
import { withCurrent } from './logs.ts'

export type Site = { readonly id: string; readonly name: string }

type Terms = {
  readonly timeoutMs?: number
  /** Of a change: the command that shows whether it was made. No second peer is asked after a silent one, which may have made it. */
  readonly check?: string
  /** Of a question about a peer of the site: all its peers are asked until one answers, and that one last, because it may be dead. */
  readonly about?: PeerId
}
type SiteCall = CallCb<{ readonly site?: string | undefined }>

/** One may have died a moment ago, or not be upgraded yet. Each further one makes an operator wait longer for a site that is cut off. */
const PEERS_ASKED = 2
/** A dial over a slow link, and a read from the site's leader. */
const ANSWER_MS = 4_000
/** Most of them need a dial first. */
export const SITES_AT_ONCE = 32

/** Without a name, this peer's site. @throws GodwitError NOT_FOUND */
export const findSite = ({ agreement, config: { identity } }: Context, name = identity.siteName): Site =>
  name === identity.siteName
    ? { id: identity.site, name }
    : (siteNamed(agreement.mesh.state, name) ??
      Object.values(agreement.mesh.state.sites).find(({ id }) => id === name) ??
      refuse({ code: 'NOT_FOUND', what: 'site', name }))

export function askSite<M extends RequestName>(
  context: Context,
  site: Site,
  [method, params]: readonly [M, Asked<M>],
  done: Done<Answer<M>>,
  terms: Terms = {},
): void {
  if (site.id === context.config.identity.site) return context.rpc.callLocal(method, params, done)
  passToSite(context, site, { method, params, done, hops: 0 }, terms)
}

export const sitesWithPeers = ({ agreement: { mesh } }: Context): Site[] =>
  Object.values(mesh.state.sites).filter(({ id }) => peersOfSite(mesh.state, id).length > 0)

/** Sites are named, and in the order of their names. */
export function askEachSite<M extends RequestName>(
  context: Context,
  question: readonly [M, Asked<M>],
  terms: Terms,
  done: (answers: { site: string; answer: Answer<M> }[], silent: string[]) => void,
): void {
  type Told = { site: string; outcome: Outcome<Answer<M>> }
  all(
    sitesWithPeers(context).sort((a, b) => compare(a.name, b.name)),
    (site, asked: (told: Told) => void) =>
      askSite(context, site, question, (outcome) => asked({ site: site.name, outcome }), terms),
    (told) =>
      done(
        told.flatMap(({ outcome, site }) => (outcome.ok ? { site, answer: outcome.value } : [])),
        told.flatMap(({ outcome, site }) => (outcome.ok ? [] : site)),
      ),
    SITES_AT_ONCE,
  )
}

/** Answers at the site that the request names, with that site's current log. @throws GodwitError NOT_FOUND */
export function atNamedSite(context: Context, call: SiteCall, terms: Terms, here: () => void): void {
  const site = findSite(context, call.params.site)
  if (site.id !== context.config.identity.site) return passToSite(context, site, call, terms)
  withCurrent(context, ['site'], () => answering(call.done, here))
}

/** The same at that site's leader. */
export function atNamedLeader(context: Context, call: SiteCall, terms: Terms, here: () => void): void {
  const { agreement } = context
  atNamedSite(context, call, terms, () => {
    const { leader, role } = agreement.site
    if (role === 'leader') return here()
    if (leader === '') refuse({ code: 'NO_LEADER', group: agreement.siteGroup, afterMs: 0 })
    askInTurn(context, [leader], `leader ${nameOfPeer(context, leader)}`, call, terms)
  })
}

export function passToSite(context: Context, site: Site, call: CallCb, terms: Terms): void {
  const leader = context.observation.digest(site.id)?.digest.author
  const rank = (peer: PeerId): number => (peer === terms.about ? -1 : Number(peer === leader))
  const peers = connectedOf(context, site.id).toSorted((a, b) => rank(b) - rank(a))
  const asked = terms.about === undefined ? peers.slice(0, PEERS_ASKED) : peers
  askInTurn(context, asked, `site ${site.name}`, call, terms)
}

/** `who`: what a failure calls the peers. */
function askInTurn(
  context: Context,
  [peer, ...others]: readonly PeerId[],
  who: string,
  call: CallCb,
  terms: Terms,
): void {
  const [{ done, hops, method, params }, { check, timeoutMs = ANSWER_MS }] = [call, terms]
  const silent = (afterMs: number, effect: 'none' | 'unknown'): void =>
    done(
      failed({ code: 'PEER_UNREACHABLE', peer: who, afterMs, ...(check !== undefined && { effect, check }) }),
    )
  if (peer === undefined) return silent(0, 'none')
  const answered: Done<unknown> = (outcome) => {
    if (outcome.ok) return done(outcome)
    const { failure } = outcome
    const isOlder = failure.code === 'UNSUPPORTED' && failure.what.startsWith(method)
    const isSilent = failure.code === 'TIMEOUT' || failure.code === 'PEER_UNREACHABLE'
    if (others.length > 0 && (terms.about !== undefined || isOlder || (isSilent && check === undefined)))
      askInTurn(context, others, who, call, terms)
    else if (isOlder)
      done(failed({ code: 'UNSUPPORTED', what: `this command at ${who}, which runs an older godwit,` }))
    else if (isSilent) silent(failure.afterMs, 'unknown')
    else done(outcome)
  }
  context.rpc.call(peer, method as RequestName, params, answered, { hops, timeoutMs })
}
