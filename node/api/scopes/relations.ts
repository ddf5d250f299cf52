/**
 * Defines the cases in which a request from a peer of another site needs neither a role nor a signature, because it
 * continues what this site has begun or agreed to.
 */
import type { PeerId, VmId } from '../../../protocols/ids.ts'
import { digestOf } from '../../../protocols/signatures.ts'
import type { Params } from '../../rpc/operations.ts'
import { homeOf } from '../../state/mesh.ts'
import { isLimited } from '../../state/access/site-rights.ts'
import { writesFor } from '../../toolkit/backup-writers.ts'
import { isWriterOf } from '../../toolkit/closed-guests.ts'
import { invitationOf, isInvited } from '../../toolkit/invitations.ts'
import { isOffered, isRelated, mayFetch, mayReadVm } from '../../toolkit/relations.ts'
import { type Check, deny, type Request } from './request.ts'
import { meansPeer } from '../../toolkit/lookup.ts'
import { backupRulesOf } from '../../vm/protection/site-rule.ts'
import type { Context } from '../../features/context.ts'

export type Relation<P = unknown> = (context: Context, params: P, from: PeerId) => boolean

export const always: Relation = () => true

const isAtHome = ({ agreement: { mesh } }: Context, vm: VmId, peer: PeerId): boolean =>
  homeOf(mesh.state, vm).site === mesh.state.peers[peer]?.site

export const destination: Relation<{ name: string }> = ({ agreement }, { name }, from) =>
  agreement.site.state.vms[name]?.move?.host === from

export const invited: Relation<Params<'move.permit'>> = (context, { checks, vm }) =>
  isInvited(context, vm, checks)

export const expected: Relation<Params<'move.reserve'>> = (context, { m, vm }) =>
  context.agreement.site.state.reservations[vm]?.m === m || isInvited(context, vm)

export const invitedCheck: Relation<Params<'guest.check'>> = (context, { checks, name }) =>
  invitationOf(context, name)?.checks === digestOf(checks)

/** Lets the source of a move with health checks move its VM back. */
export const wayBack: Relation<Params<'vm.move'>> = (context, { checks, name, to }, from) => {
  const isChecked = invitationOf(context, name)?.checks !== undefined
  const isSource = context.agreement.mesh.state.moves[name]?.source === from
  return isChecked && isSource && checks === undefined && meansPeer(context, to, from)
}

/** Lets the VM's new site delete a snapshot here after the snapshot has followed the VM there. */
export const followed: Relation<Params<'point.delete'>> = (context, { name, takenUnder }, from) =>
  takenUnder !== undefined && isAtHome(context, name, from)

export const formerHost: Relation<Params<'point.follow'>> = (
  { agreement: { mesh } },
  { holder, name },
  from,
) => {
  const move = mesh.state.moves[name]
  return holder === from && move?.state === 'taken' && move.from === mesh.state.peers[from]?.site
}

export const writer: Relation<{ name: string }> = (context, { name }, from) => isWriterOf(context, name, from)

/** Whether a rule of this site, or of one of its VMs, has the peer write its backups. */
export const setupWriter: Relation = (context, _, from) =>
  backupRulesOf(context.agreement.site.state).some((rule) => writesFor(context, rule, from))

/**
 * Decides whether a peer may read a recovery point. The rule is stricter for this site's own VMs, whose points are
 * guarded by its signers.
 */
export const reader: Relation<Params<'point.read'>> = (context, { id, name }, from) => {
  const isOwn = homeOf(context.agreement.mesh.state, name).site === context.config.identity.site
  return isOffered(context, from, id) || (isOwn ? isRelated : mayReadVm)(context, from, name)
}

export const offered: Relation<Params<'point.prove'>> = (context, { images }, from) =>
  images.every((image) => isOffered(context, from, image))

/** Lets a peer that may download images have them kept until it has them. */
export const fetcher: Relation<Params<'early.hold'>> = (context, { host, images }, from) =>
  host === from && images.every((image) => mayFetch(context, from, image, () => []))

export const givenUp: Relation<{ site: string }> = ({ agreement: { mesh } }, { site }, from) =>
  [site, mesh.state.sites[site]?.givenUp?.to].includes(mesh.state.peers[from]?.site)

export const readVm: Check<{ name: string }> = (request) => {
  if (!mayReadVm(request.context, request.from ?? '', request.params.name))
    deny(request, 'it concerns a VM of others')
}

/**
 * Checks that a limited site may store data of its VMs here. It may use any trusted site's storage, but needs a role at
 * another limited site.
 */
export const mayStore: Check<{ vm: VmId; host: PeerId } | { name: string }> = (request) => {
  const { context, from = '', params } = request
  const [vm, host] = 'vm' in params ? [params.vm, params.host] : [params.name, from]
  if (!isStorageOpen(request) || !isAtHome(context, vm, from) || !isAtHome(context, vm, host))
    deny(request, 'it concerns the storage of others')
}

/** Works like `mayStore`, for the records of the asking host's set-up. */
export const mayStoreSetup: Check<{ peer: PeerId }> = (request) => {
  if (!isStorageOpen(request) || request.params.peer !== request.from)
    deny(request, 'it concerns the storage of others')
}

const isStorageOpen = ({
  context: { agreement, config },
  rights,
}: Pick<Request, 'context' | 'rights'>): boolean =>
  rights.site === config.identity.siteName || !isLimited(agreement.mesh.state, config.identity.site)

/**
 * Refuses viewers. It guards requests that return a secret but are too frequent to be journaled, and so would count as
 * open to viewers.
 */
export const notViewer: Check = (request) => {
  if (request.rights.role === 'viewer') deny(request, 'its answer is a secret')
}
