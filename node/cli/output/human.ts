/** Formats sizes, durations and keys for people. */

const UNITS = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB'] as const

/** Formats a size: `512 B`, `1.5 GiB`, `24 GiB`. */
export function humanBytes(bytes: number): string {
  let value = bytes
  let unit = 0
  for (; value >= 1024 && unit < UNITS.length - 1; unit++) value /= 1024
  const text = unit === 0 || value >= 100 ? String(Math.round(value)) : value.toFixed(1).replace(/\.0$/, '')
  return `${text} ${UNITS[unit]}`
}

/** Formats a duration with one unit, rounded down: `340ms`, `12s`, `3m`, `5h`, `2d`. */
export function humanDuration(ms: number): string {
  if (ms < 1_000) return `${Math.max(0, Math.round(ms))}ms`
  for (const [size, unit] of [
    [86_400_000, 'd'],
    [3_600_000, 'h'],
    [60_000, 'm'],
  ] as const) {
    if (ms >= size * 1.5) return `${Math.floor(ms / size)}${unit}`
  }
  return `${Math.floor(ms / 1_000)}s`
}

/** Formats a short duration: `819 ms`, `12.3 s`. */
export const humanSeconds = (ms: number): string =>
  ms < 1_000 ? `${Math.round(ms)} ms` : `${(ms / 1_000).toFixed(ms < 100_000 ? 1 : 0)} s`

/** Formats a range: `8 s to 21 s`. Without a range, which an older peer does not send, it formats the likely value. */
export const humanRange = (
  range: { readonly low: number; readonly high: number } | null | undefined,
  likely: number,
  human: (value: number) => string,
  about = '',
): string =>
  range && range.low < range.high ? `${human(range.low)} to ${human(range.high)}` : about + human(likely)

export const humanAge = (ms: number): string => (ms < 1_000 ? 'now' : `${humanDuration(ms)} ago`)

/** Formats a time relative to the present: `3m ago`, `in 2h`. */
export function humanTime(iso: string, nowMs: number): string {
  const at = Date.parse(iso)
  if (Number.isNaN(at)) return iso
  return at > nowMs ? `in ${humanDuration(at - nowMs)}` : humanAge(nowMs - at)
}

export const humanShare = (share: number): string => `${Math.round(share * 100)}%`

/** Turns a key into words: `restoreJob` becomes `restore job`. */
export const humanKey = (key: string): string => key.replaceAll(/[A-Z]/g, ' $&').toLowerCase()
