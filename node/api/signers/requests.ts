/** What a signature must cover for a request of another site. The rows of node/api/scopes/table.ts name these. */
import type { PeerId, VmId } from '../../../protocols/ids.ts'
import { digestOf } from '../../../protocols/signatures.ts'
import type { Method, Params, RequestName } from '../../rpc/operations.ts'
import { IMAGE_ID, VM_ID } from '../../rpc/operations/row.ts'
import { homeOf, siteNamed } from '../../state/mesh.ts'
import { isHere } from '../../toolkit/invitations.ts'
import { jobsNamed } from '../../toolkit/jobs/names.ts'
import { find, findInMesh, findVm, meansPeer } from '../../toolkit/lookup.ts'
import type { Context } from '../../features/context.ts'

/** The command that a signer typed and signed. */
export type Typed = { [M in Method]: { readonly method: M; readonly params: Params<M> } }[Method]
export type Covers = (typed: Typed) => boolean
/**
 * The signature that a request needs. `inside` means that only the site's own peers may send the request, whatever is
 * signed. Undefined means that no signature is needed.
 */
export type Demand = Covers | 'inside' | undefined

type Rule<P> = (context: Context, params: P, from: PeerId) => Demand

export const SIGNED = {
  'vm.create-here':
    (context, { images, ...terms }) =>
    ({ method, params }) =>
      method === 'vm.create' &&
      isHere(context, params.site ?? params.host) &&
      isSame({ ...params, site: undefined, name: params.spec.name }, terms) &&
      images.every(({ image, name }) => !IMAGE_ID.test(name) || name === image) &&
      // A container image must be in this site's catalog, because the signature does not prove that another site's
      // image is safe to mount.
      images.every(
        ({ container, image, name }) =>
          container === undefined ||
          Object.values(context.agreement.site.state.images).some(
            (own) => own.name === name || (own.image === image && own.container !== undefined),
          ),
      ),
  // `intact` is not compared, because a forwarding peer adds it.
  'vm.set': (context, params) => sameRequest(context, 'vm.set', params, 'intact'),
  // The forecast of a move needs a signature, because it stores the VM's disks as images and tells the destination
  // their ids.
  'vm.forecast': (context, params) => sameRequest(context, 'vm.forecast', params),
  'move.permit'(context, { checks, name, vm }) {
    return ({ method, params }) =>
      method === 'vm.move' &&
      meansVm(context, params.name, vm, name) &&
      isHere(context, params.to) &&
      isSame(params.checks, checks)
  },
  // A cancel is sent to every peer until one has the job, so only a peer that has the job demands a signature.
  'job.cancel': (context, params) =>
    jobsNamed(context, params.name).length === 0 ? undefined : sameRequest(context, 'job.cancel', params),
  // A snapshot of a group of VMs is requested by a job, which cannot sign, so it is refused from other sites.
  'vm.snapshot': (context, params) =>
    params.group === undefined ? sameRequest(context, 'vm.snapshot', params) : 'inside',
  'vm.files': (context, asked) => (typed) =>
    typed.method === 'vm.files' &&
    sameRequest(context, 'vm.files', asked, 'point')(typed) &&
    meansPoint(context, typed.params.point, asked.name, asked.point),
  'point.delete'(context, { id, name }) {
    return ({ method, params }) =>
      method === 'vm.snapshot.delete' &&
      meansVm(context, params.name, name) &&
      meansPoint(context, params.point, name, id)
  },
  'failover.recover':
    (context, { name }) =>
    ({ method, params }) =>
      method === 'vm.failover' && params.force && meansVm(context, params.name, name),
  'failover.run':
    (context, { fork, name, point }) =>
    ({ method, params }) =>
      method === 'vm.failover' &&
      meansVm(context, params.name, name) &&
      meansPoint(context, params.point, name, point) &&
      isHere(context, params.to ?? context.config.identity.siteName) &&
      (fork === undefined ? params.force : fork === (params.as ?? fork)),
  'site.recover': (context, asked) => (typed) =>
    typed.method === 'site.recover' &&
    sameRequest(context, 'site.recover', asked, 'to')(typed) &&
    (typed.params.to === asked.to || meansPeer(context, typed.params.to, asked.to)),
  'site.recover.mesh': (context, asked) => (typed) =>
    typed.method === 'site.recover.mesh' &&
    typed.params.name === asked.name &&
    (typed.params.to === asked.to || meansPeer(context, typed.params.to, asked.to)),
  'recovery.mesh':
    ({ agreement }, { site }) =>
    ({ method, params }) =>
      method === 'site.recover.mesh' && siteNamed(agreement.mesh.state, params.name)?.id === site,
  'site.witness': (context, asked) => (typed) =>
    typed.method === 'site.witness' &&
    sameRequest(context, 'site.witness', asked, 'peer')(typed) &&
    (typed.params.peer === asked.peer || meansPeer(context, typed.params.peer ?? '', asked.peer ?? '')),
  // A backup rule with a drill (a test restore) is refused, because the drill would run the other site's guest on this
  // host.
  'backup.tend': ({ agreement: { mesh } }, { name, rule }, from) =>
    rule.drill === undefined && homeOf(mesh.state, name).site === mesh.state.peers[from]?.site
      ? undefined
      : 'inside',
  'setup.changed': (_, { peer }, from) => (peer === from ? undefined : 'inside'),
  'kept.delete':
    (context, { vm, ...terms }) =>
    ({ method, params }) =>
      method === 'image.kept.delete' &&
      meansPeer(context, params.peer ?? '', context.config.identity.peer) &&
      isSame({ ...params, peer: undefined }, { ...terms, name: vm }),
  // Only an image id can be compared, because a name belongs to the catalog of the site where it was typed.
  'image.pin':
    (context, { name, undo }) =>
    ({ method, params }) =>
      method === 'image.pin' &&
      meansPeer(context, params.peer ?? '', context.config.identity.peer) &&
      params.undo === undo &&
      (!IMAGE_ID.test(params.name) || params.name === name),
  'point.read':
    (context, { name }) =>
    ({ method, params }) =>
      READERS.has(method) && meansVm(context, (params as { name: string }).name, name),
} satisfies { readonly [M in RequestName]?: Rule<Params<M>> }

