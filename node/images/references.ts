/**
 * What refers to the images on this peer. An image with a reference keeps its manifest, and thereby its chunks. Pure.
 *
 *   vm      a VM that this host holds a grant for: its disks are based on the image
 *   move    a move in progress, to or from this host: base images, captured disks, and disks that were promised
 *   kept    a kept copy of a VM that has moved away: its base images, and images with the same content as its disks
 *   pin     an operator has pinned the image
 *   use     a job reads or downloads the image, or it is published
 *
 * A name in the site's catalog is no reference: a peer may delete an image that others hold. But some images must not
 * vanish from the mesh. Their last complete copy is never deleted (`mustSurvive`, remote-copies.ts).
 */
import type { ImageId, PeerId } from '../../protocols/ids.ts'
import type { Grant, HolderPromise, Pin } from '../../storage/records.ts'
import type { SiteImage, SiteVm } from '../state/site.ts'
import type { KeptCopy } from '../drivers/disks.ts'

/** What decides whether an image may be deleted. Read again before each deletion, because it changes. */
export type RetentionFacts = {
  /** What refers to each image, as text. */
  references(): ReadonlyMap<ImageId, readonly string[]>
  /** Images whose last copy must not be deleted. */
  mustSurvive(): ReadonlySet<ImageId>
  /** Why there may be references that are not known yet; undefined when all are known. */
  whyUnknown(): string | undefined
  /** Peers that may hold an image, the most likely first. */
  otherPeers(): readonly PeerId[]
  imageName(image: ImageId): string
  peerName(peer: PeerId): string
}

export type ReferenceSources = {
  readonly grants: readonly Pick<Grant, 'name' | 'disks'>[]
  readonly moves: readonly { readonly name: string; readonly images: readonly ImageId[] }[]
  /** Promises whose move has not ended, or whose disks are still to be set aside. */
  readonly promises: readonly Pick<HolderPromise, 'vm' | 'disks'>[]
  readonly kept: readonly Pick<KeptCopy, 'vm' | 'bases' | 'content'>[]
  readonly pins: readonly Pick<Pin, 'image'>[]
  readonly uses: readonly ImageId[]
}

/** What refers to each image, as text for operators. */
export function references(sources: ReferenceSources): Map<ImageId, string[]> {
  const found = new Map<ImageId, string[]>()
  const add = (image: ImageId, reference: string): void => {
    const others = found.get(image)
    if (others === undefined) found.set(image, [reference])
    else if (!others.includes(reference)) others.push(reference)
  }
  for (const { name, disks } of sources.grants) for (const { image } of disks) add(image, `vm ${name}`)
  for (const { name, images } of sources.moves) for (const image of images) add(image, `move of ${name}`)
  for (const { vm, disks } of sources.promises) for (const { image } of disks) add(image, `move of ${vm}`)
  for (const { vm, bases, content } of sources.kept)
    for (const image of [...bases, ...content]) add(image, keptReference(vm))
  for (const { image } of sources.pins) add(image, 'pin')
  for (const image of sources.uses) add(image, 'in use')
  return found
}

export const keptReference = (vm: string): string => `kept copy of ${vm}`

/** Images of which the mesh must keep a copy: those in the site's catalog, and those that disks of VMs consist of. */
export function mustSurvive(
  images: readonly Pick<SiteImage, 'image'>[],
  vms: readonly Pick<SiteVm, 'disks'>[],
  kept: readonly Pick<KeptCopy, 'content'>[],
): Set<ImageId> {
  return new Set([
    ...images.map(({ image }) => image),
    ...vms.flatMap(({ disks }) => disks.map(({ image }) => image)),
    ...kept.flatMap(({ content }) => content),
  ])
}
