/** Builds a plan from mesh.yaml and its CSV tables: fills in defaults, and checks that every name refers to something. */
import { counted, several, type Table, type Telling } from './faults.ts'
import { planEvents } from './events.ts'
import { planLinks } from './links.ts'
import type { MeshFile } from './mesh-file.ts'
import type { MeshPlan, PlannedImage, PlannedSite, PlannedVm, SharedLine } from './mesh-plan.ts'
import { labelOf } from './names.ts'
import { noteGaps, planProtection, planWitness } from './protection.ts'
import { measuredPairs } from './round-trip-table.ts'
import { type Places, planSites, type Site, unknownName } from './sites.ts'

const JITTER = 0.1
const VM_MIB = 1_024
/** The most VMs in one plan. */
const VMS_MAX = 4_096

export function buildPlan(
  file: MeshFile,
  title: string,
  tables: ReadonlyMap<string, Table>,
  telling: Telling,
): MeshPlan {
  const measured = file.sites === undefined ? sitesIn(file, tables, telling) : []
  const places = planSites(file, tables, measured, telling)
  const links = planLinks(file, places, tables, telling)
  const lines = planLines(file, places, telling)
  const images = planImages(file, places, telling)
  const vms = planVms(file, places, images, telling)
  const events = planEvents(file.events, { places, images, vms }, lines, telling)
  const sites = places.sites.map((site) => ({ ...plannedSite(site), ...planWitness(site, places, telling) }))
  noteGaps(sites, vms, telling)
  return {
    name: file.name ?? title,
    sites,
    ...links,
    jitter: jitterOf(file, links.roundTripMs),
    lines,
    images,
    vms,
    events,
  }
}

function plannedSite(site: Site): PlannedSite {
  const { line: _, loss: __, pingMs: ___, witness: ____, ...planned } = site
  return planned
}

/** Returns the names of the sites in the tables of round trips, in their order there. */
function sitesIn({ links }: MeshFile, tables: ReadonlyMap<string, Table>, telling: Telling): string[] {
  const names = new Map<string, string>()
  for (const { csv } of links) {
    const table = csv === undefined ? undefined : tables.get(csv)
    if (table === undefined) continue
    const cells = measuredPairs(table, telling).flatMap(({ from, to }) => [from, to])
    const ordered = cells.toSorted((a, b) => a.line - b.line || a.column - b.column)
    for (const text of new Set(ordered.map((cell) => cell.text)))
      if (!names.has(labelOf(text))) names.set(labelOf(text), text)
  }
  if (names.size > 0)
    telling.note(
      `${counted(names.size, 'site')} from the round trips, with one peer each unless \`defaults\` has more`,
    )
  return [...names.values()]
}

function jitterOf({ jitter }: MeshFile, roundTripMs: readonly (readonly number[])[]): number {
  if (jitter === undefined || !('ms' in jitter)) return jitter?.share ?? JITTER
  const times = roundTripMs.flatMap((row, a) => row.slice(a + 1)).toSorted((a, b) => a - b)
  const median = times[Math.floor(times.length / 2)] ?? 0
  return median === 0 ? JITTER : Math.min(1, jitter.ms / median)
}

function planLines(file: MeshFile, places: Places, telling: Telling): SharedLine[] {
  const rows = new Map(file.lines.map((row) => [labelOf(row.name), row]))
  const used = new Map<string, string[]>([...rows.keys()].map((name) => [name, []]))
  for (const site of places.sites) {
    const name = labelOf(site.line)
    if (name === '') continue
    used.set(name, [...(used.get(name) ?? []), site.name])
  }
  const labels = file.lines.map(({ name }) => labelOf(name))
  for (const [at, { name, sites = [] }] of file.lines.entries()) {
    const path = ['lines', at]
    if (labelOf(name) === '') telling.fault([...path, 'name'], 'needs letters from a to z, or digits')
    if (labels.indexOf(labelOf(name)) < at) telling.fault([...path, 'name'], `${name} is there twice`)
    const own = places
      .findAll(sites, [...path, 'sites'], telling)
      .flatMap((site) => places.sites[site]?.name ?? [])
    const all = [...new Set([...(used.get(labelOf(name)) ?? []), ...own])]
    used.set(labelOf(name), all)
    if (all.length === 0)
      telling.fault(path, `no site hangs on ${name}: it needs \`sites\`, or sites with \`line: ${name}\``)
  }
  return [...used].map(([name, sites]) => {
    // A line is an uplink that sites share. A line that sites name as their own is their only uplink, so by default its
    // failure isolates each of them. A line that lists `sites` only connects that group to the other sites.
    const { alone, sites: connected } = rows.get(name) ?? {}
    return { name, sites, alone: alone ?? connected === undefined }
  })
}

