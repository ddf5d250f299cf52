/**
 * What a site that names signers demands of each request of another site. Without a row here, an operation that viewers may ask needs
 * nothing, any other operation needs a signature of the same request, and a question between peers is refused.
 */
import type { PeerId, VmId } from '../../../protocols/ids.ts'
import { digestOf } from '../../../protocols/signatures.ts'
import { isMethod, type Method, type Params, type RequestName } from '../../rpc/operations.ts'
import { IMAGE_ID, VM_ID } from '../../rpc/operations/row.ts'
import { mayAsk } from '../../rpc/roles.ts'
import { homeOf } from '../../state/mesh.ts'
import { invitationOf, isHere, isInvited } from '../../toolkit/invitations.ts'
import { jobsNamed } from '../../toolkit/jobs/names.ts'
import { find, findInMesh, findPeer, findVm } from '../../toolkit/lookup.ts'
import type { Context } from '../../features/context.ts'

/** What a signer has asked for. */
export type Typed = { [M in Method]: { readonly method: M; readonly params: Params<M> } }[Method]
export type Covers = (typed: Typed) => boolean
/** `inside`: no signature will do. Undefined: nothing. */
export type Demand = Covers | 'inside' | undefined

type Rule<P> = (context: Context, params: P, from: PeerId) => Demand

/** By the reason why they need nothing. */
export const HARMLESS: Readonly<Record<string, readonly RequestName[]>> = {
  'it reads what viewers may see': [
    'point.page',
    'point.frees',
    'job.page',
    'job.recorded',
    'vm.find',
    'queue.seen',
    'vm.page',
    'image.find',
    'digests.read',
    'digests.fresh',
    'history.read',
    'load.read',
    'round-trips.read',

    'raft.read',
    'raft.electable',
    'raft.kept',
    'peer.votes',
    'peer.lives',
    'capacity.read',
    'device.here',
    'project.here',
    'volume.page',
    'usage.read',
    'network.overlaps',
    'network.users',
    'network.applied',
    'recovery.remains',
  ],
  'it tells whether something could be done': [
    'backup.exists',
    'move.check',
    'move.check-host',
    'move.cost',
    'site.offer',
    'network.entrance',
    'failover.check',
    'failover.place',
    'image.vouch',
    'secrets.check',
  ],
  'it is answered only to the destination of a move that this site began': ['vm.user-data', 'vm.variables'],
  'it continues a snapshot that this site began': ['point.meet'],
  'it checks a signature': ['signature.present', 'fleet.keep'],
  'it stores data that never runs unasked, within the quota': ['replica.offer'],
  'it only keeps the copies of a drained host from being lost': ['peer.stores'],
  'signers do not hide data': ['point.read'],
  'networks belong to the mesh': ['network.probe-source', 'network.probe-target'],
}
const harmless: ReadonlySet<string> = new Set(Object.values(HARMLESS).flat())

