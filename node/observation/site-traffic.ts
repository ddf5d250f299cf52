/**
 * Counts this site's traffic with other sites in the current month, and forecasts the month's total. Each host counts
 * its own bytes and reports them in its samples. Each host also stores the other hosts' reports, so a host that is down
 * or removed stays in the total. Reading the counts causes no traffic.
 */
import type { Clock } from '../../protocols/clock.ts'
import { answerOf, codec } from '../../protocols/codec.ts'
import type { PeerId } from '../../protocols/ids.ts'
import { SITE_PEERS_MAX } from '../../protocols/limits.ts'
import { ok } from '../../protocols/outcome.ts'
import { dictionary, integer, list, optional, record } from '../../protocols/shape.ts'
import type { Sample } from '../../protocols/telemetry/messages.ts'
import {
  type ByPurpose,
  byPurpose,
  type Meter,
  type Purpose,
  PURPOSES,
  PURPOSES_MAX,
  totalOf,
} from '../../protocols/traffic.ts'
import { key } from '../../storage/keyspace.ts'
import type { Store } from '../../storage/store.ts'
import { Tasks } from '../base/tasks.ts'
import { addToPeriods, HOUR_MS, type Periods, usualBytesPerHour } from './traffic-forecast.ts'
import { monthAt, type Months, newMonth, remainingMs, startOf, sum, turnTo } from './traffic-months.ts'

const TICK_MS = 10_000
/**
 * The traffic counts are written to disk after this time, or once they have grown by these bytes or by this share. A
 * crash loses no more.
 */
const UNSAVED = { ms: 15 * 60_000, bytes: 4e6, share: 0.1 }
/** Older samples are ignored, so that the last sample of a host that is down does not count in the next month too. */
const SAMPLE_AGE_MS_MAX = 60_000
/** The limit on the rows of the stored forecast, and on the periods in each row. It leaves space for later releases. */
const PERIODS_MAX = 256

const counter = integer(0, 2 ** 53 - 1)
const counts = list(counter, PURPOSES_MAX)
const month = record({
  month: counter,
  ranMs: counter,
  own: counts,
  others: dictionary(record({ bytes: counts, bytesPerHour: optional(counter) }), SITE_PEERS_MAX),
})
const stored = codec(
  'traffic',
  record({
    months: record({ current: month, left: optional(month) }),
    lateMs: optional(counter),
    periods: list(record({ ms: counter, bytes: counter, ended: list(counter, PERIODS_MAX) }), PERIODS_MAX),
  }),
  // The size limit fits two months of traffic counts of the largest site.
  512 * 1024,
)

export type MonthTraffic = {
  /** The month in UTC, such as 2027-01. */
  readonly month: string
  /** The first day of the billing month, such as 2027-01-15. */
  readonly since: string
  /** The time at which the next billing month begins. */
  readonly endsMs: number
  /** The bytes of all hosts of the site, by purpose. */
  readonly bytes: ByPurpose
  readonly totalBytes: number
  /**
   * The site's total traffic with other sites at the end of the month, if the site goes on as usual. Undefined in a
   * host's first minutes.
   */
  readonly forecastBytes: number | undefined
  /** The bytes of this host alone, by purpose. */
  readonly ownBytes: ByPurpose
}

type Ports = { readonly clock: Clock; readonly store: Store; readonly meter?: Meter }
type Site = {
  /** Returns the site's hosts except this host. */
  hosts(): readonly PeerId[]
  /** Returns the day on which the site's billing months begin. The default is the first. */
  billingDay?(): number
  sample(host: PeerId): { readonly sample: Pick<Sample, 'traffic'>; readonly ageMs: number } | undefined
}

export class SiteTraffic {
  readonly #ports: Ports
  readonly #site: Site
  readonly #tasks: Tasks
  readonly #periods: Periods
  #months: Months
  /** The offset of the site's billing months from calendar months. */
  #lateMs: number
  #saved = { atMs: 0, bytes: 0 }
  #isStarted = false

  constructor(ports: Ports, site: Site) {
    this.#ports = ports
    this.#site = site
    this.#tasks = new Tasks(ports.clock)
    const [found] = ports.store.recovered(key('traffic'))
    // Damaged traffic counts are ignored, because they must not keep a peer from starting.
    const read = found && answerOf(stored, ok(found[1]))
    this.#months = read?.ok ? read.value.months : { current: newMonth(monthAt(ports.clock.wallMs())) }
    this.#lateMs = (read?.ok ? read.value.lateMs : undefined) ?? 0
    this.#periods = read?.ok ? read.value.periods : []
  }

