/**
 * Invitations permit a VM's move in advance, because a move outlasts its command and involves several hosts. They are
 * needed at a site that names signers, or at which the source has no role. On an authorized request, such a site
 * records in its own log which VM may arrive. The arrival uses the invitation up (node/features/moves/host/invited.ts).
 */
import type { Failure } from '../../protocols/errors.ts'
import { SAFE_DEFAULTS } from '../../protocols/features.ts'
import type { VmId } from '../../protocols/ids.ts'
import { INVITATION_MS, PROPOSE_MS } from '../../protocols/limits.ts'
import { ok, refuseIf } from '../../protocols/outcome.ts'
import { digestOf } from '../../protocols/signatures.ts'
import type { Routine } from '../base/routine.ts'
import type { CallOf, Params } from '../rpc/operations.ts'
import type { MeshCommand } from '../state/mesh-machine.ts'
import { namesSigners } from '../state/access/signers.ts'
import { hasRole } from '../state/access/site-rights.ts'
import type { SiteVm } from '../state/site.ts'
import type { Context } from './context.ts'
import { findTarget, findVm } from './lookup.ts'
import { askSite, findSite } from './ask-site.ts'
import { proposeMesh, proposeSite } from './logs.ts'

type Checks = readonly string[] | undefined
type Inviter = {
  readonly agreement: Pick<Context['agreement'], 'proposeSite'>
  readonly observation: Pick<Context['observation'], 'time'>
}

/**
 * Records an invitation, a permission given in advance, in the site's log. `id` is the id of a VM that may move, or of
 * a peer that joins the site.
 */
export function* invite(inviter: Inviter, id: string, checks?: Checks): Routine {
  const { earliestMs, nowMs } = inviter.observation.time()
  const terms = { untilMs: nowMs + INVITATION_MS, ...(checks && { checks: digestOf(checks) }) }
  yield* proposeSite(inviter, { kind: 'invite', id, nowMs: earliestMs, ...terms })
}

/** Returns the VM's unexpired invitation to move to this site, even if it has been used. */
export function invitationOf({ agreement, observation }: Context, vm: VmId) {
  const found = agreement.site.state.invitations?.[vm]
  return found !== undefined && observation.time().nowMs <= found.untilMs ? found : undefined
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

/**
 * Gets a move's invitation (the destination site's permission, given in advance) at the peer where `vm move` was typed.
 * A site that moves a VM to itself needs no signature. If the source has no role at the destination, this site uses its
 * own role there to get the invitation.
 */
export function* inviteOwnMove(context: Context, call: CallOf<'vm.move'>): Routine {
  const { agreement, border, config } = context
  const { checks, name, to } = call.params
  const target = findTarget(context, to)
  if (call.hops > 0 || to === 'auto' || !target.ok) return
  const { site } = target.value
  const found = call.found === undefined ? findVm(context, name) : ok(call.found)
  if (!found.ok || [site, config.identity.site].includes(found.value.siteId)) return
  const { id: vm, siteId } = found.value
  const isLent = !hasRole(agreement.mesh.state, siteId, 'operator', site)
  if (site === config.identity.site && (border.isClosed || isLent)) yield* invite(context, vm, checks)
  else if (isLent) yield* askPermit(context, site, { vm, name: found.value.name, ...(checks && { checks }) })
}

const askPermit = (context: Context, site: string, question: Params<'move.permit'>): Routine<unknown> =>
  askSite(context, findSite(context, site), 'move.permit', question, { timeoutMs: PROPOSE_MS })

/**
 * Whether a VM moves between these two sites only by an invitation, which is a permission that the destination records
 * in advance.
 */
export const needsInvitation = ({ agreement: { mesh } }: Context, from: string, to: string): boolean =>
  from !== to && (namesSigners(mesh.state, to) || !hasRole(mesh.state, from, 'operator', to))

/**
 * Gets the invitations (the receiving site's advance permissions) for a move and for its possible return. It runs at
 * the source while the operator's command is still waiting, and so can sign.
 */
export function* permitMove(
  context: Context,
  { id: vm, name }: SiteVm,
  site: string,
  { checks, ifCheckFails }: Params<'vm.move'>,
): Routine {
  const { agreement, border, config } = context
  if (site === config.identity.site) return
  if (needsInvitation(context, config.identity.site, site))
    yield* askPermit(context, site, { vm, name, ...(checks && { checks }) })
  const isClosed = border.isClosed || !hasRole(agreement.mesh.state, site, 'operator', config.identity.site)
  const mayReturn = isClosed && checks !== undefined && ifCheckFails !== 'stay'
  if (mayReturn) yield* invite(context, vm)
}

/**
 * Records in the mesh's log, for `site recover`, that the VMs of a lost site that demands signed requests may leave it.
 * This is the reverse of an invitation, which lets a VM arrive.
 * @param vm The only VM that may leave, for `vm failover`.
 */
export function* giveUpSite(context: Context, site: string, vm?: VmId): Routine {
  if (!namesSigners(context.agreement.mesh.state, site)) return
  if (vm !== undefined) refuseIf(context.agreement.mesh.lacks(SAFE_DEFAULTS))
  yield* proposeMesh(context, givingUp(context, site, vm))
}

/** Demands the signature that `giveUpSite` needs, without writing to the mesh's log. */
export const whyNotGivenUp = (context: Context, site: string): Failure | undefined =>
  context.border.refusesCommand(context.config.identity.peer, givingUp(context, site))

const givingUp = ({ config, observation }: Context, site: string, vm?: VmId): MeshCommand => ({
  kind: 'site-give-up',
  site,
  to: config.identity.site,
  untilMs: observation.time().nowMs + INVITATION_MS,
  ...(vm && { vm }),
})