export const RULES: { readonly [M in RequestName]?: Rule<Params<M>> } = {
  'vm.create-here':
    (context, { images, ...terms }) =>
    ({ method, params }) =>
      method === 'vm.create' &&
      isHere(context, params.site ?? params.host) &&
      isSame({ ...params, site: undefined, name: params.spec.name }, terms) &&
      images.every(({ image, name }) => !IMAGE_ID.test(name) || name === image) &&
      // No signature covers that an image of another site is safe to mount.
      images.every(
        ({ container, image, name }) =>
          container === undefined ||
          Object.values(context.agreement.site.state.images).some(
            (own) => own.name === name || (own.image === image && own.container !== undefined),
          ),
      ),
  // An older peer on the way may drop `intact`.
  'vm.set': (context, params) => same(context, 'vm.set', params, 'intact'),
  // It stores the disks, and tells the destination their ids.
  'vm.forecast': (context, params) => same(context, 'vm.forecast', params),
  'vm.move': (context, params, from) =>
    isWayBack(context, params, from) ? undefined : same(context, 'vm.move', params),
  'move.permit'(context, { checks, name, vm }) {
    if (isInvited(context, vm, checks)) return undefined
    return ({ method, params }) =>
      method === 'vm.move' &&
      meansVm(context, params.name, vm, name) &&
      isHere(context, params.to) &&
      isSame(params.checks, checks)
  },
  'move.reserve': (context, { m, vm }) =>
    insideUnless(context.agreement.site.state.reservations[vm]?.m === m || isInvited(context, vm)),
  'guest.check': (context, { checks, name }) =>
    insideUnless(invitationOf(context, name)?.checks === digestOf(checks)),
  // The command carries its plan out itself, and signs each step.
  'plan.store': () => 'inside',
  // Every peer is asked, until one has the job.
  'job.cancel': (context, params) =>
    jobsNamed(context, params.name).length === 0 ? undefined : same(context, 'job.cancel', params),
  // That of several VMs is asked by a job, which cannot sign.
  'vm.snapshot': (context, params) =>
    params.group === undefined ? same(context, 'vm.snapshot', params) : 'inside',
  'vm.files': (context, asked) => (typed) =>
    typed.method === 'vm.files' &&
    same(context, 'vm.files', asked, 'point')(typed) &&
    meansPoint(context, typed.params.point, asked.name, asked.point),
  'point.delete'(context, { id, name, takenUnder }, from) {
    // The snapshot has followed its VM.
    if (takenUnder !== undefined && isAtHome(context, name, from)) return undefined
    return ({ method, params }) =>
      method === 'vm.snapshot.delete' &&
      meansVm(context, params.name, name) &&
      meansPoint(context, params.point, name, id)
  },
  'point.follow'({ agreement: { mesh } }, { holder, name }, from) {
    const move = mesh.state.moves[name]
    return insideUnless(
      holder === from && move?.state === 'taken' && move.from === mesh.state.peers[from]?.site,
    )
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
    same(context, 'site.recover', asked, 'to')(typed) &&
    (typed.params.to === asked.to || meansPeer(context, typed.params.to, asked.to)),
  'site.witness': (context, asked) => (typed) =>
    typed.method === 'site.witness' &&
    same(context, 'site.witness', asked, 'peer')(typed) &&
    (typed.params.peer === asked.peer || meansPeer(context, typed.params.peer ?? '', asked.peer ?? '')),
  'backup.capture'(context, { name }, from) {
    const grant = context.vms.grantOf(name)
    const rules = (grant && context.points.ruleOf(grant).backups) ?? []
    return insideUnless(rules.some(({ via }) => meansPeer(context, via, from)))
  },
  // It is asked by a job, which cannot sign.
  'backup.revive': () => 'inside',
  // A drill would run the other site's guest here.
  'backup.tend': (context, { name, rule }, from) =>
    insideUnless(rule.drill === undefined && isAtHome(context, name, from)),
  'kept.delete':
    (context, { vm, ...terms }) =>
    ({ method, params }) =>
      method === 'image.kept.delete' &&
      meansPeer(context, params.peer ?? '', context.config.identity.peer) &&
      isSame({ ...params, peer: undefined }, { ...terms, name: vm }),
  // The name of the image is one of the site where it was typed.
  'image.pin':
    (context, { name, undo }) =>
    ({ method, params }) =>
      method === 'image.pin' &&
      meansPeer(context, params.peer ?? '', context.config.identity.peer) &&
      params.undo === undo &&
      (!IMAGE_ID.test(params.name) || params.name === name),
}

export function demandOf(context: Context, from: PeerId, method: string, params: unknown): Demand {
  const rule = RULES[method as RequestName] as Rule<unknown> | undefined
  if (rule !== undefined) return rule(context, params, from)
  if (harmless.has(method)) return undefined
  if (!isMethod(method)) return 'inside'
  return mayAsk('viewer', method) ? undefined : same(context, method, params as object)
}

/** The same request, except that its name may have become an id. `apart`: a parameter that the caller compares. */
const same =
  (context: Context, method: Method, asked: { readonly name?: string }, apart = 'name'): Covers =>
  (typed) => {
    const [{ name = '' }, { name: id = '' }] = [typed.params as typeof asked, asked]
    const means = method === 'job.cancel' ? meansJob : method.startsWith('peer.') ? meansPeer : meansVm
    const blank = { name: undefined, [apart]: undefined }
    return (
      typed.method === method &&
      isSame({ ...typed.params, ...blank }, { ...asked, ...blank }) &&
      (name === id || means(context, name, id))
    )
  }

const isSame = (one: unknown, other: unknown): boolean => digestOf([one]) === digestOf([other])

const insideUnless = (isAllowed: boolean): Demand => (isAllowed ? undefined : 'inside')

/** `told`: its name, if this site has not heard of it. */
function meansVm(context: Context, typed: string, id: VmId, told?: string): boolean {
  const { agreement, config, points } = context
  if (!VM_ID.test(id)) return false
  // The name of one VM can also be a part of another's id.
  if (agreement.site.state.vms[id] !== undefined) {
    const found = findVm(context, typed)
    return found.ok && found.value.id === id
  }
  const known = findVm(context, id)
  const name = known.ok ? known.value.name : (points.holdings.of(id).at(-1)?.point.name ?? told ?? id)
  const site = agreement.mesh.state.sites[homeOf(agreement.mesh.state, id).site]?.name ?? ''
  return find('vm', typed, [{ id, name, site }], config.identity.siteName).ok
}

const meansJob = (context: Context, typed: string, id: string): boolean =>
  jobsNamed(context, typed)
    .map((job) => job.id)
    .join() === id

export function meansPeer(context: Context, typed: string, asked: string): boolean {
  const [one, other] = [findPeer(context, typed), findPeer(context, asked)]
  return one.ok && other.ok && one.value.id === other.value.id
}

/** A command that names no point leaves the choice to its peer. */
function meansPoint({ points }: Context, typed: string | undefined, vm: VmId, id = ''): boolean {
  const name = points.holdings.of(vm).find(({ point }) => point.id === id)?.point.snapshot ?? ''
  return (
    typed === undefined ||
    [typed, typed.toUpperCase()].some((text) => findInMesh('point', text, [{ id, name }]).ok)
  )
}

const isAtHome = ({ agreement: { mesh }, config }: Context, vm: VmId, peer: PeerId): boolean =>
  homeOf(mesh.state, vm).site === mesh.state.peers[peer]?.site &&
  mesh.state.peers[peer].site !== config.identity.site

/** The source of a move with checks takes its VM back. */
function isWayBack(context: Context, { checks, name, to }: Params<'vm.move'>, from: PeerId): boolean {
  const isChecked = invitationOf(context, name)?.checks !== undefined
  const isSource = context.agreement.mesh.state.moves[name]?.source === from
  return isChecked && isSource && checks === undefined && meansPeer(context, to, from)
}
