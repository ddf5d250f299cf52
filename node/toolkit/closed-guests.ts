/**
 * Enforces `guestAccess: site`, which closes this host's guests to other sites. The host refuses other sites' requests
 * that lead into a guest. It also refuses their requests that would hand a guest's disks and memory to a host which is
 * open to them.
 */
import type { Failure } from '../../protocols/errors.ts'
import type { PeerId, VmId } from '../../protocols/ids.ts'
import { writesFor } from './backup-writers.ts'
import type { Context } from './context.ts'
import { findTarget, findVm } from './lookup.ts'
import { isOffered, isRelated } from './relations.ts'
import { siteOfTarget } from '../state/replica-targets.ts'
import { homeOf } from '../state/mesh.ts'
import { siteRule } from '../vm/protection/site-rule.ts'
import type { BackupRule } from '../vm/spec/spec-protection.ts'
import { specOf } from '../vm/spec/stored-spec.ts'
import { isMethod, OPERATIONS, type Params } from '../rpc/operations.ts'
import { hasChecks } from '../rpc/roles.ts'
import { ruleInForce } from '../vm/protection/rule-kinds.ts'

export type Asked = {
  /** The peer that sent the request, or that admitted the operator who did. */
  readonly from: PeerId
  /** Whether `from` has forwarded the request for another peer, which may belong to any site. */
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
  // If the mesh's log does not know the peer, as during a recovery, its membership in the site's group decides.
  const isMember = (): boolean => agreement.site.isMember(from) && agreement.site.state.witness !== from
  const isOwn = (agreement.mesh.state.peers[from]?.site ?? (isMember() && site)) === site
  const what = isOwn && !isPassedOn ? undefined : wayIn(context, from, method, params)
  return what === undefined ? undefined : { code: 'GUESTS_CLOSED', what, host: peerName, site: siteName }
}

/**
 * Returns the check of a remote operator's requests. Such an operator belongs to the site of the peer that made the
 * operator's token.
 */
export const refusesOperator =
  (context: Context) =>
  (id: PeerId, method: string, params: unknown): Failure | undefined => {
    const from = context.agreement.mesh.state.operators?.[id]?.issuer ?? ''
    return (
      refusesEntry(context, { from, isPassedOn: false, method, params }) ??
      context.border.refusesOperator(id, method, params)
    )
  }

/** Whether this host would run the checks that the source of the VM's move asks for. */
export const takesChecks = ({ agreement, config }: Context, vm: VmId): boolean =>
  config.guestAccess !== 'site' || agreement.site.state.vms[vm] !== undefined

/** Whether the VM's protection rule has the peer write its backups. */
export const isWriterOf = (context: Context, vm: VmId, peer: PeerId): boolean =>
  backupsOf(context, vm).some((rule) => writesFor(context, rule, peer))

function backupsOf({ agreement }: Context, vm: VmId): readonly BackupRule[] {
  const { protect, vms } = agreement.site.state
  const record = vms[vm]
  return (record && ruleInForce(specOf(record).protect, siteRule(protect)).backups) ?? []
}

/** These operations export a guest's data or the host's configuration, or admit a peer or operator with this site's access. */
const AROUND: ReadonlySet<string> = new Set([
  'vm.export',
  'point.contents',
  'point.export',
  'image.export',
  'backup.create',
  'owner-key.set',
  'escrow.set',
  'peer.bundle',
  'token.create',
  'token.create-spare',
  'token.create-operator',
])

/**
 * Names the access to a guest that a request would give, for the text of a refusal. Returns undefined if the request
 * gives none.
 */
