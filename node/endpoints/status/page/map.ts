/**
 * Draws the map of the mesh. Sites are arranged alphabetically in two columns, so each site is easy to find and no
 * labels overlap, whether there are three sites or forty. With ten or more sites, this peer's site is in the middle.
 */
import type { Job, Link, Look, PageData, Site } from './data.ts'
import { busy, isCrowded, kindOf, linkTable, type LinkKind, load, lost, more } from './links.ts'
import { tunnelTable } from './tunnels.ts'
import { html, type Markup } from './markup.ts'
import { many, measured, percent, span } from '../../../base/phrases.ts'

type MapPosition = { readonly x: number; readonly y: number; readonly onLeft: boolean }
type Line = { readonly link: Link; readonly kind: LinkKind; readonly a: MapPosition; readonly b: MapPosition }
type Plan = {
  readonly data: PageData
  readonly nowMs: number
  readonly width: number
  readonly height: number
  readonly crowd: boolean
  /** Whether the map is as narrow as on a phone. */
  readonly tight: boolean
  readonly places: ReadonlyMap<string, MapPosition>
}

/** The kinds of links between other sites that are drawn even on a crowded map. */
const TOLD: ReadonlySet<LinkKind> = new Set(['lossy', 'busy', 'used'])

/** The most sites that fit on a screen. Further sites are drawn only when the user expands the map. */
const SITES_MAX = 49

export function mesh(data: PageData, look: Look): Markup {
  const { links } = data
  const sites = look.isStill || look.whole.has('map') ? data.sites : mostTelling(data)
  const plan = planOf({ ...data, sites }, look.width)
  const gone = new Set(
    sites.filter(({ outOfSightSince }) => outOfSightSince !== null).map((site) => site.name),
  )
  const self = sites.find((site) => site.self)
  const lines = links
    .flatMap((link): Line[] => {
      const a = plan.places.get(link.a)
      const b = plan.places.get(link.b)
      return a === undefined || b === undefined ? [] : [{ link, kind: kindOf(link), a, b }]
    })
    .filter(
      ({ kind, link }) => !plan.crowd || TOLD.has(kind) || link.a === self?.name || link.b === self?.name,
    )
    .toSorted((one, two) => busy(one.link) - busy(two.link))
  const told = gone.size > 0 ? `cut off: ${[...gone].join(', ')}` : 'all reachable'
  return html`<h2 id="mesh-title">Sites and links</h2>
    ${
      sites.length > 1 &&
      html`<svg
          class="mesh ${plan.crowd && 'crowd'} ${look.pointed !== '' && 'one'}"
          viewBox="0 0 ${plan.width} ${plan.height}"
          role="group"
          aria-label="${many(data.sites.length, 'site')}, ${told}. The table below has the links."
        >
          ${lines.map((line) => drawLine(line, gone, look.pointed))}${lines.map((line) => drawLoad(line, gone, plan))}${sites.map((site) => drawSite(site, plan))}
        </svg>
        <p class="key">
          <span>Wide line: busy.</span>
          ${lines.some(({ kind }) => kind === 'lossy') && html`<span>Dotted: loses packets.</span> `}<span
            >Torn: cut off.</span
          >
          <span>ms: round trip from here.</span>
        </p>
        ${more('map', sites.length, data.sites.length, 'sites')}`
    }${linkTable(data, look)}${tunnelTable(data, look)}`
}

/**
 * Selects up to SITES_MAX sites, in their original order. It prefers this site, then sites that are cut off, then sites
 * with a used or lossy link.
 */
function mostTelling({ links, sites }: PageData): readonly Site[] {
  const busiest = new Set(links.filter((link) => TOLD.has(kindOf(link))).flatMap(({ a, b }) => [a, b]))
  const weight = ({ name, outOfSightSince, self }: Site): number =>
    4 * Number(self) + 2 * Number(outOfSightSince !== null) + Number(busiest.has(name))
  const chosen = new Set(sites.toSorted((a, b) => weight(b) - weight(a)).slice(0, SITES_MAX))
  return sites.filter((site) => chosen.has(site))
}

function planOf(data: PageData, width: number): Plan {
  const { sites } = data
  const crowd = isCrowded(sites)
  const tight = width < 560
  const self = sites.filter((site) => site.self)
  const others = sites.filter((site) => !site.self)
  const around = crowd ? others : [...self, ...others]
  const left = Math.floor(around.length / 2)
  const rows = Math.ceil(around.length / 2)
  const step = crowd ? (tight ? 25 : 27) : tight ? 84 : rows < 2 ? 70 : 112
  const height = rows * step + 16
  const room = tight ? (crowd ? 88 : 106) : crowd ? 165 : 130
  const places = new Map<string, MapPosition>()
  around.forEach((site, nth) => {
    const onLeft = nth < left
    const [count, at] = onLeft ? [left, nth] : [around.length - left, nth - left]
    const y = height / 2 + (at - (count - 1) / 2) * step
    const reach = (width / 2 - room) * Math.sqrt(1 - ((y - height / 2) / (height * 0.6)) ** 2)
    places.set(site.name, { x: Math.round(width / 2 + (onLeft ? -reach : reach)), y: Math.round(y), onLeft })
  })
  if (crowd) for (const { name } of self) places.set(name, { x: width / 2, y: height / 2, onLeft: false })
  return { data, nowMs: Date.parse(data.asOf), width, height, crowd, tight, places }
}

