/** Asks a site, this one or another, through one of its peers. */
import { type Done, failed } from '../../../protocols/outcome.ts'
import type { Answer, Asked, RequestName } from '../../rpc/operations.ts'
import { siteNamed } from '../../state/mesh.ts'
import type { Context } from '../context.ts'
import { refuse } from '../forwarding.ts'
import { connectedOf } from '../lookup.ts'

export type Site = { readonly id: string; readonly name: string }

/** One may have died a moment ago, or not be upgraded yet. Each further one makes an operator wait longer for a site that is cut off. */
const PEERS_ASKED = 2
/** A dial over a slow link, and a read from the site's leader. */
const ANSWER_MS = 4_000

/** Without a name, this peer's site. @throws GodwitError NOT_FOUND */
export const findSite = ({ agreement, config: { identity } }: Context, name = identity.siteName): Site =>
  name === identity.siteName
    ? { id: identity.site, name }
    : (siteNamed(agreement.mesh.state, name) ?? refuse({ code: 'NOT_FOUND', what: 'site', name }))

/** @param terms `changes`: a second peer is not asked after a silent one, which may have carried the request out. */
export function askSite<M extends RequestName>(
  context: Context,
  site: Site,
  [method, params]: readonly [M, Asked<M>],
  done: Done<Answer<M>>,
  { changes = false, timeoutMs = ANSWER_MS } = {},
): void {
  const { config, observation, rpc } = context
  if (site.id === config.identity.site) return rpc.callLocal(method, params, done)
  const leader = observation.digest(site.id)?.digest.author
  const peers = connectedOf(context, site.id)
    .toSorted((a, b) => Number(b === leader) - Number(a === leader))
    .slice(0, PEERS_ASKED)
  const silent = { code: 'PEER_UNREACHABLE', peer: `site ${site.name}`, afterMs: 0 } as const
  const ask = (peer = peers.shift()): void => {
    if (peer === undefined) return done(failed({ ...silent, ...(changes && { effect: 'none' }) }))
    const answered: Done<Answer<M>> = (outcome) => {
      if (outcome.ok) return done(outcome)
      const { failure } = outcome
      const isOlder = failure.code === 'UNSUPPORTED' && failure.what.startsWith(method)
      const isSilent = failure.code === 'TIMEOUT' || failure.code === 'PEER_UNREACHABLE'
      if (peers.length > 0 && (isOlder || (isSilent && !changes))) return ask()
      if (isOlder)
        return done(
          failed({
            code: 'UNSUPPORTED',
            what: `this command at site ${site.name}, which runs an older godwit,`,
          }),
        )
      done(
        isSilent
          ? failed({ ...silent, afterMs: failure.afterMs, ...(changes && { effect: 'unknown' }) })
          : outcome,
      )
    }
    rpc.call(peer, method, params, answered, { timeoutMs })
  }
  ask()
}
