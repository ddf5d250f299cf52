/**
 * What refers to the images on this peer. An image with a reference keeps its manifest, and thereby its chunks. Pure.
 *
 *   vm      a VM that this host holds a grant for: its disks are based on the image
 *   move    a move in progress, to or from this host: base images, captured disks, and disks that were promised
 *   kept    a kept copy of a VM that has moved away: what its driver needs, and the state of its disks
 *   point   a recovery point that this peer holds
 *   fleet   a revision of a fleet, and its images
 *   volume  a free volume that this host keeps
 *   pin     an operator has pinned the image
 *   use     a job reads or downloads the image, or it is published
 *
 * A name in the site's catalog is no reference: a peer may delete an image that others hold. But some images must not
 * vanish from the mesh. Their last complete copy is never deleted (`mustSurvive`, remote-copies.ts).
 */
import { imagesOf } from '../../../../protocols/disk-state.ts'
import type { ImageId, PeerId } from '../../../../protocols/ids.ts'
import type { SiteImage, SiteVm } from '../../../state/site.ts'
import type { KeptCopy } from '../../../drivers/disks.ts'

/** Keeps images on this peer until it is released, or its `using` scope ends. */
export type Use = Disposable & { release(): void }

/** What decides whether an image may be deleted. Read again before each deletion, because it changes. */
export type RetentionFacts = {
  references(): Owners
  /** Images whose last copy must not be deleted. */
  mustSurvive(): ReadonlySet<ImageId>
  /** Why there may be references that are not known yet; undefined when all are known. */
  whyUnknown(): string | undefined
  /** Peers that may hold an image, the most likely first. */
  otherPeers(): readonly PeerId[]
  imageName(image: ImageId): string
  peerName(peer: PeerId): string
}

/** `name`: of the fleet, the volume or the VM, or the VM's id where this host has no name for it. */
export type Owner =
  | { readonly kind: 'vm' | 'move' | 'kept' | 'point' | 'fleet' | 'volume'; readonly name: string }
  | { readonly kind: 'pin' | 'use'; readonly name?: undefined }

/** `images`: undefined while the owner does not know them yet, and may need any. */
export type Reference = Owner & { readonly images: readonly ImageId[] | undefined }

/** The owners of each image, equal ones once. */
export type Owners = Pick<ReadonlyMap<ImageId, readonly Owner[]>, 'get' | 'has'>

/** The names of the VMs whose recovery points have an image. Points are too many for a list of references. */
export type PointUsers = (image: ImageId) => readonly string[]

export function ownersByImage(references: readonly Reference[], pointUsers: PointUsers = () => []): Owners {
  const found = new Map<ImageId, Owner[]>()
  for (const { images = [], ...owner } of references)
    for (const image of images) {
      const others = found.get(image)
      if (others === undefined) found.set(image, [owner])
      else others.push(owner)
    }
  const has = (image: ImageId): boolean => found.has(image) || pointUsers(image).length > 0
  function get(image: ImageId): Owner[] | undefined {
    const points = pointUsers(image).map((name): Owner => ({ kind: 'point', name }))
    const all = [...(found.get(image) ?? []), ...points]
    return has(image) ? [...new Map(all.map((owner) => [describeOwner(owner), owner])).values()] : undefined
  }
  return { get, has }
}

/**
 * The images that only recovery points refer to: those of each VM's newest point, and the others.
 *
 * @param references Those of a VM's points in their order, the newest last
 */
export function pointImages(
  references: readonly Reference[],
  pointUsers: PointUsers = () => [],
): { newest: Set<ImageId>; isOlder: (image: ImageId) => boolean } {
  const points = references.filter(({ kind }) => kind === 'point')
  // A job uses an image for a moment.
  const others = references.filter(({ kind }) => kind !== 'point' && kind !== 'use')
  const imagesIn = (some: Iterable<Reference>) => new Set([...some].flatMap(({ images = [] }) => images))
  const ofPoints = imagesIn(points)
  const ofOthers = imagesIn(others)
  const newest = imagesIn(new Map(points.map((each) => [each.name, each])).values()).difference(ofOthers)
  const isOlder = (image: ImageId): boolean =>
    (pointUsers(image).length > 0 || ofPoints.has(image)) && !newest.has(image) && !ofOthers.has(image)
  return { newest, isOlder }
}

export const imagesOfCopy = ({ content, neededImages }: KeptCopy): ImageId[] => [
  ...new Set([...neededImages, ...imagesOf(content)]),
]

export const keptReference = (copy: KeptCopy): Reference => ({
  kind: 'kept',
  name: copy.vm,
  images: imagesOfCopy(copy),
})

const WORDS = {
  vm: 'vm',
  move: 'move of',
  kept: 'kept copy of',
  point: 'recovery point of',
  fleet: 'fleet',
  volume: 'volume',
  pin: 'pin',
  use: 'in use',
} as const

/** For operators. */
export const describeOwner = ({ kind, name }: Owner): string =>
  name === undefined ? WORDS[kind] : `${WORDS[kind]} ${name}`

/** Images of which the mesh must keep a copy: those in the site's catalog, and those that disks of VMs consist of. */
export function mustSurvive(
  images: readonly Pick<SiteImage, 'image'>[],
  vms: readonly Pick<SiteVm, 'disks'>[],
  kept: readonly Pick<KeptCopy, 'content'>[],
): Set<ImageId> {
  return new Set([
    ...images.map(({ image }) => image),
    ...vms.flatMap(({ disks }) => imagesOf(disks)),
    ...kept.flatMap(({ content }) => imagesOf(content)),
  ])
}
