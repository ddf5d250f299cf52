/**
 * Finds an image by name or id in the catalogs of all sites: first that of the own site, then those in the copies of
 * other sites' logs that this peer keeps, then those of other sites, whose peers it asks. `site/name` searches one site
 * only.
 */
import type { ImageId, PeerId } from '../../../protocols/ids.ts'
import { type Done, failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import type { Answer } from '../../rpc/operations.ts'
import { foundImage } from '../../rpc/peer-questions.ts'
import { peersOfSite } from '../../state/mesh.ts'
import type { Context } from '../context.ts'
import { siteGroupOf } from '../../state/genesis.ts'
import { withCurrent } from '../raft-handlers.ts'
import { imagesNamed } from './catalog.ts'

export type FoundImage = {
  readonly image: ImageId
  /** Its name in that site's catalog; empty when no catalog has it. */
  readonly name: string
  readonly site: string
  /** 0 when not known. */
  readonly bytes: number
  readonly dataBytes: number
}

/** An operator waits for the answers of other sites. */
const ANSWER_MS = 2_000
/** Sites that are asked at once, and peers of each. */
const SITES_MAX = 64
const PEERS_PER_SITE = 2
const CHOICES_MAX = 8
const IMAGE_ID = /^[0-9a-f]{64}$/

type CatalogEntry = Answer<'image.find'>[number]

/**
 * Fails with NOT_FOUND when no site has the image, with PEER_UNREACHABLE when a site that may have it does not answer,
 * and with AMBIGUOUS when several images fit.
 */
export function searchImage(context: Context, typed: string, done: Done<FoundImage>): void {
  const { agreement, config, copies } = context
  const { identity } = config
  const slash = typed.indexOf('/')
  const [siteName, name] = slash < 0 ? [undefined, typed] : [typed.slice(0, slash), typed.slice(slash + 1)]
  const includesOwn = siteName === undefined || siteName === identity.siteName
  const searchOwn = (): FoundImage[] =>
    includesOwn ? imagesNamed(agreement.site.state.images, name).map(foundAt(identity.siteName)) : []
  const own = searchOwn()
  if (own.length > 0) return done(choose(typed, own))
  const otherSites = Object.values(agreement.mesh.state.sites).filter(
    (site) => site.id !== identity.site && (siteName === undefined || site.name === siteName),
  )
  const inCopies = otherSites.flatMap((site) => {
    const copy = copies.get(siteGroupOf({ siteName: site.name }))
    return copy === undefined ? [] : imagesNamed(copy.state.images, name).map(foundAt(site.name))
  })
  if (inCopies.length > 0) return done(choose(typed, inCopies))
  askSites(context, otherSites.slice(0, SITES_MAX), name, (found, silent) => {
    if (found.length > 0) return done(choose(typed, found))
    // A complete id needs no catalog: peers are asked for the image itself.
    if (IMAGE_ID.test(name)) return done(ok({ image: name, name: '', site: '', bytes: 0, dataBytes: 0 }))
    // An image that was named a moment ago may be missing in this peer's copy of the catalog.
    withCurrent(context, includesOwn ? ['site'] : [], () => {
      const added = searchOwn()
      if (added.length > 0) return done(choose(typed, added))
      done(
        silent.length > 0
          ? failed({ code: 'PEER_UNREACHABLE', peer: silent.join(', '), afterMs: ANSWER_MS })
          : failed({ code: 'NOT_FOUND', what: 'image', name: typed }),
      )
    })
  })
}

function askSites(
  context: Context,
  sites: readonly { readonly id: string; readonly name: string }[],
  name: string,
  done: (found: FoundImage[], silent: string[]) => void,
): void {
  const found: FoundImage[] = []
  const silent: string[] = []
  let pending = sites.length
  if (pending === 0) return done(found, silent)
  for (const site of sites)
    askSite(context, site.id, name, (entries) => {
      if (entries === undefined) silent.push(site.name)
      else found.push(...entries.map(foundAt(site.name)))
      if (--pending === 0) done(found, silent)
    })
}

/** Uses the first answer of a peer of that site; undefined when none answers. */
function askSite(
  { agreement, rpc, ports }: Context,
  site: string,
  name: string,
  done: (entries: CatalogEntry[] | undefined) => void,
): void {
  const connected = new Set(ports.transport.connected())
  const peers = peersOfSite(agreement.mesh.state, site)
    .toSorted((a, b) => Number(connected.has(b)) - Number(connected.has(a)))
    .slice(0, PEERS_PER_SITE)
  let pending = peers.length
  let isDone = false
  const answered = (entries: CatalogEntry[] | undefined): void => {
    pending--
    if (isDone || (entries === undefined && pending > 0)) return
    isDone = true
    done(entries)
  }
  if (pending === 0) return done([])
  for (const peer of peers) askPeer(rpc, peer, name, answered)
}

function askPeer(
  rpc: Context['rpc'],
  peer: PeerId,
  name: string,
  answered: (entries: CatalogEntry[] | undefined) => void,
): void {
  rpc.call(
    peer,
    'image.find',
    { name },
    (outcome) => {
      if (outcome.ok) return answered(outcome.value)
      if (outcome.failure.code !== 'UNSUPPORTED') return answered(undefined)
      // Peers of older versions know `image.show` only.
      rpc.call(
        peer,
        'image.show',
        { name },
        (shown) => {
          if (!shown.ok) return answered(shown.failure.code === 'NOT_FOUND' ? [] : undefined)
          const entry = foundImage.safeParse({ ...shown.value, image: shown.value.id })
          answered(entry.data === undefined ? undefined : [entry.data])
        },
        { timeoutMs: ANSWER_MS },
      )
    },
    { timeoutMs: ANSWER_MS },
  )
}

const foundAt =
  (site: string) =>
  ({ image, name, bytes, dataBytes }: Omit<FoundImage, 'site'>): FoundImage => ({
    image,
    name,
    site,
    bytes,
    dataBytes,
  })

function choose(typed: string, found: readonly FoundImage[]): Outcome<FoundImage> {
  const [first] = found
  if (first !== undefined && found.every(({ image }) => image === first.image)) return ok(first)
  const choices = found.slice(0, CHOICES_MAX).map(({ name, site }) => `${site}/${name}`)
  return failed({ code: 'AMBIGUOUS', what: 'image', name: typed, choices })
}
