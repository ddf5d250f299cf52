/** Measures the traffic on the uplink of each site, second by second. */
import { type ByPurpose, byPurpose, PURPOSES, totalOf } from '../../protocols/traffic.ts'
import { type MeasureKey, monthKeyOf } from './measures.ts'
import type { Notes } from './notes.ts'
import type { Scene } from './scene.ts'

const STEP_MS = 1_000
const MONTH_S = 30 * 86_400

type Curve = {
  readonly site: string
  readonly up: number[]
  readonly down: number[]
  readonly upKbit: number
}

export class Traffic {
  readonly curves: readonly Curve[]
  readonly #scene: Scene
  readonly #startMs: number
  readonly #atStart: ReadonlyMap<string, ByPurpose>

  /** Starts the measurement. */
  constructor(scene: Scene) {
    this.#scene = scene
    this.curves = scene.plan.sites.map(({ name, upMbit }) => ({
      site: name,
      up: [],
      down: [],
      upKbit: upMbit * 1_000,
    }))
    const { links } = scene.cluster.network
    this.#startMs = scene.world.nowMs
    this.#atStart = new Map(this.curves.map(({ site }) => [site, links.exchangedBySite(site)]))
    const before = this.curves.map(({ site }) => links.carried(site))
    const sample = (): void => {
      for (const [at, { site, up, down }] of this.curves.entries()) {
        const now = links.carried(site)
        const last = before[at] ?? now
        up.push(kbit(now.upBytes - last.upBytes))
        down.push(kbit(now.downBytes - last.downBytes))
        before[at] = now
      }
      scene.world.after(STEP_MS, sample)
    }
    scene.world.after(STEP_MS, sample)
  }

  /** Returns the MB that a site would send and receive in 30 days, extrapolated from the measured time. */
  monthMB(site: string): ByPurpose {
    const { cluster, world } = this.#scene
    const now = cluster.network.links.exchangedBySite(site)
    const seconds = Math.max(STEP_MS, world.nowMs - this.#startMs) / 1_000
    return byPurpose(
      (purpose) => ((now[purpose] - (this.#atStart.get(site)?.[purpose] ?? 0)) / seconds / 1e6) * MONTH_S,
    )
  }

  /** Returns the site that has sent the most. */
  busiest(): string {
    return this.curves.toSorted((a, b) => mean(b.up) - mean(a.up))[0]?.site ?? ''
  }

  /** Records the time series of every site, and the traffic figures that are listed in `keys`. */
  note(notes: Notes, keys: readonly MeasureKey[]): void {
    const all = this.curves.map((curve) => ({
      ...curve,
      mean: mean(curve.up),
      peak: Math.max(0, ...curve.up),
    }))
    const means = all.map((curve) => curve.mean).toSorted((a, b) => a - b)
    const months = all.map(({ site }) => this.monthMB(site)).toSorted((a, b) => totalOf(a) - totalOf(b))
    const middle = Math.floor(all.length / 2)
    const typical = months[middle] ?? byPurpose()
    const figures: Partial<Record<MeasureKey, number>> = {
      upTypicalKbit: means[middle] ?? 0,
      upBusiestKbit: means.at(-1) ?? 0,
      downBusiestKbit: Math.max(0, ...this.curves.map((curve) => mean(curve.down))),
      monthMB: totalOf(typical),
      ...Object.fromEntries(PURPOSES.map((purpose) => [monthKeyOf(purpose), typical[purpose]])),
      busiestMonthMB: totalOf(months.at(-1) ?? typical),
      upPeakKbit: Math.max(0, ...all.map(({ peak }) => peak)),
      upPeakShare: Math.max(0, ...all.map(({ peak, upKbit }) => (100 * peak) / upKbit)),
    }
    for (const key of keys) {
      const value = figures[key]
      if (value !== undefined) notes.figure(key, round(value))
    }
    for (const way of ['up', 'down'] as const)
      for (const curve of this.curves)
        notes.series.push({
          group: way,
          name: curve.site,
          unit: 'kbit/s',
          stepS: STEP_MS / 1_000,
          values: curve[way].map(round),
        })
  }
}

const kbit = (bytes: number): number => (bytes * 8) / STEP_MS
const mean = (values: readonly number[]): number =>
  values.reduce((sum, value) => sum + value, 0) / Math.max(1, values.length)
const round = (value: number): number => Number(value.toPrecision(3))
