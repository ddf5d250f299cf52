/** Measures what passes the uplink of each site, second by second. */
import { PING_BYTES_PER_S } from '../links.ts'
import type { MeasureKey } from './measures.ts'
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

  /** Measures from now on. */
  constructor(scene: Scene) {
    this.#scene = scene
    this.curves = scene.plan.sites.map(({ name, upMbit }) => ({
      site: name,
      up: [],
      down: [],
      upKbit: upMbit * 1_000,
    }))
    const { links } = scene.cluster.network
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

  /** The site that has sent most, and what a typical site sends for its open connections alone. */
  explained(): { readonly busiest: string; readonly ownKbit: number } {
    const [first] = this.curves.toSorted((a, b) => mean(b.up) - mean(a.up))
    const counts = this.curves
      .map(({ site }) => this.#scene.cluster.network.links.connections(site))
      .toSorted((a, b) => a - b)
    const typical = counts[Math.floor(counts.length / 2)] ?? 0
    return { busiest: first?.site ?? '', ownKbit: (typical * PING_BYTES_PER_S * 8) / 1_000 }
  }

  /** Notes the curves, and the figures of which the question has a measure. */
  note(notes: Notes, keys: readonly MeasureKey[]): void {
    const all = this.curves.map((curve) => ({
      ...curve,
      mean: mean(curve.up),
      both: mean(curve.up) + mean(curve.down),
      peak: Math.max(0, ...curve.up),
    }))
    const means = all.map((curve) => curve.mean).toSorted((a, b) => a - b)
    const sums = all.map(({ both }) => both).toSorted((a, b) => a - b)
    const middle = Math.floor(all.length / 2)
    const figures: Partial<Record<MeasureKey, number>> = {
      upTypicalKbit: means[middle] ?? 0,
      upBusiestKbit: means.at(-1) ?? 0,
      downBusiestKbit: Math.max(0, ...this.curves.map((curve) => mean(curve.down))),
      monthMB: ((sums[middle] ?? 0) / 8 / 1_000) * MONTH_S,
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
