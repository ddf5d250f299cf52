/** What a site's hourly table of price or carbon says about when to start something, and where. */
import type { WallTime } from '../../../protocols/rate/schedule.ts'
import { priceAt, type Prices } from '../policy/site-policy.ts'

const HOUR_MS = 3_600_000

export type Hour = { readonly atMs: number; readonly minute: number; readonly price: number }

export const meanOf = (prices: readonly number[]): number =>
  prices.reduce((sum, each) => sum + each, 0) / prices.length

/** From the present hour of the site's time zone on. */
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

/** The cheapest `length` hours in a row that begin within a day; the earliest of equals. After the last of `hours` comes the first. */
export function cheapestWindow(
  hours: readonly Hour[],
  length: number,
): { atMs: number; from: number; until: number; price: number } {
  const twice = [...hours, ...hours]
  const windows = hours.slice(0, 24).map(({ atMs, minute: from }, at) => ({
    atMs,
    from,
    until: twice[at + length]?.minute ?? from,
    // Rounded, so that the order of a sum does not decide between equals.
    price: Number(meanOf(twice.slice(at, at + length).map(({ price }) => price)).toPrecision(10)),
  }))
  return windows.reduce((best, each) => (each.price < best.price ? each : best))
}

/** The mean of a table: a VM stays for days. */
export type MeanPrice = { readonly unit: string; readonly mean: number }

/**
 * One point for each percent by which a site is cheaper than the mean of all, and minus one for each by which it is dearer. Only tables
 * of the same unit are compared, and a site without one counts as average.
 */
export function pricePoints(own: MeanPrice | undefined, all: readonly (MeanPrice | undefined)[]): number {
  if (own === undefined) return 0
  const unitOf = ({ unit }: MeanPrice): string => unit.toLowerCase().replaceAll(' ', '')
  const means = all.flatMap((each) => (each !== undefined && unitOf(each) === unitOf(own) ? [each.mean] : []))
  return Math.round((100 * (meanOf(means) - own.mean)) / meanOf(means.map(Math.abs))) || 0
}
