/**
 * Decides which data of this host another site may read, if that site is limited or this host is closed to it. Such a
 * site gets the recovery points and disks of its own VMs and of the VMs that are moving to it, and the data that this
 * host has offered it.
 */
import type { ImageId, PeerId, VmId } from '../../protocols/ids.ts'
import { OFFERS_MAX } from '../../protocols/limits.ts'
import { fleetsOf } from '../state/fleets/mesh-fleets.ts'
import { mayKeepPin } from '../state/mesh-pins.ts'
import { homeOf } from '../state/mesh.ts'
import { isGivenUp } from '../state/access/signers.ts'
import { hasRole, isLimited, isTrusted } from '../state/access/site-rights.ts'
import type { Context as OfPeer } from './context.ts'
import { memory } from './feature.ts'

type Context = Pick<OfPeer, 'agreement' | 'config' | 'memories' | 'observation'>

/**
 * The messages that count as offers: requests that ask their receiver to fetch the images that they name, and answers
 * that name such images.
 */
export const OFFERING: Readonly<Record<'requests' | 'answers', ReadonlySet<string>>> = {
  requests: new Set([
    'replica.offer',
    'move.cost',
    'backup.revive',
    'backup.revive-volume',
    'backup.tend-volume',
    'vm.create-here',
    'image.pin',
  ]),
  answers: new Set(['point.read', 'backup.capture', 'image.find']),
}

/**
 * The images and recovery points that this peer has allowed other sites to fetch. They are kept only in memory: a
 * request is repeated until it has its effect, so a restart loses nothing.
 */
const offersAt = memory<Set<string>, Context>(() => new Set())

const siteOf = ({ agreement }: Context, peer: PeerId): string => agreement.mesh.state.peers[peer]?.site ?? ''

/** Whether this host serves other sites only the data that is shared with them or offered to them. */
export const isClosed = ({ config }: Context): boolean =>
  config.guestAccess === 'site' || Boolean(config.signers?.length)

/** Whether a peer may read all data of this host. */
export function readsAll(context: Context, peer: PeerId): boolean {
  const { state } = context.agreement.mesh
  const { site: here } = context.config.identity
  const site = siteOf(context, peer)
  if (site === here || (site === '' && context.agreement.site.isMember(peer))) return true
  return !isClosed(context) && (isTrusted(state, peer) || hasRole(state, site, 'operator', here))
}

/** Lets the site of `peer` fetch the images and recovery points that a message names. */
export function offer(context: Context, peer: PeerId, message: unknown): void {
  if (readsAll(context, peer)) return
  const offers = offersAt(context)
  for (const [, id] of JSON.stringify(message).matchAll(/"([0-9a-f]{64}|[0-9A-HJKMNP-TV-Z]{26})"/g)) {
    const key = `${siteOf(context, peer)} ${id}`
    offers.delete(key)
    offers.add(key)
    if (offers.size > OFFERS_MAX) offers.delete(offers.values().next().value ?? '')
  }
}

export const isOffered = (context: Context, peer: PeerId, id: string): boolean =>
  offersAt(context).has(`${siteOf(context, peer)} ${id}`)

/**
 * Whether the VM belongs to the site of `peer`, is moving there, or belongs to a lost site whose VMs the site of `peer`
 * may recover.
 */
export function isRelated(context: Context, peer: PeerId, vm: VmId): boolean {
  const { mesh, site: own } = context.agreement
  const site = siteOf(context, peer)
  const home = homeOf(mesh.state, vm).site
  const move = mesh.state.moves[vm]
  const { givenUp } = mesh.state.sites[home] ?? {}
  return (
    home === site ||
    own.state.vms[vm]?.move?.to === site ||
    (move?.state === 'intended' && move.to === site && own.state.vms[vm] === undefined) ||
    isGivenUp(givenUp, { vm, to: site, nowMs: context.observation.time().nowMs })
  )
}

/**
 * Whether the site of `peer` may read a VM's recovery points, through its role or because the VM belongs to it, is
 * moving to it, or may be recovered by it.
 */
export function mayReadVm(context: Context, peer: PeerId, vm: VmId): boolean {
  const { state } = context.agreement.mesh
  return (
    isRelated(context, peer, vm) || hasRole(state, siteOf(context, peer), 'operator', homeOf(state, vm).site)
  )
}

/**
 * Whether a peer may fetch an image from this host.
 * @param imagesOf Returns the images that the selected VMs have on this host in disks, recovery points and moves.
 */
export function mayFetch(
  context: Context,
  peer: PeerId,
  image: ImageId,
  imagesOf: (isWanted: (vm: VmId) => boolean) => Iterable<ImageId>,
): boolean {
  if (readsAll(context, peer) || isOffered(context, peer, image) || isShared(context, image)) return true
  const { state } = context.agreement.mesh
  const pin = state.pins?.[image]
  // A pin opens no closed host, because any trusted site can write a pin into the mesh's log.
  if (pin !== undefined && !isClosed(context) && mayKeepPin(state, pin, siteOf(context, peer))) return true
  return Iterator.from(imagesOf((vm) => isRelated(context, peer, vm))).some((each) => each === image)
}

/** Whether every site may fetch the image, because a fleet uses it or a trusted site has named it for all projects. */
function isShared({ agreement: { mesh, site }, config }: Context, image: ImageId): boolean {
  const revisions = fleetsOf(mesh.state).flatMap((fleet) => fleet.revisions)
  if (revisions.some(({ file, images }) => file.image === image || images.includes(image))) return true
  const versions = Object.values(site.state.images).flatMap((each) => [each, ...(each.older ?? [])])
  return (
    !isLimited(mesh.state, config.identity.site) &&
    versions.some((each) => each.image === image && each.project === undefined)
  )
}
