/**
 * Handles `godwit capacity`. One peer of each site reads the history of its hosts, so only the findings cross between
 * sites.
 */
import type { PeerId } from '../../../protocols/ids.ts'
import { compare } from '../../base/collections.ts'
import { attempt, parallel, type Routine } from '../../base/routine.ts'
import {
  DAY_MS,
  type Outlook,
  OUTLOOK_DAYS,
  outlookOf,
  sizeByDay,
} from '../../observation/history/outlook.ts'
import { type Habit, HABIT_HOURS, habitsOf } from '../../observation/history/vm-habits.ts'
import { HOUR_MS } from '../../rpc/history-params.ts'
import { floorTo, HOST, type Measure } from '../../rpc/history-tiers.ts'
import type { CapacityView } from '../../rpc/operations/sites.ts'
import type { SeriesView } from '../../rpc/views.ts'
import { demandOf, hostLoads } from '../../state/capacity.ts'
import { abilitiesAsleep, isResting } from '../../state/sleep.ts'
import { askSite, findSite, type Site } from '../../toolkit/ask-site.ts'
import { ask } from '../../toolkit/ask.ts'
import { canAsk, nameOfPeer } from '../../toolkit/lookup.ts'
import { runSearch } from '../placement/search.ts'
import { joined } from './history.ts'
import { seesSite } from '../../toolkit/own-rights.ts'
import { must } from '../../../protocols/outcome.ts'
import type { Context, Handlers } from './context.ts'

const MIB = 1024 ** 2
/** The timeout for a site's answer. It allows for the site waiting a full request timeout for a silent host. */
const SITE_MS = 10_000
/**
 * The number of sites, or hosts of one site, that are asked at once. It is below the number of connections that a peer
 * keeps.
 */
const AT_ONCE = 16
/** The most findings about VMs in one site's answer, which may have at most 400 KB. */
const FINDINGS_MAX = 1_000
/** The number of VMs that are analysed before yielding, which takes a few milliseconds. */
const VMS_PER_SLICE = 32
/** The sort order of the findings of `godwit capacity` about VMs, the most urgent first. */
const ORDER: readonly string[] = ['too-small', 'unusual', 'too-large', 'idle']

type Row = Omit<CapacityView, 'site'>
/** The hourly and daily load series, keyed by the id of a VM or host, and the hosts that have not answered. */
type History = Record<'hours' | 'days', Map<string, SeriesView>> & { readonly silent: PeerId[] }

const STEPS = {
  hours: { stepMs: HOUR_MS, points: HABIT_HOURS },
  days: { stepMs: DAY_MS, points: OUTLOOK_DAYS },
}
/** The series to read from each host. Each row is a separate request, so that one answer can hold 200 VMs. */
const READS: readonly (readonly [keyof typeof STEPS, ...Measure[]])[] = [
  ['hours', 'cpu'],
  ['hours', 'memory'],
  ['hours', 'sent'],
  ['days', 'memory', 'diskUsed'],
]

export const CAPACITY = {
  *capacity(context, { params }) {
    const sites =
      params.site === undefined
        ? Object.values(context.agreement.mesh.state.sites).filter(({ id }) => seesSite(context, id))
        : [findSite(context, params.site)]
    sites.sort((a, b) => compare(a.name, b.name))
    const rows = yield* parallel(sites, (site) => readSite(context, site), AT_ONCE)
    return rows.flat()
  },

  *'capacity.read'(context) {
    const history = yield* readHistory(context)
    const rows = yield* runSearch(findings(context, history))
    return rows.map((row) => ({ site: context.config.identity.siteName, ...row }))
  },
} satisfies Handlers

function* readSite(context: Context, site: Site): Routine<CapacityView[]> {
  const rows = yield* attempt(askSite(context, site, 'capacity.read', {}, { timeoutMs: SITE_MS }))
  if (rows.ok) return rows.value
  if (rows.failure.code === 'SITE_LIMITED') return must(rows)
  const finding = rows.failure.code === 'UNSUPPORTED' ? 'older' : 'no-answer'
  return [{ site: site.name, finding, name: site.name, next: `godwit peer list --filter site=${site.name}` }]
}

function* readHistory(context: Context): Routine<History> {
  const history: History = { hours: new Map(), days: new Map(), silent: [] }
  const endMs = floorTo(context.ports.clock.wallMs(), HOUR_MS)
  function* readHost(host: PeerId): Routine {
    if (!canAsk(context, host)) return void history.silent.push(host)
    for (const [steps, ...measures] of READS) {
      const read = yield* attempt(ask(context, host, 'history.read', { endMs, measures, ...STEPS[steps] }))
      if (!read.ok) return void history.silent.push(host)
      for (const [subject, series] of Object.entries(read.value.series)) {
        const id = subject === HOST ? host : subject
        history[steps].set(id, joined(history[steps].get(id) ?? {}, series))
      }
    }
  }
  const { state } = context.agreement.site
  const awake = Object.keys(state.hosts).filter((host) => !isResting(state, host))
  yield* parallel(awake, readHost, AT_ONCE)
  return history
}

