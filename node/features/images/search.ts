/**
 * Finds an image by name or id in the catalogs of all sites. It searches this site's catalog first, then the local
 * copies of other sites' logs, and then asks peers of other sites. An image that no catalog yields may still be pinned
 * on several hosts. `site/name` searches only one site. A bare name never matches an image of another site with limited
 * rights, because the thief of a host there could offer an image under a name that other sites expect.
 */
import type { ImageId, PeerId } from '../../../protocols/ids.ts'
import { must, refuse, refuseIf } from '../../../protocols/outcome.ts'
import type { ContainerImage } from '../../../storage/images/container-settings.ts'
import { attempt, firstOf, parallel, type Routine } from '../../base/routine.ts'
import type { Answer } from '../../rpc/operations.ts'
import { IMAGE_ID } from '../../rpc/operations/row.ts'
import { siteGroupOf } from '../../state/genesis.ts'
import { type MeshPin, pinsOf } from '../../state/mesh-pins.ts'
import { peersOfSite } from '../../state/mesh.ts'
import { ask } from '../../toolkit/ask.ts'
import { tryToCatchUp } from '../../toolkit/logs.ts'
import { fullNameOf, PREFIX_MIN, splitName, theOne } from '../../toolkit/lookup.ts'
import { lacksRole, seesSite } from '../../toolkit/own-rights.ts'
import { isLimited } from '../../state/access/site-rights.ts'
import { imageOf, imagesNamed } from './catalog.ts'
import type { Context } from './context.ts'
import type { CloudImage } from '../../rpc/views.ts'

export type FoundImage = {
  readonly image: ImageId
  /** The image's name in the catalog of `site`, or in its pin. It is empty if no catalog lists the image. */
  readonly name: string
  readonly site: string
  /** The size of the image, or 0 if it is not known. */
  readonly bytes: number
  readonly dataBytes: number
  readonly container?: ContainerImage
  readonly cloud?: CloudImage
  readonly project?: string | undefined
}

/** The timeout for the answers of other sites, which is short because an operator waits. */
const ANSWER_MS = 2_000
/** The most sites that are asked at once. `PEERS_PER_SITE` peers of each site are asked. */
const SITES_MAX = 64
const PEERS_PER_SITE = 2

/** The matching entries of a site's catalog, or `undefined` if the site has not answered. */
type Entries = Answer<'image.find'> | undefined

/**
 * Finds the image that an operator has typed. Fails with NOT_FOUND if no site has the image, with PEER_UNREACHABLE if a
 * site that may have it does not answer, and with AMBIGUOUS if several images match.
 */
export function* searchImage(context: Context, typed: string): Routine<FoundImage> {
  const { agreement, config, copies } = context
  const { identity } = config
  const { name, site: siteName } = splitName(typed)
  const includesOwn = siteName === undefined || siteName === identity.siteName
  const searchOwn = (): FoundImage[] =>
    includesOwn ? imagesNamed(agreement.site.state.images, name).map(foundAt(identity.siteName)) : []
  const own = searchOwn()
  if (own.length > 0) return choose(typed, own)
  const sharesCatalog = (site: string): boolean =>
    !isLimited(agreement.mesh.state, site) || seesSite(context, site)
  const isSearched = (site: string): boolean =>
    IMAGE_ID.test(name) ? sharesCatalog(site) : !isLimited(agreement.mesh.state, site)
  const otherSites = Object.values(agreement.mesh.state.sites).filter(
    (site) =>
      site.id !== identity.site && (siteName === undefined ? isSearched(site.id) : site.name === siteName),
  )
  for (const { id } of otherSites)
    if (!sharesCatalog(id)) refuseIf(lacksRole(context, 'reading an image', 'viewer', id))
  const inCopies = otherSites.flatMap((site) => {
    const copy = copies.get(siteGroupOf({ siteName: site.name }))
    return copy === undefined ? [] : imagesNamed(copy.state.images, name).map(foundAt(site.name))
  })
  if (inCopies.length > 0) return choose(typed, inCopies)
  const asked = otherSites.slice(0, SITES_MAX)
  const answers = yield* parallel(asked, ({ id }) => searchSite(context, id, name))
  const found = asked.flatMap((site, at) => answers[at]?.map(foundAt(site.name)) ?? [])
  const silent = asked.filter((_, at) => answers[at] === undefined).map((site) => site.name)
  if (found.length > 0) return choose(typed, found)
  const mayBeOf = (site: string): boolean =>
    site === identity.site ||
    !(site in agreement.mesh.state.sites) ||
    otherSites.some(({ id }) => id === site)
  const pinned = pinsNamed(context, typed).filter(({ site }) => mayBeOf(site))
  if (pinned.length > 0)
    return choose(
      typed,
      pinned.map((pin) => foundByPin(context, pin)),
    )
  // A complete id needs no catalog: peers are asked for the image itself.
  if (IMAGE_ID.test(name)) return { image: name, name: '', site: '', bytes: 0, dataBytes: 0 }
  // An image that was named a moment ago may be missing in this peer's copy of the catalog.
  if (includesOwn) yield* tryToCatchUp(context, 'site')
  const added = searchOwn()
  if (added.length > 0) return choose(typed, added)
  if (silent.length > 0) refuse({ code: 'PEER_UNREACHABLE', peer: silent.join(', '), afterMs: ANSWER_MS })
  refuse({ code: 'NOT_FOUND', what: 'image', name: typed })
}

