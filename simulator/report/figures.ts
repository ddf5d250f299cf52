/**
 * Formats numbers for operators: one unit for all values that are compared, only significant digits, and round numbers
 * on axes.
 */

/** A unit in which values are shown. `size` is its size in the measured unit, such as 60 for minutes. */
export type Scale = { readonly unit: string; readonly size: number }

type Step = Scale & { readonly from: number }

/**
 * The larger units for each measured unit. A larger unit applies once the smaller unit would need five digits, or an
 * unwieldy number of seconds or minutes.
 */
const LARGER: Readonly<Record<string, readonly Step[]>> = {
  s: [
    { unit: 'min', size: 60, from: 1_200 },
    { unit: 'h', size: 3_600, from: 4 * 3_600 },
  ],
  'kbit/s': [
    { unit: 'Mbit/s', size: 1_000, from: 10_000 },
    { unit: 'Gbit/s', size: 1_000_000, from: 10_000_000 },
  ],
  MB: [
    { unit: 'GB', size: 1_000, from: 10_000 },
    { unit: 'TB', size: 1_000_000, from: 10_000_000 },
  ],
}

/** The unit in which all these values are shown, so that they can be compared at a glance. */
export function scaleOf(unit: string, values: Iterable<number | null>): Scale {
  const most = largest(values)
  return (
    (Object.hasOwn(LARGER, unit) ? LARGER[unit] : undefined)?.findLast(({ from }) => most >= from) ?? {
      unit,
      size: 1,
    }
  )
}

export function largest(values: Iterable<number | null>): number {
  let most = 0
  for (const value of values) if (value !== null && value > most) most = value
  return most
}

/** Formats a number without its unit, for example as 0.42, 4.2, 42 or 1,200. */
export function figure(value: number, { size }: Scale = { unit: '', size: 1 }): string {
  const scaled = value / size
  const digits = Math.abs(scaled) >= 99.95 ? 0 : Math.abs(scaled) >= 0.995 ? 1 : 2
  const places = Number.isInteger(scaled) ? 0 : digits
  return scaled.toLocaleString('en', { minimumFractionDigits: places, maximumFractionDigits: places })
}

/** Formats a number with its unit, joined by a non-breaking space. */
export const withUnit = (value: number, scale: Scale): string =>
  `${figure(value, scale)}${scale.unit === '' ? '' : `\u00a0${scale.unit}`}`

const STEPS = [1, 2, 5, 10]
/** The tick intervals of a time axis in seconds, which divide minutes and hours evenly. */
const STEPS_OF_TIME = [
  0.1, 0.2, 0.5, 1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 900, 1_800, 3_600, 7_200, 21_600, 43_200, 86_400,
]

/** Returns round axis ticks in the measured unit, from 0 in at most `count` steps. The last tick is at least `most`. */
export function ticksOf(most: number, count: number, scale: Scale): number[] {
  if (most <= 0) return [0, scale.size]
  const least = most / count
  const power = 10 ** Math.floor(Math.log10(least / scale.size)) * scale.size
  const step =
    (TIMES.has(scale.unit) ? STEPS_OF_TIME.find((each) => each >= least) : undefined) ??
    (STEPS.find((each) => each * power >= least * 0.999_999) ?? 10) * power
  const steps = Math.max(1, Math.ceil(most / step - 1e-9))
  return Array.from({ length: steps + 1 }, (_, at) => Number((at * step).toPrecision(12)))
}

const TIMES = new Set(['s', 'min', 'h'])
