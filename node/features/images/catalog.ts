/**
 * The image catalog of this site: finds an image by what an operator typed, and shows images with what this peer holds
 * of them.
 */
import { compareEpochs, firstEpoch } from '../../../protocols/epoch.ts'
import type { ImageId } from '../../../protocols/ids.ts'
import { must, type Outcome } from '../../../protocols/outcome.ts'
import { withoutSecrets } from '../../../protocols/url-secrets.ts'
import type { HeldImage } from '../../../storage/records.ts'
import { attempt, type Routine, waitFor } from '../../base/routine.ts'
import type { ImageView } from '../../rpc/views.ts'
import type { SiteImage, SiteState } from '../../state/site.ts'
import { PREFIX_MIN, theOne } from '../../toolkit/lookup.ts'
import { slotted } from '../../vm/disk-slots.ts'
import { specOf } from '../../vm/spec/stored-spec.ts'
import { agreedAge } from '../mesh/show.ts'
import { viewCopies } from './copy-views.ts'
import type { PublishedNow } from './store/publications.ts'
import { describeOwner } from './store/references.ts'
import { allVersions, nameOf, versionsOf } from './store/versions.ts'
import type { Context, Handlers } from './context.ts'
import type { ContainerSettings } from '../../../storage/images/container-settings.ts'
import { ask } from '../../toolkit/ask.ts'

type Held = ReadonlyMap<ImageId, HeldImage>

/** The most images in an answer to another peer, in case an id prefix matches many. */
const FOUND_MAX = 16

/** Returns the images that match a name, an id or an id prefix. NAME~1 means the version before NAME. */
export function imagesNamed(images: Readonly<Record<string, SiteImage>>, typed: string): SiteImage[] {
  const name = nameOf(typed)
  const named = Object.hasOwn(images, name) ? images[name] : undefined
  if (named !== undefined)
    return typed === name ? [named] : versionsOf(named).filter((each) => each.name === typed)
  const found = allVersions(images).filter(
    ({ image }) => image === typed || (typed.length >= PREFIX_MIN && image.startsWith(typed)),
  )
  // If the same bytes were imported both as a container image and as a disk, only the container image is returned.
  return found.filter(
    ({ container, image }) => container || !found.some((each) => each.container && each.image === image),
  )
}

export function findImage({ agreement }: Context, typed: string): Outcome<SiteImage> {
  const found = imagesNamed(agreement.site.state.images, typed)
  return theOne('image', typed, [found], ({ name }) => name, imageOf)
}

export const imageOf = ({ image }: { readonly image: ImageId }): ImageId => image

export const IMAGE_CATALOG = {
  /** Looks up an image for a peer of another site (search.ts). */
  'image.find': ({ agreement }, { params }) =>
    imagesNamed(agreement.site.state.images, params.name).slice(0, FOUND_MAX),

  *'image.health'(context, { params: { isHere, name } }) {
    const { agreement, config, observation, ports } = context
    const { image } = must(findImage(context, name))
    const { settings } = ports.images
    if (settings === undefined) return {}
    const read = yield* attempt(waitFor<ContainerSettings>((done) => settings(image, done)))
    const others = Object.keys(agreement.site.state.hosts).filter((host) => host !== config.identity.peer)
    for (const host of read.ok || isHere ? [] : others.filter((each) => observation.liveness.reaches(each))) {
      const told = yield* attempt(ask(context, host, 'image.health', { name: image, isHere: true }))
      if (told.ok) return told.value
    }
    return { health: must(read).health }
  },

  *'image.list'(context) {
    const images = allVersions(context.agreement.site.state.images)
    const held = yield* context.retention.held.list(images.map(imageOf))
    return yield* viewImages(context, images, held)
  },

  *'image.show'(context, { params }) {
    const found = must(findImage(context, params.name))
    const held = yield* attempt(context.retention.held.count(found.image))
    const [view] = yield* viewImages(context, [found], new Map(held.ok ? [[found.image, held.value]] : []))
    return view as ImageView
  },
} satisfies Handlers

/**
 * Returns the names of the VMs that were made from each image. A move replaces a VM's images with unnamed images of its
 * current disks. For a moved VM, the name or id of the original image is therefore read from its spec.
 */
export function usersOf({ images, vms }: Pick<SiteState, 'images' | 'vms'>): Map<ImageId, Set<string>> {
  const named = new Set(allVersions(images).map(({ image }) => image))
  const users = new Map<ImageId, Set<string>>()
  for (const vm of Object.values(vms))
    for (const { image: written, slot, source } of slotted(specOf(vm))) {
      const disk = vm.disks[slot]?.image
      const hasStayed = compareEpochs(vm.epoch, firstEpoch(vm.epoch[2])) === 0
      const origin = source?.image ?? (disk !== undefined && (hasStayed || named.has(disk)) ? disk : written)
      if (origin === undefined) continue
      const image = Object.hasOwn(images, origin) ? (images[origin]?.image ?? origin) : origin
      users.set(image, (users.get(image) ?? new Set()).add(vm.name))
    }
  return users
}

function* viewImages(context: Context, images: readonly SiteImage[], held: Held): Routine<ImageView[]> {
  const { agreement, config, ports, publications, retention } = context
  const age = agreedAge(context, 'site')
  const references = retention.references()
  const users = usersOf(agreement.site.state)
  const byImage = Map.groupBy(yield* publications.list(), ({ image }) => image)
  const views = images.map(({ cloud, container, image, name, bytes, dataBytes, project }): ImageView => {
    // Without a readable manifest the number of chunks is not known.
    const { chunks, missing, bytes: heldBytes } = held.get(image) ?? { chunks: 0, missing: 0, bytes: 0 }
    const pin = agreement.mesh.state.pins?.[image]
    return {
      id: image,
      name,
      site: config.identity.siteName,
      bytes,
      dataBytes,
      ...(container && { container }),
      ...(cloud && { cloud }),
      ...(project && { project }),
      usedBy: [...(users.get(image) ?? [])],
      pinned: retention.pins.has(image),
      ...(pin && { copies: pin.copies, keepers: viewCopies(context, pin).keepers }),
      kept: (references.get(image) ?? []).map(describeOwner),
      published: (byImage.get(image) ?? []).map(publicationView),
      ...age,
      chunks,
      missing,
      heldBytes,
      share: chunks === 0 ? 0 : (chunks - missing) / chunks,
      ...(!held.has(image) && ports.manifests.has(image) && { counting: true }),
    }
  })
  return views.toSorted((a, b) => a.name.localeCompare(b.name))
}

const publicationView = (publication: PublishedNow): ImageView['published'][number] => {
  const { address, infoHash, peers, private: isPrivate, trackers, uploadedBytes } = publication
  return {
    infoHash,
    address,
    trackers: trackers.map(withoutSecrets),
    private: isPrivate,
    peers,
    uploadedBytes,
  }
}
