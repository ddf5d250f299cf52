/**
 * Formats the output of `godwit sim check`: a short summary of a planned network, so that a person sees whether the
 * file was understood.
 */
import { humanBytes } from '../../protocols/wording/amounts.ts'
import { counted, several } from './faults.ts'
import type { MeshPlan, PlannedEvent, PlannedSite, SharedLine } from './mesh-plan.ts'
import type { ReadPlan } from './read-plan.ts'

const EVENTS_SHOWN = 12
const GROUPS_SHOWN = 12
const MIB = 1024 ** 2

export function describePlan({ notes, plan }: Pick<ReadPlan, 'notes' | 'plan'>): string {
  const { images, lines, sites, vms } = plan
  const peers = sites.reduce((sum, site) => sum + site.peers, 0)
  const metered = sites.filter((site) => site.metered).map(({ name }) => name)
  const rows: [string, readonly string[]][] = [
    ['sites', sitesOf(sites)],
    ['round trips', roundTripsOf(plan)],
    ['losses', [lossesOf(plan)]],
    ['lines', lines.map((line) => lineOf(line, sites.length))],
    ['images', images.map(({ bytes, name, site }) => `${name}, ${humanBytes(bytes)}, at ${site}`)],
    ['VMs', vmsOf(plan)],
    ['protected', protectionsOf(plan)],
    ['witnesses', witnessesOf(sites)],
    ['metered', metered.length === 0 ? [] : [several(metered)]],
    ['events', eventsOf(plan)],
    ['assumed', notes],
  ]
  const width = Math.max(...rows.map(([title]) => title.length)) + 2
  const text = rows.flatMap(([title, all]) =>
    all.map((each, at) => `  ${(at === 0 ? title : '').padEnd(width)}${each}\n`),
  )
  return `${plan.name}: ${counted(sites.length, 'site')}, ${counted(peers, 'peer')}, ${counted(vms.length, 'VM')}\n${text.join('')}`
}

/** Returns one line of text for each group of identical sites, or for each area if there are too many such groups. */
function sitesOf(sites: readonly PlannedSite[]): string[] {
  const grouped = (keyOf: (site: PlannedSite) => unknown): PlannedSite[][] => {
    const groups = Map.groupBy(sites, (site) => JSON.stringify(keyOf(site)))
    return [...groups.values()]
  }
  const alike = grouped((site) => ({ ...site, name: '', witness: undefined, metered: undefined }))
  return (alike.length > GROUPS_SHOWN ? grouped(({ area }) => area) : alike).map((group) => {
    const range = (value: (site: PlannedSite) => number, shown: (value: number) => string): string => {
      const values = group.map(value)
      const [least, most] = [Math.min(...values), Math.max(...values)].map(shown)
      return least === most ? `${least}` : `${least} to ${most}`
    }
    const area = group[0]?.area ?? ''
    const each = group.length > 1 ? ' each' : ''
    const peers = range((site) => site.peers, String)
    const cpus = range((site) => site.cpus, String)
    return [
      `${several(group.map(({ name }) => name))}${area === '' ? '' : ` (${area})`}: `,
      `${peers} ${peers === '1' ? 'peer' : 'peers'}${each} with ${cpus} ${cpus === '1' ? 'CPU' : 'CPUs'} and `,
      `${range(({ memoryMiB }) => memoryMiB * MIB, humanBytes)}, `,
      `${range(({ downMbit }) => downMbit, rateOf)} down, ${range(({ upMbit }) => upMbit, rateOf)} up`,
    ].join('')
  })
}

function rateOf(mbit: number): string {
  if (mbit < 1) return `${round(mbit * 1_000)} kbit/s`
  return mbit < 1_000 ? `${round(mbit)} Mbit/s` : `${round(mbit / 1_000)} Gbit/s`
}
const round = (value: number): number => Number(value.toPrecision(3))

function roundTripsOf({ jitter, roundTripMs, sites }: MeshPlan): string[] {
  const pairs = roundTripMs
    .flatMap((row, a) =>
      row.slice(a + 1).map((ms, b) => ({ ms, name: `${sites[a]?.name}–${sites[a + 1 + b]?.name}` })),
    )
    .toSorted((one, other) => one.ms - other.ms)
  const least = pairs[0]
  const median = pairs[Math.floor(pairs.length / 2)]
  const most = pairs.at(-1)
  if (least === undefined || median === undefined || most === undefined) return []
  const shown = ({ ms, name }: typeof least): string => `${round(ms)} ms (${name})`
  const range =
    pairs.length === 1
      ? shown(least)
      : `${shown(least)} to ${shown(most)}, half of them up to ${round(median.ms)} ms`
  return [`${range}; up to ${round(100 * jitter)} % longer by jitter`]
}