/** Draws a link. The link of a site that is cut off is drawn as a short, torn stub. */
function drawLine({ a, b, kind, link }: Line, gone: ReadonlySet<string>, pointed: string): Markup {
  const [from, to] = gone.has(link.b) ? [b, a] : [a, b]
  const isTorn = kind === 'down' && (gone.has(link.a) || gone.has(link.b))
  const share = isTorn ? Math.min(1, 36 / Math.hypot(to.x - from.x, to.y - from.y)) : 1
  const x = Math.round(from.x + (to.x - from.x) * share)
  const y = Math.round(from.y + (to.y - from.y) * share)
  const isOn = pointed !== '' && (link.a === pointed || link.b === pointed)
  return html`<path
    class="${kind} ${isOn && 'on'}"
    stroke-width="${(1.5 + 7 * busy(link)).toFixed(1)}"
    d="M${from.x} ${from.y}L${x} ${y}"
  />`
}

/** Draws a link's label with its load, and arrows if a VM is moving over the link. */
function drawLoad({ a, b, kind, link }: Line, gone: ReadonlySet<string>, plan: Plan): Markup | '' {
  const { crowd, data, nowMs, tight, width } = plan
  if (gone.has(link.a) || gone.has(link.b) || (tight && crowd)) return ''
  const ends = (job: Job, from: string, to: string): boolean => job.site === from && job.toSite === to
  const moving = data.jobs.find(
    (job) => job.kind === 'move' && (ends(job, link.a, link.b) || ends(job, link.b, link.a)),
  )
  if (moving === undefined && (kind === 'idle' || (kind === 'used' && data.links.length > 6))) return ''
  const down = link.since === null ? 'down' : `down for ${span(nowMs - Date.parse(link.since))}`
  const text =
    kind === 'down' ? down : kind === 'lossy' ? lost(link) : crowd ? percent(busy(link)) : load(link)
  const isFlat = Math.abs(a.x - b.x) > 2 * Math.abs(a.y - b.y)
  // The label above a slightly sloped line is raised so that it clears the higher end. Half a label is about 60 pixels
  // wide.
  const rise = Math.abs(((b.y - a.y) / Math.max(1, Math.abs(b.x - a.x))) * 60)
  // The label of a steep line goes on the side towards the map's centre, where there are no site names.
  const inwards = (a.x + b.x) / 2 > width / 2 ? -1 : 1
  const turn =
    (Math.atan2(b.y - a.y, b.x - a.x) * 180) / Math.PI +
    (moving !== undefined && moving.site === link.b ? 180 : 0)
  const arrow = (share: number): Markup =>
    html`<path
      class="arrow"
      transform="translate(${Math.round(a.x + (b.x - a.x) * share)} ${Math.round(a.y + (b.y - a.y) * share)}) rotate(${Math.round(turn)})"
      d="M-5-8L7 0L-5 8Z"
    />`
  return html`${moving !== undefined && [0.3, 0.7].map(arrow)}<text
      class="small label ${kind}"
      text-anchor="${isFlat ? 'middle' : inwards < 0 ? 'end' : 'start'}"
      x="${Math.round((a.x + b.x) / 2 + (isFlat ? 0 : 10 * inwards))}"
      y="${Math.round((a.y + b.y) / 2 + (isFlat ? -11 - rise : 4))}"
      >${moving !== undefined && `${moving.subject}: `}${text}</text
    >`
}

function drawSite(site: Site, plan: Plan): Markup | '' {
  const { crowd, data, nowMs, places, tight } = plan
  const place = places.get(site.name)
  if (place === undefined) return ''
  const { onLeft, x, y } = place
  const isMiddle = crowd && site.self
  const isInline = crowd && !isMiddle
  const since = site.outOfSightSince
  const link = data.links.find(
    ({ a, b }) => !site.self && [a, b].includes(site.name) && [a, b].includes(data.site),
  )
  const isBad = since !== null || site.missingVoters.length > 0
  const text =
    since !== null
      ? `cut off ${tight || crowd ? '' : 'for '}${span(nowMs - Date.parse(since))}`
      : isBad
        ? 'no majority'
        : site.self
          ? 'this site'
          : link !== undefined && link.rttMs !== null
            ? measured(Math.round(link.rttMs), 'ms')
            : ''
  const tone = isBad ? 'bad' : ''
  const most = tight ? 11 : 18
  const title = site.name.length > most ? `${site.name.slice(0, most - 1)}…` : site.name
  const anchor = isMiddle ? 'middle' : onLeft ? 'end' : 'start'
  const tx = isMiddle ? x : onLeft ? x - 14 : x + 14
  return html`<a
    class="site ${site.self && 'self'} ${since !== null && 'cut'}"
    href="#vms"
    data-find="${site.name}"
    data-key="${site.id}"
    ><title>
      ${site.name}: ${site.peersAlive} of ${many(site.peers, 'host')} reachable,
      ${many(site.vms, 'VM')}${link !== undefined && link.state === 'up' && `, ${load(link)}`}${link !== undefined && kindOf(link) === 'lossy' && `, ${lost(link)}`}</title
    ><circle
      cx="${x}"
      cy="${y}"
      r="${isInline ? 4 : 8}"
    />${since !== null && html`<path class="cross" d="M${x - 3} ${y - 3}l6 6m0-6l-6 6" />`}<text
      class="label ${isBad && 'strong'}"
      text-anchor="${anchor}"
      x="${tx}"
      y="${isMiddle ? y - 16 : isInline ? y + 4 : y - 1}"
      >${title}${isInline && !tight && html`<tspan class="small ${tone}" dx="6">${text}</tspan>`}</text
    >${!isInline && !isMiddle && html`<text class="small label ${tone}" text-anchor="${anchor}" x="${tx}" y="${y + 15}">${text}</text>`}</a
  >`
}