function wayIn(context: Context, from: PeerId, method: string, params: unknown): string | undefined {
  const { id = '', name = '' } = { ...(params as object) } as { readonly id?: string; readonly name?: string }
  const isOfSite = homeOf(context.agreement.mesh.state, name).site === context.config.identity.site
  if (method === 'point.read')
    return isOfSite && !isRelated(context, from, name) && !isOffered(context, from, id)
      ? 'reading a point'
      : undefined
  if (method === 'backup.capture') return isWriterOf(context, name, from) ? undefined : 'a backup'
  if (
    ['site.protect', 'vm.protect', 'vm.set'].includes(method) &&
    addsReplicas(context, method === 'site.protect' ? undefined : name, params)
  )
    return 'a replica at another site'
  if (method === 'site.protect')
    return namesWriter(params as Params<'site.protect'>) ? 'a rule for backups' : undefined
  if ((method === 'vm.protect' || method === 'vm.set') && addsBackups(context, name, params))
    return 'a rule for backups'
  if (AROUND.has(method)) return method.replace('.', ' ')
  if (hasChecks(params)) return '--check'
  if (method === 'vm.set' && setsChecks(params)) return '--health'
  if (!isMethod(method)) return undefined
  const { reaches } = OPERATIONS[method]
  // `guest.connect` needs a ticket, and the request for the ticket has already been checked.
  if (method === 'guest.connect') return undefined
  if (reaches === 'guest' || reaches === 'serial-log') return method.replace('.', ' ')
  const { moveTo, to = moveTo } = { ...(params as object) } as {
    readonly moveTo?: unknown
    readonly to?: unknown
  }
  const moving = ['vm.move', 'vm.move-batch', 'vm.forecast', 'site.evacuate', 'site.return']
  if (!moving.includes(method) && moveTo === undefined) return undefined
  const target = typeof to === 'string' ? findTarget(context, to) : undefined
  return target?.ok === true && target.value.site === context.config.identity.site
    ? undefined
    : 'a move out of the site'
}

/** Whether a `vm.set` sets health checks, whose commands the host would run in the guest. */
const setsChecks = (params: unknown): boolean =>
  hasChecks(
    (params as { readonly changes?: { readonly health?: unknown } } | null | undefined)?.changes?.health,
  )

type RuleChange = {
  readonly addBackup?: unknown
  readonly changes?: RuleKeys & { readonly protect?: RuleKeys }
}
type RuleKeys = { readonly backups?: unknown; readonly replicas?: unknown }

/** Whether a change of a VM's rule, or of the site's, sends replicas to a further site, where the guest could be started. */
function addsReplicas(context: Context, name: string | undefined, params: unknown): boolean {
  const { mesh, site } = context.agreement
  const { site: own } = context.config.identity
  const { changes } = { ...(params as RuleChange) }
  const vm = name === undefined ? undefined : findVm(context, String(name))
  const record = vm?.ok ? site.state.vms[vm.value.id] : undefined
  const { replicas = [] } = ruleInForce(record && specOf(record).protect, siteRule(site.state.protect))
  const siteOf = (target: unknown): string | undefined => siteOfTarget(mesh.state, String(target), own)
  const present = [own, ...replicas.map(siteOf).filter(Boolean)]
  return [changes?.replicas ?? [], changes?.protect?.replicas ?? []]
    .flat()
    .some((target) => !present.includes(siteOf(target)))
}

/**
 * Whether a `vm.protect` or a `vm.set` names a writer, a repository or a drill's command that the VM does not have yet.
 * The rules that it has may be repeated, because a patch replaces the whole list.
 */
function addsBackups(context: Context, name: string, params: unknown): boolean {
  const { addBackup, changes } = { ...(params as RuleChange) }
  const vm = findVm(context, String(name))
  const present = vm.ok ? backupsOf(context, vm.value.id) : []
  return [addBackup, changes?.backups, changes?.protect?.backups]
    .flatMap((rules) => (rules ?? []) as Partial<BackupRule>[])
    .some(
      (rule) =>
        !present.some(({ check, to, via }) => to === rule?.to && via === rule.via && check === rule.check),
    )
}

/** Whether a `site.protect` names a writer of backups, which may then read the disks of all guests. */
const namesWriter = ({ addBackup, changes }: Params<'site.protect'>): boolean =>
  addBackup !== undefined || Boolean(changes?.['backups'])
