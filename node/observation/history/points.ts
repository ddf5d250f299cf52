/**
 * Reads a stretch of the load history in time steps of any length. The history is stored at several resolutions
 * (tiers), and values come from the coarsest tier that is fine enough. That tier lags by up to a step, so the newest
 * part comes from the finer tiers.
 */
import type { Block } from './block.ts'
import { openBlock, type Rings, startsWithin } from './rings.ts'
import { MEASURES, type Measure, reachMs, type Subject, type Tier, TIERS } from '../../rpc/history-tiers.ts'

export type Query = {
  readonly endMs: number
  readonly stepMs: number
  readonly points: number
  readonly measures: readonly Measure[]
  /** The host or VM to read. If absent, all subjects are read. */
  readonly subject?: Subject | undefined
}
/** The mean values of each measure, the oldest first; NaN where nothing is known. */
export type Series = Partial<Record<Measure, Float64Array>>
export type Points = ReadonlyMap<Subject, Series>

/** Returns the finest time resolution of the load history that reaches back by `spanMs`. */
export const finestStepMs = (spanMs: number): number =>
  (TIERS.find((tier) => reachMs(tier) >= spanMs) ?? TIERS[TIERS.length - 1] ?? TIERS[0]).stepMs

type Part = { readonly tier: Tier; readonly startMs: number }

/**
 * Returns the blocks of the load history that a query needs, the coarsest resolution (tier) first. Blocks that are
 * still being filled are in memory, and the rest on disk.
 */
export function partsOf(rings: Rings, { endMs, points, stepMs }: Query): Part[] {
  const chosen = TIERS.findLastIndex((tier) => tier.stepMs <= stepMs)
  return TIERS.slice(0, Math.max(0, chosen) + 1)
    .toReversed()
    .flatMap((tier, index, tiers) => {
      const coarser = tiers[index - 1]
      const fromMs = coarser === undefined ? endMs - points * stepMs : endMs - 2 * coarser.stepMs
      const open = openBlock(rings, tier)?.startMs
      const starts = startsWithin(rings, tier, fromMs, endMs)
      const isNew = open !== undefined && open < endMs && !starts.includes(open)
      return [...starts, ...(isNew ? [open] : [])].map((startMs) => ({ tier, startMs }))
    })
}

/**
 * Computes the data points of a query from stored blocks of the load history. Call `take` with the blocks in the order
 * of `partsOf`.
 */
export class PointsReader {
  readonly #query: Query
  readonly #sums = new Map<Subject, Series>()
  readonly #weights = new Map<Subject, Series>()
  /** The time up to which the history's coarser resolutions (tiers) have supplied values. */
  #coveredMs = Number.NEGATIVE_INFINITY
  #untilMs = Number.NEGATIVE_INFINITY
  #tier: Tier | undefined

  constructor(query: Query) {
    this.#query = query
  }

  take(tier: Tier, { series, startMs }: Block): void {
    if (tier !== this.#tier) this.#coveredMs = this.#untilMs
    this.#tier = tier
    const { endMs, measures, points, stepMs, subject } = this.#query
    const firstMs = endMs - points * stepMs
    const steps = tier.blockMs / tier.stepMs
    for (const [each, line] of series) {
      if (subject !== undefined && subject !== each) continue
      for (const measure of measures) {
        const offset = MEASURES.indexOf(measure) * steps
        for (let step = 0; step < steps; step++) {
          const atMs = startMs + step * tier.stepMs
          const value = line[offset + step] ?? Number.NaN
          if (Number.isNaN(value) || atMs < this.#coveredMs || atMs < firstMs || atMs >= endMs) continue
          this.#untilMs = Math.max(this.#untilMs, atMs + tier.stepMs)
          this.#add(each, measure, Math.floor((atMs - firstMs) / stepMs), value, tier.stepMs)
        }
      }
    }
  }

  result(): Points {
    for (const [subject, series] of this.#sums)
      for (const [measure, sums] of Object.entries(series)) {
        const weights = this.#weights.get(subject)?.[measure as Measure]
        for (let at = 0; at < sums.length; at++) sums[at] = (sums[at] ?? 0) / (weights?.[at] ?? 0)
      }
    return this.#sums
  }

  #add(subject: Subject, measure: Measure, at: number, value: number, weight: number): void {
    for (const [all, by] of [
      [this.#sums, value * weight],
      [this.#weights, weight],
    ] as const) {
      const series = all.get(subject) ?? {}
      const line = (series[measure] ??= new Float64Array(this.#query.points))
      line[at] = (line[at] ?? 0) + by
      all.set(subject, series)
    }
  }
}
