/** Builds the events of a plan: it resolves the names of their targets, and expands repeated events. */
import { type Path, several, type Telling } from './faults.ts'
import type { MeshFile } from './mesh-file.ts'
import type { PlannedEvent, PlannedImage, PlannedVm, SharedLine } from './mesh-plan.ts'
import { labelOf } from './names.ts'
import { type Places, unknownName } from './sites.ts'

type Row = MeshFile['events'][number]
type Kind = PlannedEvent['kind']

const KINDS = ['cut', 'power', 'restart', 'pull', 'move'] as const satisfies readonly Kind[]
/** The most events in the plan of a simulation. A person could not read more in a report. */
const EVENTS_MAX = 2_048

type Named = {
  readonly places: Places
  readonly images: readonly PlannedImage[]
  readonly vms: readonly PlannedVm[]
}

/**
 * Returns the plan's events in order of time. For each area that is cut off as a whole, it adds a shared uplink to
 * `lines`.
 */
export function planEvents(
  rows: readonly Row[],
  named: Named,
  lines: SharedLine[],
  telling: Telling,
): PlannedEvent[] {
  const repeated = rows.flatMap((row, at) => {
    const path = ['events', at]
    const [kind, second] = KINDS.filter((each) => row[each] !== undefined)
    if (kind === undefined || second !== undefined) {
      telling.fault(path, `an event needs one of ${several(KINDS, 5)}`)
      return []
    }
    checkKeys(row, kind, path, telling)
    const typed = row[kind] ?? ''
    const refuse = (why: string): string[] => {
      telling.fault([...path, kind], why)
      return []
    }
    const targets = TARGETS[kind](typed, named, lines, refuse)
    const to = row.to === undefined ? undefined : named.places.find(row.to)
    if (row.to !== undefined && to?.rank !== 2)
      telling.fault([...path, 'to'], named.places.unknown(row.to, 'site'))
    const site = named.places.sites[to?.sites[0] ?? -1]?.name
    return [{ row, kind, targets, site }]
  })
  const count = repeated.reduce((sum, { row, targets }) => sum + (row.times ?? 1) * targets.length, 0)
  if (count > EVENTS_MAX) telling.fault(['events'], `${count} events, over ${EVENTS_MAX}`)
  const events = repeated.flatMap(({ row, kind, targets, site }) =>
    Array.from({ length: row.times ?? 1 }, (_, time) => time).flatMap((time) =>
      targets.map((target) => ({
        atMs: row.at + time * (row.every ?? 0),
        forMs: row.for,
        kind,
        target,
        ...(site !== undefined && { to: site }),
      })),
    ),
  )
  return events.toSorted((a, b) => a.atMs - b.atMs)
}

function checkKeys(row: Row, kind: Kind, path: Path, telling: Telling): void {
  if (kind === 'move' && row.to === undefined) telling.fault(path, 'a move needs `to` with a site')
  if (kind !== 'move' && row.to !== undefined) telling.fault([...path, 'to'], 'belongs to a move')
  if (row.for !== undefined && kind !== 'cut' && kind !== 'power')
    telling.fault([...path, 'for'], 'belongs to `cut` and `power`')
  if ((row.times === undefined) !== (row.every === undefined))
    telling.fault(path, '`every` and `times` belong together: every: 2 h, times: 5')
  else if (row.every !== undefined && row.every <= (row.for ?? 0))
    telling.fault([...path, 'every'], 'must be longer than `for`')
}

type Refuse = (why: string) => string[]

/** For each kind of event, a function that resolves the typed target to names in the plan. */
const TARGETS: Readonly<
  Record<Kind, (typed: string, named: Named, lines: SharedLine[], refuse: Refuse) => string[]>
> = {
  cut: (typed, { places }, lines, refuse) => {
    const label = labelOf(typed)
    const line = lines.find(({ name }) => name === label)
    if (line !== undefined) return [line.name]
    const found = hostOrSites(typed, places)
    if (found === undefined)
      return refuse(
        places.unknown(
          typed,
          'line, site or area',
          lines.map(({ name }) => name),
        ),
      )
    if (found.length === 1) return found
    if (found.length === places.sites.length) return found
    // Cutting off an area is modelled as the failure of an implicit shared uplink between that area and the other
    // sites.
    lines.push({ name: labelOf(typed), sites: found, alone: false })
    return [labelOf(typed)]
  },
  power: (typed, { places }, _, refuse) => hostOrSites(typed, places) ?? refuse(places.unknown(typed)),
  restart: (typed, { places }, _, refuse) => hostOrSites(typed, places) ?? refuse(places.unknown(typed)),
  pull: (typed, { images }, _, refuse) => {
    const names = images.map(({ name }) => name)
    return names.includes(labelOf(typed)) ? [labelOf(typed)] : refuse(unknownName(typed, 'image', names))
  },
  move: (typed, { places, vms }, _, refuse) => {
    const [name = '', site] = typed.split('/').toReversed()
    const at = site === undefined ? undefined : places.sites[places.find(site)?.sites[0] ?? -1]?.name
    const label = labelOf(name)
    const found = vms.filter((vm) => vm.name === label && (site === undefined || vm.site === at))
    const [vm, other] = found
    if (vm === undefined) return refuse(unknownName(typed, 'VM', [...new Set(vms.map((each) => each.name))]))
    if (other !== undefined)
      return refuse(`${typed} is at ${several(found.map((each) => each.site))}: write ${vm.site}/${vm.name}`)
    return [`${vm.site}/${vm.name}`]
  },
}

/** Resolves a name to sites, or to one peer: `hq/2` is the second peer of the site hq. */
function hostOrSites(typed: string, places: Places): string[] | undefined {
  const [site = '', peer] = typed.split('/')
  const found = places.find(site)
  const names = found?.sites.flatMap((at) => places.sites[at]?.name ?? [])
  if (peer === undefined || found?.rank !== 2) return peer === undefined ? names : undefined
  const { peers = 0 } = places.sites[found.sites[0] ?? -1] ?? {}
  return /^[1-9]\d*$/.test(peer) && Number(peer) <= peers ? [`${names?.[0]}/${Number(peer)}`] : undefined
}
