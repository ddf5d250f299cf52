/** Passes a request about a site's policy or balance on to that site, and there to its leader. */
import { type Done, failed } from '../../../protocols/outcome.ts'
import { answering, type Call } from '../../rpc/call.ts'
import { siteNamed } from '../../state/mesh.ts'
import type { Context } from '../context.ts'
import { refuse } from '../forwarding.ts'
import { connectedOf } from '../lookup.ts'
import { withCurrent } from '../raft-handlers.ts'

type Asked = Call<{ readonly site?: string | undefined }>
/** `check`: for a change, the command that shows whether it was made when its answer is lost. */
type Terms = { readonly timeoutMs: number; readonly check?: string }

export function atNamedSite(context: Context, call: Asked, terms: Terms, here: () => void): void {
  const { mesh } = context.agreement
  const { site, siteName } = context.config.identity
  const { site: name = site } = call.params
  if (name === site || name === siteName)
    return withCurrent(context, ['site'], () => answering(call.done, here))
  const found =
    siteNamed(mesh.state, name) ??
    Object.values(mesh.state.sites).find(({ id }) => id === name) ??
    refuse({ code: 'NOT_FOUND', what: 'site', name })
  const peer =
    connectedOf(context, found.id)[0] ??
    refuse({ code: 'PEER_UNREACHABLE', peer: `site/${found.name}`, afterMs: 0 })
  forward(context, peer, call, terms)
}

/** The leader has the load of its last round, and its program is the one that counts. */
export function atNamedLeader(context: Context, call: Asked, terms: Terms, here: () => void): void {
  const { agreement } = context
  atNamedSite(context, call, terms, () => {
    const { leader, role } = agreement.site
    if (role === 'leader') return here()
    if (leader === '') refuse({ code: 'NO_LEADER', group: agreement.siteGroup, afterMs: 0 })
    forward(context, leader, call, terms)
  })
}

function forward({ rpc }: Context, peer: string, call: Asked, { check, timeoutMs }: Terms): void {
  const done: Done<unknown> = (outcome) => {
    if (outcome.ok || check === undefined) return call.done(outcome)
    const { failure } = outcome
    if (failure.code === 'PEER_UNREACHABLE')
      return call.done(failed({ ...failure, effect: 'unknown', check }))
    call.done(
      failure.code === 'TIMEOUT'
        ? failed({ ...failure, next: `${check}: it may have been carried out` })
        : outcome,
    )
  }
  rpc.forward(peer, { ...call, done }, timeoutMs)
}