/** Returns the pins with `--copies` that match a name, `site/name`, an id or the beginning of an id. */
export function pinsNamed({ agreement: { mesh } }: Context, typed: string): MeshPin[] {
  const { name, site } = splitName(typed)
  return pinsOf(mesh.state).filter(
    (pin) =>
      (site === undefined || mesh.state.sites[pin.site]?.name === site) &&
      (pin.name === name || (name.length >= PREFIX_MIN && pin.image.startsWith(name))),
  )
}

/** Describes a pinned image as an image of a site that keeps a copy, because its own site may be lost. */
function foundByPin({ agreement: { mesh }, observation }: Context, pin: MeshPin): FoundImage {
  const { bytes, cloud, container, dataBytes, image, keepers, name, project } = pin
  const present = keepers.filter((host) => host in mesh.state.peers)
  const holder = present.find((host) => observation.liveness.reaches(host)) ?? present[0] ?? ''
  const site = mesh.state.sites[mesh.state.peers[holder]?.site ?? pin.site]?.name ?? ''
  return {
    image,
    name,
    site,
    bytes,
    dataBytes,
    project,
    ...(container && { container }),
    ...(cloud && { cloud }),
  }
}

/**
 * Returns an image as a request to create a VM describes it. The field `cloud` is left out, because the receiver drops
 * fields that the request does not have, and a signature would then no longer match.
 */
export function forCreation(found: FoundImage, name: string): FoundImage {
  const { cloud: _, ...rest } = found
  return { ...rest, name }
}

/** Searches the catalog of another site, and returns the first answer from one of its peers. */
function* searchSite(context: Context, site: string, name: string): Routine<Entries> {
  const { liveness } = context.observation
  const peers = peersOfSite(context.agreement.mesh.state, site)
    .filter((peer) => !liveness.isAsleep(peer))
    .toSorted((a, b) => Number(liveness.reaches(b)) - Number(liveness.reaches(a)))
    .slice(0, PEERS_PER_SITE)
  if (peers.length === 0) return []
  return yield* firstOf(peers, (peer) => searchPeer(context, peer, name))
}

function* searchPeer(context: Context, peer: PeerId, name: string): Routine<Entries> {
  const found = yield* attempt(ask(context, peer, 'image.find', { name }, { timeoutMs: ANSWER_MS }))
  return found.ok ? found.value : undefined
}

const foundAt =
  (site: string) =>
  (entry: Omit<FoundImage, 'site'>): FoundImage => ({ ...entry, site })

const choose = (typed: string, found: readonly FoundImage[]): FoundImage => {
  const chosen = must(theOne('image', typed, [found], fullNameOf, imageOf))
  // The same image may have several names, of which only one was imported from the catalog of cloud images.
  const cloud = chosen.cloud ?? found.find((each) => each.cloud)?.cloud
  return { ...chosen, ...(cloud && { cloud }) }
}
