/**
 * A move outlasts its command, and meets several hosts. So a site that names signers records in its own log which VM may arrive, when a
 * signer or one of its own hosts asks for that. The arrival uses the invitation up (node/features/moves/host/invited.ts).
 */
import type { VmId } from '../../../protocols/ids.ts'
import { INVITATION_MS, PROPOSE_MS } from '../../../protocols/limits.ts'
import { type Done, ok } from '../../../protocols/outcome.ts'
import { digestOf } from '../../../protocols/signatures.ts'
import { answering } from '../../rpc/call.ts'
import type { CallOfCb, Params } from '../../rpc/operations.ts'
import { namesSigners } from '../../state/signers.ts'
import type { SiteVm } from '../../state/site.ts'
import type { Context } from '../context.ts'
import { findTarget, findVm } from '../lookup.ts'
import { askSite, findSite } from './ask-site.ts'

type Checks = readonly string[] | undefined
type Inviter = {
  readonly agreement: Pick<Context['agreement'], 'proposeSite'>
  readonly ports: Pick<Context['ports'], 'clock'>
}

/** `id`: of a VM, or of a peer that joins the site. */
export function invite(
  { agreement, ports }: Inviter,
  id: string,
  done: Done<unknown>,
  checks?: Checks,
): void {
  const nowMs = Math.floor(ports.clock.wallMs())
  const terms = { untilMs: nowMs + INVITATION_MS, ...(checks && { checks: digestOf(checks) }) }
  agreement.proposeSite({ kind: 'invite', id, nowMs, ...terms }, done)
}

/** Also one that is used. */
export function invitationOf({ agreement, ports }: Context, vm: VmId) {
  const found = agreement.site.state.invitations?.[vm]
  return found !== undefined && ports.clock.wallMs() <= found.untilMs ? found : undefined
}

export function isInvited(context: Context, vm: VmId, checks?: Checks): boolean {
  const found = invitationOf(context, vm)
  return found !== undefined && !found.isUsed && (checks === undefined || found.checks === digestOf(checks))
}

/** Whether a command names this site, or one of its hosts. */
export function isHere(context: Context, typed = 'auto'): boolean {
  const target = findTarget(context, typed)
  return typed !== 'auto' && target.ok && target.value.site === context.config.identity.site
}

/** Where `vm move` was typed: a site that fetches a VM needs no signature. */
export function withOwnInvitation(context: Context, call: CallOfCb<'vm.move'>, run: () => void): void {
  const { done, hops, params } = call
  if (!context.border.isClosed || hops > 0 || !isHere(context, params.to)) return run()
  const found = call.found === undefined ? findVm(context, params.name) : ok(call.found)
  if (!found.ok || found.value.siteId === context.config.identity.site) return run()
  invite(context, found.value.id, (made) => (made.ok ? answering(done, run) : done(made)), params.checks)
}

/** At the source, while the command still waits and can sign. */
export function permitMove(
  context: Context,
  { id: vm, name }: SiteVm,
  site: string,
  { checks, ifCheckFails }: Params<'vm.move'>,
  done: Done<unknown>,
): void {
  const { agreement, border, config } = context
  if (site === config.identity.site) return done(ok(undefined))
  const mayReturn = border.isClosed && checks !== undefined && ifCheckFails !== 'stay'
  const permitted: Done<unknown> = (outcome) =>
    outcome.ok && mayReturn ? invite(context, vm, done) : done(outcome)
  if (!namesSigners(agreement.mesh.state, site)) return permitted(ok(undefined))
  const question = ['move.permit', { vm, name, ...(checks && { checks }) }] as const
  askSite(context, findSite(context, site), question, permitted, { timeoutMs: PROPOSE_MS })
}

/** `site recover`: the other way round, the mesh's log records that the VMs of a lost site may leave it. */
export function giveUpSite({ agreement, config, ports }: Context, site: string, done: Done<unknown>): void {
  if (!namesSigners(agreement.mesh.state, site)) return done(ok(undefined))
  const untilMs = Math.floor(ports.clock.wallMs()) + INVITATION_MS
  agreement.proposeMesh({ kind: 'site-give-up', site, to: config.identity.site, untilMs }, done)
}
