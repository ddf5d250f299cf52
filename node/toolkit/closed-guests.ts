/**
 * `guestAccess: site`: the guests of this host are closed to other sites. The host refuses their requests that lead into a guest, and
 * those that would hand a guest's disks and memory to a host which lets them in.
 */
import type { Failure } from '../../protocols/errors.ts'
import type { PeerId, VmId } from '../../protocols/ids.ts'
import type { Context } from './context.ts'
import { findTarget, meansPeer } from './lookup.ts'
import { isOffered, isRelated } from './relations.ts'
import { homeOf } from '../state/mesh.ts'
import { siteRule } from '../vm/site-rule.ts'
import { specOf } from '../vm/stored-spec.ts'
import { isMethod, OPERATIONS } from '../rpc/operations.ts'
import { hasChecks } from '../rpc/roles.ts'

export type Asked = {
  /** The peer that sent the request, or that admitted the operator who did. */
  readonly from: PeerId
  /** `from` has passed on the request of another peer, which may be of any site. */
  readonly isPassedOn: boolean
  readonly method: string
  readonly params: unknown
}

export function refusesEntry(
  context: Context,
  { from, isPassedOn, method, params }: Asked,
): Failure | undefined {
  const { agreement, config } = context
  if (config.guestAccess !== 'site') return undefined
  const { peerName, site, siteName } = config.identity
  // The mesh's log may not know the peer, as during a recovery.
  const isMember = (): boolean => agreement.site.isMember(from) && agreement.site.state.witness !== from
  const isOwn = (agreement.mesh.state.peers[from]?.site ?? (isMember() && site)) === site
  const what = isOwn && !isPassedOn ? undefined : wayIn(context, from, method, params)
  return what === undefined ? undefined : { code: 'GUESTS_CLOSED', what, host: peerName, site: siteName }
}

/** An operator at another machine belongs to the site of the peer that made its token. */
export const refusesOperator =
  (context: Context) =>
  (id: PeerId, method: string, params: unknown): Failure | undefined => {
    const from = context.agreement.mesh.state.operators?.[id]?.issuer ?? ''
    return (
      refusesEntry(context, { from, isPassedOn: false, method, params }) ??
      context.border.refusesOperator(id, method, params)
    )
  }

/** Whether this host would try the checks of a move of that VM, which its source asks for. */
export const takesChecks = ({ agreement, config }: Context, vm: VmId): boolean =>
  config.guestAccess !== 'site' || agreement.site.state.vms[vm] !== undefined

/** Whether a rule of the VM has that peer write its backups. */
export function isWriterOf(context: Context, vm: VmId, peer: PeerId): boolean {
  const { protect, vms } = context.agreement.site.state
  const record = vms[vm]
  const rule = record && (specOf(record).protect ?? siteRule(protect))
  return rule?.backups?.some(({ via }) => meansPeer(context, via, peer)) === true
}

/** These operations export a guest's data or the host's configuration, or admit a peer or operator with this site's access. */
const AROUND: ReadonlySet<string> = new Set([
  'vm.export',
  'point.contents',
  'point.export',
  'image.export',
  'backup.create',
  'peer.bundle',
  'token.create',
  'token.create-spare',
  'token.create-operator',
])

/** For people; undefined if the request leads into no guest. */
function wayIn(context: Context, from: PeerId, method: string, params: unknown): string | undefined {
  const { id = '', name = '' } = { ...(params as object) } as { readonly id?: string; readonly name?: string }
  const isOfSite = homeOf(context.agreement.mesh.state, name).site === context.config.identity.site
  if (method === 'point.read')
    return isOfSite && !isRelated(context, from, name) && !isOffered(context, from, id)
      ? 'reading a point'
      : undefined
  if (method === 'backup.capture') return isWriterOf(context, name, from) ? undefined : 'a backup'
  if (AROUND.has(method)) return method.replace('.', ' ')
  if (hasChecks(params)) return '--check'
  if (method === 'vm.set' && setsChecks(params)) return '--health'
  if (!isMethod(method)) return undefined
  const { reaches } = OPERATIONS[method]
  // It needs a ticket, and the request for that is checked.
  if (method === 'guest.connect') return undefined
  if (reaches === 'guest' || reaches === 'serial-log') return method.replace('.', ' ')
  const { moveTo, to = moveTo } = { ...(params as object) } as {
    readonly moveTo?: unknown
    readonly to?: unknown
  }
  if (!['vm.move', 'vm.move-batch', 'vm.forecast'].includes(method) && moveTo === undefined) return undefined
  const target = typeof to === 'string' ? findTarget(context, to) : undefined
  return target?.ok === true && target.value.site === context.config.identity.site
    ? undefined
    : 'a move out of the site'
}

/** The host would run their commands in the guest. */
const setsChecks = (params: unknown): boolean =>
  hasChecks(
    (params as { readonly changes?: { readonly health?: unknown } } | null | undefined)?.changes?.health,
  )