function planImages(file: MeshFile, places: Places, telling: Telling): PlannedImage[] {
  const first = places.sites[0]?.name ?? ''
  const unplaced = file.images.filter(({ site }) => site === undefined)
  if (unplaced.length > 0)
    telling.note(`${several(unplaced.map(({ name }) => name))}: at ${first} at the start`)
  const labels = file.images.map(({ name }) => labelOf(name))
  return file.images.map(({ name, site, size }, at) => {
    const found = site === undefined ? undefined : places.find(site)
    if (site !== undefined && found?.rank !== 2)
      telling.fault(['images', at, 'site'], places.unknown(site, 'site'))
    if (labels.indexOf(labelOf(name)) < at) telling.fault(['images', at, 'name'], `${name} is there twice`)
    return {
      name: labelOf(name),
      bytes: Math.round(size * 1024 ** 2),
      site: places.sites[found?.sites[0] ?? 0]?.name ?? first,
    }
  })
}

function planVms(
  file: MeshFile,
  places: Places,
  images: readonly PlannedImage[],
  telling: Telling,
): PlannedVm[] {
  const sitesOf = file.vms.map(({ sites }, at) => places.findAll(sites, ['vms', at, 'sites'], telling))
  const total = file.vms.reduce((sum, { count = 1 }, at) => sum + count * (sitesOf[at]?.length ?? 0), 0)
  if (total > VMS_MAX) telling.fault(['vms'], `${total} VMs, over ${VMS_MAX}`)
  const taken = new Set<string>()
  const vms = file.vms.flatMap((row, at) => {
    const path = ['vms', at]
    const image = row.image === undefined ? (images.length === 1 ? images[0]?.name : '') : labelOf(row.image)
    if (row.image !== undefined && !images.some(({ name }) => name === image))
      telling.fault(
        [...path, 'image'],
        unknownName(
          row.image,
          'image',
          images.map(({ name }) => name),
        ),
      )
    const protectionAt = planProtection(row, path, places, telling)
    return (sitesOf[at] ?? []).flatMap((index) =>
      Array.from({ length: row.count ?? 1 }, (_, each): PlannedVm => {
        const site = places.sites[index]?.name ?? ''
        const name = row.count === undefined ? labelOf(row.name) : `${labelOf(row.name)}-${each + 1}`
        if (taken.has(`${site}/${name}`))
          telling.fault([...path, 'name'], `${site} has a VM named ${name} already`)
        taken.add(`${site}/${name}`)
        return {
          name,
          site,
          memoryMiB: Math.round(row.memory ?? VM_MIB),
          image: image ?? '',
          ...(row.cpus !== undefined && { cpus: row.cpus }),
          ...(row.load !== undefined && { load: row.load }),
          ...(row.peak !== undefined && { peak: row.peak }),
          ...(row.busy !== undefined && { busy: row.busy }),
          ...protectionAt(index),
        }
      }),
    )
  })
  const full = places.sites.filter(({ memoryMiB, name, peers }) => {
    const wanted = vms.reduce((sum, vm) => sum + (vm.site === name ? vm.memoryMiB : 0), 0)
    return wanted > peers * memoryMiB
  })
  if (full.length > 0)
    telling.note(`the VMs of ${several(full.map(({ name }) => name))} need more memory than its hosts have`)
  return vms
}
