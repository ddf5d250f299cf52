/** Uses the sites' hourly tables of power prices or carbon intensity to choose when and where to start something. */
import type { WallTime } from '../../../protocols/rate/schedule.ts'
import { priceAt, type Prices } from '../policy/site-policy.ts'

const HOUR_MS = 3_600_000

export type Hour = { readonly atMs: number; readonly minute: number; readonly price: number }

export const meanOf = (prices: readonly number[]): number =>
  prices.reduce((sum, each) => sum + each, 0) / prices.length

/** Returns `count` hours with their prices, beginning with the present hour in the site's time zone. */
export function comingHours(
  prices: Prices,
  zone: (ms: number) => WallTime,
  nowMs: number,
  count: number,
): Hour[] {
  const firstMs = nowMs - (nowMs % 60_000) - (zone(nowMs).minute % 60) * 60_000
  return Array.from({ length: count }, (_, hour) => {
    const atMs = firstMs + hour * HOUR_MS
    const at = zone(atMs)
    return { atMs, minute: at.minute, price: priceAt(prices, at) }
  })
}

/**
 * Returns the cheapest `length` consecutive hours that begin within a day, and the earliest if several are equally
 * cheap. The list `hours` wraps around.
 */
export function cheapestWindow(
  hours: readonly Hour[],
  length: number,
): { atMs: number; from: number; until: number; price: number } {
  const twice = [...hours, ...hours]
  const windows = hours.slice(0, 24).map(({ atMs, minute: from }, at) => ({
    atMs,
    from,
    until: twice[at + length]?.minute ?? from,
    // The price is rounded, so that floating-point noise does not decide between equal windows.
    price: Number(meanOf(twice.slice(at, at + length).map(({ price }) => price)).toPrecision(10)),
  }))
  return windows.reduce((best, each) => (each.price < best.price ? each : best))
}

/** The mean of a site's price table. Sites are compared by the mean because a VM stays for days. */
export type MeanPrice = { readonly unit: string; readonly mean: number }

/**
 * Returns one point for each percent by which a site is cheaper than the mean of all sites, and minus one for each
 * percent by which it is more expensive. Only tables of the same unit are compared, and a site without a table counts
 * as average.
 */
export function pricePoints(own: MeanPrice | undefined, all: readonly (MeanPrice | undefined)[]): number {
  if (own === undefined) return 0
  const unitOf = ({ unit }: MeanPrice): string => unit.toLowerCase().replaceAll(' ', '')
  const means = all.flatMap((each) => (each !== undefined && unitOf(each) === unitOf(own) ? [each.mean] : []))
  return Math.round((100 * (meanOf(means) - own.mean)) / meanOf(means.map(Math.abs))) || 0
}