function* findings(context: Context, history: History): Generator<void, Row[]> {
  const { agreement, config, observation } = context
  const { siteName: site } = config.identity
  const rows: Row[] = []
  let count = 0
  for (const [at, vm] of Object.values(agreement.site.state.vms).entries()) {
    if (at % VMS_PER_SLICE === 0) yield
    if (vm.wanted !== 'running' || history.silent.includes(vm.host)) continue
    // A VM with a pending resize is skipped, because its history does not describe the new size.
    if (observation.sample(vm.host)?.sample.vms.some(({ id, runsWith }) => id === vm.id && runsWith)) continue
    const habits = habitsOf({ ...demandOf(vm), ...history.hours.get(vm.id) })
    if (habits === undefined) count++
    for (const habit of habits ?? [])
      rows.push({ name: vm.name, ...habit, next: commandFor(`${site}/${vm.name}`, habit) })
  }
  rows.sort((a, b) => ORDER.indexOf(a.finding) - ORDER.indexOf(b.finding) || compare(a.name, b.name))
  const more = rows.splice(FINDINGS_MAX).length
  if (more > 0) rows.push({ finding: 'more', name: site, count: more })
  if (count > 0) rows.push({ finding: 'short-history', name: site, count })
  for (const name of history.silent.map((host) => nameOfPeer(context, host)))
    rows.push({ finding: 'no-answer', name, next: `godwit peer show ${site}/${name}` })
  yield
  return [...(yield* promised(context, history)), ...(yield* fullestDisk(context, history)), ...rows]
}

function commandFor(vm: string, { finding, resource, suggested }: Habit): string {
  if (finding === 'idle') return `godwit vm stop ${vm}`
  if (finding === 'unusual') return `godwit history ${vm} --since 8d`
  return `godwit vm set ${vm} ${resource === 'cpu' ? `--cpus ${suggested}` : `--memory ${suggested}MiB`}`
}

/**
 * Forecasts the memory and disk sizes that are committed to VMs. Placement counts these sizes, so the site accepts no
 * further VM once they reach its capacity, less the memory that its hosts keep for themselves.
 */
function* promised({ agreement, config, observation }: Context, { days }: History): Generator<void, Row[]> {
  const { state } = agreement.site
  const { siteName: name } = config.identity
  const hosts = hostLoads(state)
    .filter(({ capacity }) => capacity.driver !== 'none' && capacity.memoryMiB > 0)
    .map(({ capacity, committed, id }) => {
      const { reservedMemoryMiB = 0 } =
        observation.sample(id)?.sample.abilities ?? abilitiesAsleep(state, id) ?? {}
      // Existing VMs may use a host's reserve, which takes no room from the other hosts.
      const memoryMiB = Math.max(
        capacity.memoryMiB - reservedMemoryMiB,
        Math.min(committed.memoryMiB, capacity.memoryMiB),
      )
      return { id, committed, capacity: { ...capacity, memoryMiB } }
    })
  yield
  const recorded = hosts.reduce<SeriesView>((sum, { id }) => joined(sum, days.get(id) ?? {}), {}).memory ?? []
  const vms = [...days].flatMap(([id, { memory: ran = [] }]) =>
    id in state.hosts ? [] : [{ ran, size: state.vms[id] && demandOf(state.vms[id]) }],
  )
  function* row(resource: string, key: 'memoryMiB' | 'diskBytes', unit: number): Generator<void, Row> {
    yield
    const total = (part: 'capacity' | 'committed'): number =>
      unit * hosts.reduce((sum, host) => sum + host[part][key], 0)
    const daily = sizeByDay(
      recorded,
      vms.map(({ ran, size }) => ({ ran, bytes: size && unit * size[key] })),
    )
    const outlook = outlookOf(total('committed'), total('capacity'), daily)
    const next = `godwit vm list --filter site=${name} --sort-by -memory`
    return { finding: 'outlook', name, resource, ...outlook, ...('fullInDays' in outlook && { next }) }
  }
  return hosts.length === 0
    ? []
    : [yield* row('memory', 'memoryMiB', MIB), yield* row('disk-sizes', 'diskBytes', 1)]
}

/** Returns the forecast for the disk that will be full first. Hosts share no disks, so their free space is not added up. */
function* fullestDisk(
  { agreement, observation, ports }: Context,
  { days, silent }: History,
): Generator<void, Row[]> {
  const rows: (Row & Outlook)[] = []
  for (const { id, name } of Object.values(agreement.site.state.hosts)) {
    yield
    const { diskFreeBytes = 0, diskTotalBytes = 0, diskTrend } = observation.sample(id)?.sample ?? {}
    if (diskTotalBytes === 0 || silent.includes(id)) continue
    const daily = outlookOf(diskTotalBytes - diskFreeBytes, diskTotalBytes, days.get(id)?.diskUsed ?? [])
    // The host's own forecast of when its disk will be full wins if it is earlier. It includes the last hours, and
    // `godwit status` warns by it.
    const leftDays = Math.max(HOUR_MS, (diskTrend?.fullMs ?? Infinity) - ports.clock.wallMs()) / DAY_MS
    const isSooner = Math.ceil(leftDays) < (daily.fullInDays ?? Infinity)
    const outlook = isSooner
      ? { ...daily, fullInDays: Math.ceil(leftDays), bytesPerDay: Math.round(diskFreeBytes / leftDays) }
      : daily
    const next = `godwit image prune --dry-run on ${name}`
    rows.push({
      finding: 'outlook',
      name,
      resource: 'disk',
      ...outlook,
      ...('fullInDays' in outlook && { next }),
    })
  }
  return rows
    .toSorted(
      (a, b) =>
        (a.fullInDays ?? Infinity) - (b.fullInDays ?? Infinity) ||
        b.usedBytes / b.totalBytes - a.usedBytes / a.totalBytes,
    )
    .slice(0, 1)
}
