/**
 * Computes the references to the images on this peer. An image with a reference keeps its manifest, and thereby its
 * chunks. The functions are pure.
 *
 *   vm      a VM that this host holds a grant for: its disks are based on the image
 *   move    a move in progress, to or from this host: base images, captured disks, and disks that were promised
 *   kept    a kept copy of a VM that has moved away: what its driver needs, and the state of its disks
 *   point   a recovery point that this peer holds
 *   fleet   a revision of a fleet, and its images
 *   volume  a free volume that this host keeps
 *   deleted a deleted VM or volume that can be undeleted
 *   hold    a guest of another host has started early on the image, and that host does not have all of it yet
 *   pin     an operator has pinned the image
 *   use     a job reads or downloads the image, an undecided proposal names it, or it is published
 *
 * A name in the site's catalog is no reference: a peer may delete an image that others hold. But some images must not
 * vanish from the mesh. Their last complete copy is never deleted (`mustSurvive`, remote-copies.ts).
 */
import { imagesOf } from '../../../../protocols/disk-state.ts'
import type { ImageId, PeerId } from '../../../../protocols/ids.ts'
import type { SiteImage, SiteVm } from '../../../state/site.ts'
import type { KeptCopy } from '../../../drivers/disks.ts'

/** A handle that keeps images on this peer until it is released, or its `using` scope ends. */
export type Use = Disposable & { release(): void }

/** The facts that decide whether an image may be deleted. They change, so they are read again before each deletion. */
export type RetentionFacts = {
  references(): Owners
  /** Returns the images whose last copy must not be deleted. */
  mustSurvive(): ReadonlySet<ImageId>
  /** Returns why some references to this peer's images may not be known yet, or `undefined` if all are known. */
  whyUnknown(): string | undefined
  /** Returns the peers that may hold an image, the most likely first. */
  otherPeers(): readonly PeerId[]
  isOfSite(peer: PeerId): boolean
  imageName(image: ImageId): string
  peerName(peer: PeerId): string
}

/**
 * The holder of a reference to an image. `name` names the fleet, the volume or the VM. It is the VM's id if this host
 * knows no name for the VM.
 */
export type Owner =
  | {
      readonly kind: 'vm' | 'move' | 'kept' | 'point' | 'fleet' | 'volume' | 'deleted' | 'hold'
      readonly name: string
    }
  | { readonly kind: 'pin' | 'use'; readonly name?: undefined }

/**
 * An owner with the images that it needs. `images` is `undefined` while the owner does not know its images yet, and may
 * need any image.
 */
export type Reference = Owner & { readonly images: readonly ImageId[] | undefined }

/** The owners of each image, without duplicates. */
export type Owners = Pick<ReadonlyMap<ImageId, readonly Owner[]>, 'get' | 'has'>

/**
 * Returns the names of the VMs whose recovery points use an image. This is a lookup, because there are too many points
 * to list as references.
 */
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
 * Finds the images that only recovery points refer to, split into the images of each VM's newest point and older
 * images.
 *
 * @param references The references, in which each VM's points must be ordered from oldest to newest.
 */
export function pointImages(
  references: readonly Reference[],
  pointUsers: PointUsers = () => [],
): { newest: Set<ImageId>; isOlder: (image: ImageId) => boolean } {
  const points = references.filter(({ kind }) => kind === 'point')
  // References of kind `use` are ignored, because a job uses an image only briefly.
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
  deleted: 'deleted',
  hold: 'early start of',
  pin: 'pin',
  use: 'in use',
} as const

/** Describes the owner of a reference to an image, such as a VM or a move, in words for an operator. */
export const describeOwner = ({ kind, name }: Owner): string =>
  name === undefined ? WORDS[kind] : `${WORDS[kind]} ${name}`

/**
 * Returns the images of which the mesh must keep a copy: the images in the site's catalog, and the images that the
 * disks of VMs consist of.
 */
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