  start(): void {
    this.#isStarted = true
    this.#saved = { atMs: this.#ports.clock.nowMs(), bytes: totalOf(this.#siteBytes()) }
    this.#tasks.every(TICK_MS, () => {
      this.#count(TICK_MS)
      const grown = Math.abs(totalOf(this.#siteBytes()) - this.#saved.bytes)
      const isOld = this.#ports.clock.nowMs() - this.#saved.atMs >= UNSAVED.ms
      if (grown > (isOld ? 0 : Math.min(UNSAVED.bytes, UNSAVED.share * this.#saved.bytes))) this.#save()
    })
  }

  stop(): void {
    this.#tasks.stop()
    if (this.#isStarted && this.thisMonth().totalBytes !== this.#saved.bytes) this.#save()
  }

  thisMonth(): MonthTraffic {
    this.#count(0)
    const { current } = this.#months
    const bytes = this.#siteBytes()
    const totalBytes = totalOf(bytes)
    const own = usualBytesPerHour(this.#periods)
    const others = this.#site
      .hosts()
      .reduce((all, host) => all + (current.others[host]?.bytesPerHour ?? 0), 0)
    const hours = remainingMs(current, this.#ports.clock.wallMs() - this.#lateMs) / HOUR_MS
    return {
      month: new Date(startOf(current.month)).toISOString().slice(0, 7),
      since: new Date(startOf(current.month) + this.#lateMs).toISOString().slice(0, 10),
      endsMs: startOf(current.month + 1) + this.#lateMs,
      bytes,
      totalBytes,
      forecastBytes: own === undefined ? undefined : totalBytes + Math.round((own + others) * hours),
      ownBytes: named(current.own),
    }
  }

  /** Counts bytes that were exchanged outside the mesh's connections. */
  addOutside(purpose: Purpose, bytes: number): void {
    const { current } = this.#months
    const fresh = byPurpose((each) => (each === purpose ? bytes : 0))
    current.own = sum(current.own, Object.values(fresh))
    addToPeriods(this.#periods, fresh, 0)
  }

  /** Returns this host's traffic counts for its telemetry sample. */
  report(): NonNullable<Sample['traffic']> {
    const { month, own } = this.#months.current
    const bytesPerHour = usualBytesPerHour(this.#periods)
    return { month, bytes: own, ...(bytesPerHour !== undefined && { bytesPerHour }) }
  }

  #count(ranMs: number): void {
    const { clock, meter } = this.#ports
    this.#months = turnTo(this.#months, monthAt(clock.wallMs() - this.#lateMs))
    // No traffic is counted before the start, because the hosts of the site are not known yet.
    if (!this.#isStarted) return
    this.#followBillingDay()
    const { current } = this.#months
    const hosts = this.#site.hosts()
    const fresh = meter?.take((peer) => hosts.includes(peer)) ?? byPurpose()
    current.ranMs += ranMs
    current.own = sum(
      current.own,
      PURPOSES.map((purpose) => fresh[purpose]),
    )
    addToPeriods(this.#periods, fresh, ranMs)
    for (const host of hosts) this.#readSample(host)
  }

  /** Adopts a changed billing day. The counts so far stay, and belong to the month that is current under the new day. */
  #followBillingDay(): void {
    const lateMs = ((this.#site.billingDay?.() ?? 1) - 1) * 24 * HOUR_MS
    if (lateMs === this.#lateMs) return
    const wallMs = this.#ports.clock.wallMs()
    const { current } = this.#months
    current.month += monthAt(wallMs - lateMs) - monthAt(wallMs - this.#lateMs)
    this.#months = { current }
    this.#lateMs = lateMs
  }

  #readSample(host: PeerId): void {
    const { month, others } = this.#months.current
    const seen = this.#site.sample(host)
    const report = seen !== undefined && seen.ageMs <= SAMPLE_AGE_MS_MAX ? seen.sample.traffic : undefined
    // Skip a report for an adjacent month, because hosts do not begin a month at the same moment. A host that is
    // further off has a wrong clock, and its bytes count.
    if (report === undefined || Math.abs(report.month - month) === 1) return
    const known = others[host]?.bytes
    if (known === undefined && Object.keys(others).length >= SITE_PEERS_MAX) return
    // Keep the higher count of the host's traffic in this month, because a host reports less after a crash.
    const bytes = PURPOSES.map((_, at) => Math.max(report.bytes[at] ?? 0, known?.[at] ?? 0))
    others[host] = { bytes, bytesPerHour: report.bytesPerHour ?? 0 }
  }

  #siteBytes(): ByPurpose {
    const { own, others } = this.#months.current
    return named(Object.values(others).reduce((all, { bytes }) => sum(all, bytes), own))
  }

  /**
   * Writes the site's traffic counts to the store. The write is neither synced nor retried, because the next write has
   * all counts again.
   */
  #save(): void {
    const { clock, store } = this.#ports
    this.#saved = { atMs: clock.nowMs(), bytes: totalOf(this.#siteBytes()) }
    const value = stored.encode({ months: this.#months, lateMs: this.#lateMs, periods: this.#periods })
    store.write([{ kind: 'put', key: key('traffic'), value }], false, () => {})
  }
}

const named = (bytes: readonly number[]): ByPurpose => byPurpose((_, at) => bytes[at] ?? 0)
