/**
 * Sums the resource usage of this host's VMs by hour and by day. The load history (rings.ts) cannot supply that: its
 * means leave out the time for which a guest was off, and it has neither the size nor the project of a deleted VM.
 *
 * Each period has a slot in the history's store, which a later period reuses. A host without VMs writes nothing.
 */
import { codec } from '../../../protocols/codec.ts'
import { CLOCK_SET_MS } from '../../../protocols/dates.ts'
import { NAME_LENGTH_MAX, USAGE_VMS_MAX } from '../../../protocols/limits.ts'
import { type Done, ok } from '../../../protocols/outcome.ts'
import { integer, list, number, type Of, record, text } from '../../../protocols/shape.ts'
import type { HistoryStore } from '../../../storage/history-store.ts'
import { projectOf, type Resources } from '../../state/access/projects.ts'
import { sizeOf } from '../../state/access/quotas.ts'
import type { SiteState } from '../../state/site.ts'
import type { VmCounters } from './rates.ts'
import { floorTo, type Measure, MEASURES, type Values } from '../../rpc/history-tiers.ts'
import { USAGE_ROWS_MAX } from '../../rpc/operations/projects.ts'

/**
 * The amounts of a VM's resource usage that are summed, in the order of the values on disk and between peers. Add new
 * amounts at the end.
 */
export const AMOUNTS = [
  'runningHours',
  'cpuHours',
  'busyCpuHours',
  'memoryGiBHours',
  'diskGiBHours',
  'receivedBytes',
  'sentBytes',
] as const

const word = text(NAME_LENGTH_MAX, 0)
const usageRow = record({
  id: word,
  name: word,
  project: word,
  amounts: list(number(0, Number.MAX_VALUE), 32),
})
export type UsageRow = Of<typeof usageRow>
const stored = codec(
  'usage',
  record({ startMs: integer(0, 2 ** 52), rows: list(usageRow, USAGE_ROWS_MAX) }),
  1024 ** 2,
)

const HOUR = { name: 'hour', ms: 3_600_000, slots: 32 * 24 }
const DAY = { name: 'day', ms: 86_400_000, slots: 2 * 366 }
/**
 * The interval at which the sums of the VMs' resource usage are written to disk. A peer that is killed loses the usage
 * of at most this much time.
 */
const WRITE_MS = 5 * 60_000
/** The number of periods (hours or days) of recorded usage that are read into memory at once. */
const READ_AT_ONCE = 32

type Period = { readonly length: typeof HOUR; readonly startMs: number }
type Sums = Map<string, UsageRow>
/**
 * An hour or day for which the VMs' resource usage is being summed. It is written only after the stored sums of that
 * period have been loaded into it.
 */
type Open = Period & { readonly sums: Sums; isLoaded: boolean }
export type Span = { readonly sinceMs: number; readonly untilMs: number }
export type HostedVm = Omit<UsageRow, 'amounts'> & Pick<Resources, 'diskMiB'>

export const hostedAt = ({ vms }: SiteState, host: string): HostedVm[] =>
  Object.values(vms)
    .filter((vm) => vm.host === host)
    .map((vm) => ({ id: vm.id, name: vm.name, project: projectOf(vm), diskMiB: sizeOf(vm).diskMiB }))

/** Returns a VM's usage during an interval of `ms`. `guest` and `values` are absent for a VM that is off. */
export function usedIn(
  ms: number,
  { diskMiB, ...vm }: HostedVm,
  guest?: Pick<VmCounters, 'cpus' | 'memoryMiB'>,
  values?: Values,
): UsageRow {
  const hours = ms / HOUR.ms
  const { cpus = 0, memoryMiB = 0 } = guest ?? {}
  const measured = (measure: Measure): number => values?.[MEASURES.indexOf(measure)] || 0
  const perHour = {
    runningHours: guest === undefined ? 0 : 1,
    cpuHours: cpus,
    busyCpuHours: cpus * measured('cpu'),
    memoryGiBHours: memoryMiB / 1024,
    diskGiBHours: diskMiB / 1024,
    receivedBytes: measured('received') * 3_600,
    sentBytes: measured('sent') * 3_600,
  }
  return { ...vm, amounts: AMOUNTS.map((amount) => perHour[amount] * hours) }
}

/**
 * Rounds a span to the stored periods: whole hours, or whole days where the hours have expired. Adjacent spans stay
 * adjacent.
 */