function lossesOf({ loss }: MeshPlan): string {
  const all = loss.flatMap((row, a) => row.slice(a + 1))
  const [least, most] = [Math.min(...all), Math.max(...all)].map((share) => `${round(100 * share)} %`)
  if (all.length === 0) return 'none'
  return `${least === most ? least : `${least} to ${most}`} of the packets between two sites`
}

function lineOf({ alone, name, sites }: SharedLine, all: number): string {
  const others =
    ['no other site', 'not the other site'][all - sites.length] ?? `not the other ${all - sites.length} sites`
  const reach =
    sites.length === 1
      ? 'reaches no other site'
      : alone
        ? 'reach no other site'
        : `reach each other, but ${others}`
  return `if ${name} fails: ${several(sites)} ${reach}`
}

/** Returns one line of text for the VMs of each `vms` entry in mesh.yaml. */
function vmsOf({ vms }: MeshPlan): string[] {
  const sites = new Map<string, string[]>()
  for (const { name, site } of vms) {
    const row = name.replace(/-\d+$/, '')
    sites.set(row, [...(sites.get(row) ?? []), site])
  }
  return [...sites].map(([name, at]) => `${name}: ${at.length} at ${several([...new Set(at)])}`)
}

/** Returns one line of text for each group of VMs with the same protection. */
function protectionsOf({ vms }: MeshPlan): string[] {
  const said = Map.groupBy(vms, ({ failover, protect }) => {
    const { isSynchronous, replicas = [], rpoMs } = protect ?? {}
    return [
      ...(isSynchronous ? ['a synchronous copy'] : []),
      ...(failover ? ['automatic failover'] : []),
      ...(replicas.length > 0
        ? [`replicas at ${several(replicas)}${rpoMs ? ` within ${rpoMs / 1_000} s` : ''}`]
        : []),
    ].join(', ')
  })
  said.delete('')
  return [...said].map(([how, some]) => `${several(some.map(({ name, site }) => `${site}/${name}`))}: ${how}`)
}

function witnessesOf(sites: readonly PlannedSite[]): string[] {
  const said = Map.groupBy(
    sites,
    ({ name, witness }) => witness && (witness.site === name ? 'on the LAN' : `at ${witness.site}`),
  )
  said.delete(undefined)
  return [...said].map(([where, some]) => `${several(some.map(({ name }) => name))}: ${where}`)
}

const SAID: Readonly<Record<PlannedEvent['kind'], (target: string, to: string) => string>> = {
  cut: (target) => `${target} is cut off`,
  power: (target) => `${target} has no power`,
  restart: (target) => `${target} restarts`,
  pull: (target) => `every site fetches ${target}`,
  move: (target, to) => `${target} moves to ${to}`,
}

function eventsOf({ events, lines }: MeshPlan): string[] {
  const times = events.slice(0, EVENTS_SHOWN).map(({ atMs }) => timeOf(atMs))
  const width = Math.max(0, ...times.map((time) => time.length)) + 2
  const shown = times.map((time, at) => {
    const { forMs, kind, target, to = '' } = events[at] as PlannedEvent
    const isLine = kind === 'cut' && lines.some(({ name }) => name === target)
    const said = isLine ? `${target} fails` : SAID[kind](target, to)
    return `${time.padEnd(width)}${said}${forMs === undefined ? '' : ` for ${timeOf(forMs)}`}`
  })
  return events.length > EVENTS_SHOWN ? [...shown, `and ${events.length - EVENTS_SHOWN} more`] : shown
}

/** Formats a duration, for example as `1 h 30 min`. */
export function timeOf(ms: number): string {
  const parts = [
    [Math.floor(ms / 3_600_000), 'h'],
    [Math.floor(ms / 60_000) % 60, 'min'],
    [round((ms / 1_000) % 60), 's'],
  ] as const
  return parts.flatMap(([count, unit]) => (count === 0 ? [] : [`${count} ${unit}`])).join(' ') || '0 s'
}
