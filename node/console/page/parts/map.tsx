/** Draws the sites around the console's own, with the links between them. A larger mesh gets a tile for each site. */
import { rate } from '../../../base/phrases.ts'
import { hostsAt, mesh, type Site, vmsOn } from '../state/mesh.ts'
import { href } from '../state/route.ts'
import { isTrouble, rankedSites, siteTone, vmTone } from '../state/tones.ts'
import { ageOf, Card, Dot, Sign } from './layout.tsx'

const MAPPED_MAX = 12
/** The most hosts, and VMs of each, that the box of a site shows. */
const MARKS_MAX = 4
/** A link counts as busy from this rate on, in bit/s. */
const BUSY = 100_000

type Spot = { readonly x: number; readonly y: number }

export const SitesCard = () => (mesh().sites.length > MAPPED_MAX ? <Tiles /> : <SiteMap />)

function SiteMap() {
  const { links, sites } = mesh()
  const spots = spotsOf(sites)
  const drawn = links.flatMap((link) => {
    const from = spots.get(link.a)
    const to = spots.get(link.b)
    const traffic = link.aToB + link.bToA
    // An idle link between two other sites would only cross the picture.
    if (!from || !to || (traffic < BUSY && ![link.a, link.b].includes(mesh().site))) return []
    const ends = { id: link.id, from, to, x: (from.x + to.x) / 2, y: (from.y + to.y) / 2 }
    if (link.state === 'down')
      return { ...ends, tone: 'bad', label: link.since ? `silent ${ageOf(link.since)}` : 'silent' }
    return traffic < BUSY ? { ...ends, tone: '', label: '' } : { ...ends, tone: 'sea', label: rate(traffic) }
  })
  const at = ({ x, y }: Spot = { x: 0, y: 0 }) => ({ left: `${x}%`, top: `${y}%` })
  return (
    <Card title="Sites and links" aside={<small>a box is a host, a dot is a VM</small>}>
      <div class="map" style={{ minHeight: `${Math.max(160, 66 * Math.floor(sites.length / 2))}px` }}>
        <svg viewBox="0 0 100 100" preserveAspectRatio="none" aria-hidden="true">
          {drawn.map(({ from, id, to, tone, x }) => (
            <path
              key={id}
              class={tone}
              d={`M${from.x} ${from.y}C${x} ${from.y} ${x} ${to.y} ${to.x} ${to.y}`}
            />
          ))}
        </svg>
        {drawn.map(
          (link) =>
            link.label && (
              <span key={link.id} class={`tag wide ${link.tone}`} style={at(link)}>
                {link.label}
              </span>
            ),
        )}
        {sites.map((site) => (
          <a
            key={site.id}
            class={`site on-${siteTone(site)} ${site.self ? 'here' : ''}`}
            href={href('site', site.name)}
            style={at(spots.get(site.name))}
          >
            <span class="row">
              <b class="clipped">{site.name}</b> {isTrouble(siteTone(site)) && <Sign tone={siteTone(site)} />}
            </span>
            <span class="hosts">
              {hostsAt(site.name)
                .slice(0, MARKS_MAX)
                .map((host) => (
                  <span key={host.id}>
                    {vmsOn(host)
                      .slice(0, MARKS_MAX)
                      .map((vm) => (
                        <Dot key={vm.id} tone={vmTone(vm)} />
                      ))}
                    {vmsOn(host).length > MARKS_MAX && '+'}
                  </span>
                ))}
              {site.peers > MARKS_MAX && '+'}
            </span>
          </a>
        ))}
      </div>
    </Card>
  )
}

/** Puts the console's own site in the middle, and the others in a column on each side. Positions are in percent. */
function spotsOf(sites: readonly Site[]): Map<string, Spot> {
  const others = sites.filter(({ self }) => !self)
  const half = Math.floor(others.length / 2)
  const column = (members: readonly Site[], x: number) =>
    members.map(({ name }, at) => [name, { x, y: (100 * (at + 0.5)) / members.length }] as const)
  const own = column(
    sites.filter(({ self }) => self),
    others.length === 1 ? 16 : 50,
  )
  return new Map([...own, ...column(others.slice(0, half), 16), ...column(others.slice(half), 84)])
}

const Tiles = () => (
  <Card title={`${mesh().sites.length} sites`} aside={<small>a tile is a site; the worst come first</small>}>
    <div class="pad tiles">
      {rankedSites.value.map((site) => {
        const tone = siteTone(site)
        // The keyboard reaches healthy sites through the table below, and need not pass hundreds of tiles.
        return (
          <a
            key={site.id}
            class={`on-${tone}`}
            href={href('site', site.name)}
            title={site.name}
            aria-label={site.name}
            tabIndex={isTrouble(tone) ? 0 : -1}
          >
            {isTrouble(tone) && (
              <>
                <Sign tone={tone} /> {site.name}
              </>
            )}
          </a>
        )
      })}
    </div>
  </Card>
)