export function keptSpan({ sinceMs, untilMs }: Span, nowMs: number): Span {
  const rounded = (atMs: number): number =>
    floorTo(
      Math.max(atMs, nowMs - (DAY.slots - 1) * DAY.ms),
      nowMs - atMs < HOUR.slots * HOUR.ms - DAY.ms ? HOUR.ms : DAY.ms,
    )
  return { sinceMs: rounded(sinceMs), untilMs: untilMs >= nowMs ? nowMs : rounded(untilMs) }
}

export class UsageLedger {
  readonly #store: HistoryStore
  #open: Open[] = []
  /** The time of the oldest reading of the VMs' resource usage that is not written to the store yet. */
  #unwrittenMs: number | undefined

  constructor(store: HistoryStore) {
    this.#store = store
  }

  add(atMs: number, rows: readonly UsageRow[]): void {
    if (floorTo(atMs, WRITE_MS) !== floorTo(this.#unwrittenMs ?? atMs, WRITE_MS)) this.flush()
    if (rows.length === 0) return
    this.#unwrittenMs ??= atMs
    this.#open = [HOUR, DAY].map((length) => {
      const period = { length, startMs: floorTo(atMs, length.ms) }
      return this.#openOf(period) ?? this.#load(period)
    })
    for (const { sums } of this.#open) addRows(sums, rows)
  }

  /**
   * Writes the VMs' usage sums of the current hour and day. A failure is ignored, because the next write makes up for
   * it and the load history reports the unwritable disk.
   */
  flush(): void {
    if (this.#unwrittenMs === undefined) return
    this.#unwrittenMs = undefined
    const changes = this.#open
      .filter(({ isLoaded }) => isLoaded)
      .map((open) => ({
        key: keyOf(open),
        value: stored.encode({ startMs: open.startMs, rows: [...open.sums.values()] }),
      }))
    this.#store.write(changes, () => {})
  }

  read(span: Span, done: Done<UsageRow[]>): void {
    const periods = periodsOf(span)
    const sums: Sums = new Map()
    const next = (): void => {
      const some = periods.splice(0, READ_AT_ONCE)
      if (some.length === 0) return done(ok([...sums.values()]))
      this.#store.read(some.map(keyOf), (found) => {
        if (!found.ok) return done(found)
        for (const [at, period] of some.entries()) {
          const open = this.#openOf(period)
          addRows(sums, open?.isLoaded ? open.sums.values() : rowsIn(period, found.value[at]))
        }
        next()
      })
    }
    next()
  }

  #openOf({ length, startMs }: Period): Open | undefined {
    return this.#open.find((open) => open.length === length && open.startMs === startMs)
  }

  #load(period: Period): Open {
    const open: Open = { ...period, sums: new Map(), isLoaded: false }
    this.#store.read([keyOf(period)], (found) => {
      open.isLoaded = found.ok
      if (found.ok) addRows(open.sums, rowsIn(period, found.value[0]))
      else this.#open = this.#open.filter((each) => each !== open)
    })
    return open
  }
}

/** Returns the key of a period's slot. A clock that was not set has its own slots, so that it overwrites no real period. */
const keyOf = ({ length, startMs }: Period): string =>
  `${startMs < CLOCK_SET_MS ? 'undated' : 'usage'}-${length.name}/${(startMs / length.ms) % length.slots}`

function periodsOf({ sinceMs, untilMs }: Span): Period[] {
  const periods: Period[] = []
  for (let startMs = floorTo(sinceMs, HOUR.ms); startMs < untilMs && periods.length < DAY.slots + 2 * 24;) {
    const length = startMs % DAY.ms === 0 && startMs + DAY.ms <= untilMs ? DAY : HOUR
    periods.push({ length, startMs })
    startMs += length.ms
  }
  return periods
}

/**
 * Returns the stored rows of the VMs' resource usage in an hour or day, or no rows if that period's slot in the store
 * is empty, damaged or holds another period.
 */
function rowsIn({ startMs }: Period, value: Uint8Array | undefined): readonly UsageRow[] {
  try {
    const found = value && stored.decode(value)
    return found?.startMs === startMs ? found.rows : []
  } catch {
    return []
  }
}

function addRows(sums: Sums, rows: Iterable<UsageRow>): void {
  for (const row of rows) {
    const hasRoom = sums.size < USAGE_VMS_MAX || sums.has(`${row.project}/${row.id}`)
    const { id, name } = hasRoom ? row : { id: '', name: '(others)' }
    const key = `${row.project}/${id}`
    if (sums.size < USAGE_ROWS_MAX || sums.has(key))
      sums.set(key, { ...row, id, name, amounts: added(row.amounts, sums.get(key)?.amounts) })
  }
}

export const added = (one: readonly number[], other: readonly number[] = []): number[] =>
  AMOUNTS.map((_, at) => (one[at] ?? 0) + (other[at] ?? 0))