/** The operations that read a recovery point of the named VM before they start a job. */
const READERS: ReadonlySet<string> = new Set(['point.contents', 'vm.copy', 'vm.failover', 'vm.failover.plan'])

/**
 * Demands a signature of the same request, except that the signed name may have been resolved to an id. The parameter
 * named by `apart` is left to the caller to compare.
 */
export const sameRequest =
  (context: Context, method: Method, asked: { readonly name?: string }, apart = 'name'): Covers =>
  (typed) => {
    const { name = '' } = typed.params as typeof asked
    const { name: id = '' } = asked
    const means = method === 'job.cancel' ? meansJob : method.startsWith('peer.') ? meansPeer : meansVm
    const blank = { name: undefined, [apart]: undefined }
    return (
      typed.method === method &&
      isSame({ ...typed.params, ...blank }, { ...asked, ...blank }) &&
      (name === id || means(context, name, id))
    )
  }

const isSame = (one: unknown, other: unknown): boolean => digestOf([one]) === digestOf([other])

/**
 * Returns whether the typed name refers to the VM with this id. `told` is the VM's name from the request, which is used
 * if this site does not know the VM.
 */
export function meansVm(context: Context, typed: string, id: VmId, told?: string): boolean {
  const { agreement, config, points } = context
  if (!VM_ID.test(id)) return false
  // The name is resolved among all VMs, because one VM's name can also be a part of another VM's id.
  if (agreement.site.state.vms[id] !== undefined) {
    const found = findVm(context, typed)
    return found.ok && found.value.id === id
  }
  const known = findVm(context, id)
  const name = known.ok ? known.value.name : (points.nameOf(id) ?? told ?? id)
  const site = agreement.mesh.state.sites[homeOf(agreement.mesh.state, id).site]?.name ?? ''
  return find('vm', typed, [{ id, name, site }], config.identity.siteName).ok
}

const meansJob = (context: Context, typed: string, id: string): boolean =>
  jobsNamed(context, typed)
    .map((job) => job.id)
    .join() === id

/**
 * Returns whether the typed text refers to the recovery point. A command that names no point matches any point, because
 * its peer chooses.
 */
function meansPoint({ points }: Context, typed: string | undefined, vm: VmId, id = ''): boolean {
  const name = points.holdings.of(vm).find(({ point }) => point.id === id)?.point.snapshot ?? ''
  return (
    typed === undefined ||
    [typed, typed.toUpperCase()].some((text) => findInMesh('point', text, [{ id, name }]).ok)
  )
}
