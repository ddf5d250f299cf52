/** Formats ages, ranges, shares and keys for the command line. */
import { span } from '../../../protocols/wording/amounts.ts'

/** Formats a duration for a table: `340ms`, `12s`, `3m`, `5h`, `2d`. */
export const humanDuration = (ms: number): string => span(ms, 'compact')

/** Formats a range: `8 s to 21 s`. Without a range, it formats the likely value. */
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
