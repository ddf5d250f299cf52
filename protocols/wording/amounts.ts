/**
 * Formats sizes and durations for people: in errors, at the command line, and in browsers. The generator of
 * docs/reference/errors.md passes the name of a field instead of a number, and gets that name back.
 */

const BYTE_UNITS = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB'].map((name, power) => ({
  name,
  bytes: 1_024 ** power,
}))

/** Formats a size: `512 B`, `1.5 GiB`, `240 GiB`. */
export function humanBytes(bytes: number): string {
  if (!Number.isFinite(bytes)) return String(bytes)
  const unit = byteUnitOf(bytes)
  return `${figureOf(Math.round(bytes) / unit.bytes)} ${unit.name}`
}

/** Returns the largest unit of which a size has at least one. */
export const byteUnitOf = (bytes: number): { readonly name: string; readonly bytes: number } =>
  BYTE_UNITS.findLast((unit) => bytes >= unit.bytes) ?? { name: 'B', bytes: 1 }

/** Rounds a number for display. Only a number below 100 keeps a decimal. */
export const figureOf = (count: number): number =>
  count < 100 ? Number(count.toFixed(1)) : Math.round(count)

type TimeUnit = {
  readonly ms: number
  /** The shortest duration that is given in this unit. Minutes begin at two, so that 90 s are not shown as 1 or 2 min. */
  readonly fromMs: number
  readonly word: string
  readonly suffix: string
}

const MILLISECOND: TimeUnit = { ms: 1, fromMs: 0, word: 'ms', suffix: 'ms' }
const TIME_UNITS: readonly TimeUnit[] = [
  { ms: 86_400_000, fromMs: 2 * 86_400_000, word: 'days', suffix: 'd' },
  { ms: 3_600_000, fromMs: 2 * 3_600_000, word: 'h', suffix: 'h' },
  { ms: 60_000, fromMs: 2 * 60_000, word: 'min', suffix: 'm' },
  { ms: 1_000, fromMs: 1_000, word: 's', suffix: 's' },
]

const SPAN_STYLES = {
  /** For what was measured or configured: `819 ms`, `12.3 s`, `2.5 min`. */
  exact: (count: number, { word }: TimeUnit) => `${figureOf(count)} ${word}`,
  /** For ages and estimates in a sentence: `12 s`, `3 min`, `2 days`. */
  rough: (count: number, { word }: TimeUnit) => `${Math.round(count)} ${word}`,
  /** For the cells of tables, rounded down and spelled as flags take it: `12s`, `3m`, `2d`. */
  compact: (count: number, { suffix }: TimeUnit) => `${Math.floor(count)}${suffix}`,
}

/** Formats a duration with one unit. A negative duration, which clocks that differ can give, counts as zero. */
export function span(ms: number, style: keyof typeof SPAN_STYLES = 'exact'): string {
  if (!Number.isFinite(ms)) return String(ms)
  const unit = TIME_UNITS.find(({ fromMs }) => ms >= fromMs) ?? MILLISECOND
  return SPAN_STYLES[style](Math.max(0, Math.round(ms)) / unit.ms, unit)
}
