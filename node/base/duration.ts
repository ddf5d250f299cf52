/** Reads durations as people write them: `90s`, `1.5h`, `1m30s`, `1 h 30 min`, `0,5 days`. */
import { parseDecimal } from './decimal.ts'

const DAY_MS = 86_400_000

/** The length of each unit. A month and a year are rounded up, so that retention rules delete nothing early. */
export const UNIT_MS = {
  s: 1_000,
  m: 60_000,
  h: 3_600_000,
  d: DAY_MS,
  w: 7 * DAY_MS,
  mo: 31 * DAY_MS,
  y: 366 * DAY_MS,
} as const

const SPELLINGS: readonly (readonly [RegExp, number])[] = [
  [/^([uµμ]s|microseconds?)$/i, 1e-3],
  [/^(ms|msec|milliseconds?)$/i, 1],
  [/^(s|secs?|seconds?)$/i, UNIT_MS.s],
  [/^(m|mins?|minutes?)$/i, UNIT_MS.m],
  [/^(h|hrs?|hours?)$/i, UNIT_MS.h],
  [/^(d|days?)$/i, UNIT_MS.d],
  [/^(w|weeks?)$/i, UNIT_MS.w],
  [/^(mo|months?)$/i, UNIT_MS.mo],
  [/^(y|years?)$/i, UNIT_MS.y],
]

/**
 * Parses a duration into milliseconds. Returns NaN if the text is not a duration.
 * @param bareMs The unit of a bare number. Without it, a bare number is invalid.
 */
export function durationMs(text: string, bareMs = Number.NaN): number {
  const typed = text.trim()
  const parts = [...typed.matchAll(/(\d[\d.,]*)\s*([a-zµμ]+)\s*/giy)]
  if (parts.length === 0) return (parseDecimal(typed) ?? Number.NaN) * bareMs
  if (parts.map(([part]) => part).join('') !== typed) return Number.NaN
  return parts.reduce((sum, [, count = '', unit = '']) => {
    const unitMs = SPELLINGS.find(([names]) => names.test(unit))?.[1] ?? Number.NaN
    return sum + (parseDecimal(count) ?? Number.NaN) * unitMs
  }, 0)
}

/** Parses the duration in a command's flag into whole milliseconds. A bare number means seconds. */
export function parseDuration(text: string): number | undefined {
  const ms = Math.round(durationMs(text, UNIT_MS.s))
  return Number.isFinite(ms) ? ms : undefined
}
