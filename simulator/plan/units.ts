/** Reads quantities as people write them: `20 Mbit/s`, `24 ms`, `0.2 %`, `2 GiB`, also with a decimal comma. */
import { parseDecimal } from '../../node/base/decimal.ts'
import { durationMs } from '../../node/base/duration.ts'

/** A parsed value, or an error text that says what is expected. */
export type Quantity = { readonly value: number } | { readonly why: string }

const value = (number: number): Quantity => ({ value: number })

const NUMBER = String.raw`\d(?:[\d.,' ]*\d)?`
const AMBIGUOUS = 'may be a decimal or a thousand: write it without the comma'
const isAmbiguous = (text: string): boolean => /^\d{1,3},\d{3}(?!\d)/.test(text) && !text.startsWith('0,')

const RATE = new RegExp(`^(${NUMBER}) ?([kmgt]?)i?(bits?|bytes?|b)?(?:/s(?:ec)?|ps)?$`, 'i')
const MBIT: Readonly<Record<string, number>> = { k: 1e-3, m: 1, g: 1e3, t: 1e6 }
/**
 * The lowest rate, which is the same as for `transfer.limits`. At a lower rate, even requests take longer than their
 * timeouts.
 */
const MBIT_MIN = 0.064
const MBIT_MAX = 100_000

/** Parses a rate into Mbit/s, which is also the unit of a bare number. */
export function parseMbit(text: string): Quantity {
  const typed = text.trim()
  if (isAmbiguous(typed)) return { why: AMBIGUOUS }
  const [, number = '', prefix = '', unit = ''] = RATE.exec(typed) ?? []
  if (typed.endsWith('BPS')) return { why: 'may be bits or bytes: write Mbit/s or MB/s' }
  const isBytes = unit === 'B' || /^bytes?$/i.test(unit)
  const factor = prefix === '' ? (unit === '' ? 1 : 1e-6) : (MBIT[prefix.toLowerCase()] ?? 1)
  const mbit = (parseDecimal(number) ?? Number.NaN) * factor * (isBytes ? 8 : 1)
  if (mbit >= MBIT_MIN && mbit <= MBIT_MAX) return value(mbit)
  return { why: 'must be a rate from 64 kbit/s to 100 Gbit/s: 20 Mbit/s, 1 Gbit/s' }
}

/** Parses download and upload rates as providers write them, such as `50/10 Mbit/s`. */
export function parseRates(text: string): { readonly down: Quantity; readonly up: Quantity } {
  const [, down = text, up = text] = /^(.*?\d.*?)\/\s*(\d.*)$/.exec(text) ?? []
  const unit = /^[\d.,\s]+$/.test(down) ? up.replace(/^[\d.,\s]+/, '') : ''
  return { down: parseMbit(`${down.trim()} ${unit}`), up: parseMbit(up) }
}

/** The longest round trip, which allows for two satellite hops and queueing. */
const ROUND_TRIP_MS_MAX = 10_000

/**
 * Parses a round trip into ms, which is also the unit of a bare number. A bound such as Windows's `<1ms` counts as half
 * its value.
 */
export function parseRoundTrip(text: string): Quantity {
  const typed = text.trim()
  if (isAmbiguous(typed)) return { why: AMBIGUOUS }
  const isLess = typed.startsWith('<')
  const ms = durationMs(typed.replace(/^[<~≈]\s*/, ''), 1)
  if (ms >= 0 && ms <= ROUND_TRIP_MS_MAX) return value(isLess ? ms / 2 : ms)
  return { why: 'must be a round trip of up to 10 s: 24 ms' }
}

const DURATION_MS_MAX = 30 * 86_400_000

/** Parses a duration into ms. A bare number is in seconds, as for all durations of commands. */
export function parseDuration(text: string): Quantity {
  const ms = durationMs(text, 1_000)
  if (ms >= 0 && ms <= DURATION_MS_MAX) return value(Math.round(ms))
  return { why: 'must be a time of up to 30 days: 90 s, 10 min, 2 h' }
}

/**
 * Parses a percentage into a fraction from 0 to 1. A bare number other than 0 is refused, because it could be either a
 * fraction or a percentage.
 */
export function parseShare(text: string): Quantity {
  const [, number = '', percent = ''] = /^([\d.,]+)\s*(%|percent)?$/i.exec(text.trim()) ?? []
  const share = (parseDecimal(number) ?? Number.NaN) / 100
  if (share === 0 || (percent !== '' && share >= 0 && share <= 1)) return value(share)
  return { why: 'must be a share in percent: 0.2 %' }
}

const SIZE = new RegExp(`^(${NUMBER}) ?(?:([kmgt])(?:i?b)?)?$`, 'i')
const SIZE_MIB: Readonly<Record<string, number>> = { k: 1 / 1024, m: 1, g: 1024, t: 1024 ** 2 }

/** Parses a size into MiB, which is also the unit of a bare number. GB means GiB, as in the specs of VMs. */
export function parseMiB(text: string): Quantity {
  const typed = text.trim()
  if (isAmbiguous(typed)) return { why: AMBIGUOUS }
  const [, number = '', unit = 'm'] = SIZE.exec(typed) ?? []
  const sizeMiB = (parseDecimal(number) ?? Number.NaN) * (SIZE_MIB[unit.toLowerCase()] ?? 1)
  if (sizeMiB > 0 && sizeMiB <= 64 * 1024 ** 2) return value(sizeMiB)
  return { why: 'must be a size: 512 MiB, 2 GiB, 1 TiB' }
}
