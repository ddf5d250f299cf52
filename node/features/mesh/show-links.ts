/**
 * Builds the views of the links between sites. This site's links come from the samples of its hosts. Links between
 * other sites come from their digests, which describe only the busiest links.
 */
import { STALE_MS } from '../../../protocols/limits.ts'
import { isActive, matches } from '../../../protocols/rate/schedule.ts'
import { joinLinks, type SiteLink } from '../../observation/link-meter.ts'
import type { LinkView, SiteView } from '../../rpc/views.ts'
import { peersOfSite } from '../../state/mesh.ts'
import { refreshLoad } from '../../toolkit/fresh-load.ts'
import { showSites } from './show.ts'
import type { Context, Handlers } from './context.ts'

type Seen = { readonly links: readonly SiteLink[]; readonly ageMs: number; readonly stale: boolean }

export const LINKS = {
  *links(context) {
    yield* refreshLoad(context, Object.keys(context.agreement.mesh.state.sites))
    return showLinks(context)
  },
} satisfies Handlers

export function showLinks(context: Context): LinkView[] {
  const sites = showSites(context).filter(({ peers }) => peers > 0)
  const seen = new Map(
    sites.map((site) => [site.id, site.self ? ownLinks(context) : digested(context, site)]),
  )
  const views = sites.flatMap((a, at) =>
    sites.slice(at + 1).flatMap((b): LinkView[] => {
      const link = linkBetween(a, b, seen)
      return link === undefined ? [] : [{ ...link, limit: limitOf(context, a, b, link) }]
    }),
  )
  const rate = ({ aToB, bToA }: LinkView): number => Math.max(aToB, bToA)
  return views.toSorted((one, other) => rate(other) - rate(one))
}

/** Returns the view of the link between two sites, or `undefined` for two remote sites that both do not report the link. */
function linkBetween(a: SiteView, b: SiteView, seen: ReadonlyMap<string, Seen>): LinkView | undefined {
  const known = [
    { from: a, to: b },
    { from: b, to: a },
  ].flatMap(({ from, to }) => {
    const { links = [], ageMs = 0, stale = false } = seen.get(from.id) ?? {}
    const link = links.find(({ site }) => site === to.id)
    return link === undefined ? [] : [{ link, ageMs, stale, isBack: from === b }]
  })
  // The newest report wins. This site's own measurement has age 0, so it comes first.
  const [best] = known.toSorted((one, other) => one.ageMs - other.ageMs)
  const since = a.outOfSightSince ?? b.outOfSightSince
  const isOwn = a.self || b.self
  if (best === undefined && !isOwn) return undefined
  const { link, ageMs, isBack, stale } = best ?? { link: undefined, ageMs: 0, isBack: false, stale: false }
  const isUp = since === null
  const [there = 0, back = 0] = isUp && link !== undefined ? [link.sentBytesPerS, link.receivedBytesPerS] : []
  const losses = known.flatMap(({ link: { loss } }) => loss ?? [])
  const most = 8 * (link?.mostBytesPerS ?? 0)
  return {
    a: a.name,
    b: b.name,
    state: isUp ? 'up' : 'down',
    since,
    rttMs: isUp && link?.rttMs !== undefined ? Math.round(link.rttMs * 10) / 10 : null,
    loss: isUp && losses.length > 0 ? Math.max(...losses) : null,
    aToB: 8 * (isBack ? back : there),
    bToA: 8 * (isBack ? there : back),
    limit: most === 0 ? null : most,
    ageMs: Math.round(ageMs),
    stale,
  }
}

function ownLinks({ agreement, config, observation }: Context): Seen {
  const samples = peersOfSite(agreement.mesh.state, config.identity.site).flatMap(
    (peer) => observation.sample(peer) ?? [],
  )
  const current = samples.filter(({ ageMs }) => ageMs <= STALE_MS)
  return { links: joinLinks(current.flatMap(({ sample }) => sample.links ?? [])), ageMs: 0, stale: false }
}

function digested({ observation }: Context, { id }: SiteView): Seen {
  const seen = observation.digest(id)
  return { links: seen?.digest.links ?? [], ageMs: seen?.ageMs ?? 0, stale: seen?.stale ?? false }
}

/**
 * Returns a link's bandwidth limit in bits per second. For a link of this site, the lowest active rule in this peer's
 * configuration takes precedence.
 */
function limitOf({ config, ports }: Context, a: SiteView, b: SiteView, link: LinkView): number | null {
  if (!a.self && !b.self) return link.limit
  const { rules, wallTime } = config.limits
  const there = a.self ? b.name : a.name
  const isSending = a.self === link.aToB >= link.bToA
  const now = wallTime(ports.clock.wallMs())
  const rates = rules
    .filter(
      (rule) => isActive(rule, now) && matches(rule, config.identity.siteName, { site: there, name: '' }),
    )
    .flatMap(({ down, up }) => (isSending ? up : down) ?? [])
  return rates.length === 0 ? link.limit : 8 * Math.min(...rates)
}
