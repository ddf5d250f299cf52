/** Draws icons, bars and sparklines. They are decorative, because the text beside them says the same. */
import { html, type Markup } from './markup.ts'

const SIGNS = {
  act: 'M8 1.5 14.5 8 8 14.5 1.5 8ZM8 5v3.5M8 11v.1',
  watch: 'M8 2 14.5 13.5H1.5ZM8 6.5v3M8 11.5v.1',
  well: 'M2.5 8.5 6.5 12.5 13.5 4',
  open: 'M6 3.5 10.5 8 6 12.5',
} as const

export const sign = (kind: keyof typeof SIGNS, tone = ''): Markup =>
  html`<svg class="sign ${tone}" viewBox="0 0 16 16" aria-hidden="true"><path d="${SIGNS[kind]}" /></svg>`

/** Draws a bar for a `share` from 0 to 1. The bar changes its colour at the thresholds `warn` and `bad`. */
export function bar(share: number, warn = 2, bad = 2): Markup {
  const width = Math.round(Math.min(1, Math.max(0, share)) * 100)
  return html`<svg
    class="bar ${share >= bad ? 'bad' : share >= warn ? 'warn' : ''}"
    viewBox="0 0 100 8"
    preserveAspectRatio="none"
    aria-hidden="true"
  >
    <rect width="100" height="8" />
    <rect width="${width}" height="8" />
  </svg>`
}

/** Draws a sparkline of percentages, newest last. A missing sample is null. */
export function plot(values: readonly (number | null)[]): Markup | '' {
  const y = (value: number): string => (19 - 0.18 * value).toFixed(0)
  const known = values.flatMap((value, at) => (value === null ? [] : [{ at, y: y(value) }]))
  const first = known[0]
  const last = known.at(-1)
  if (first === undefined || last === undefined || known.length < 2) return ''
  const points = known.map((each) => `${each.at} ${each.y}`).join('L')
  // The sides of the sparkline's filled area lie outside of the picture, where their stroke is not seen.
  return html`<svg
    class="plot"
    viewBox="0 0 ${values.length - 1} 20"
    preserveAspectRatio="none"
    aria-hidden="true"
  >
    <path d="M${first.at - 2} 22V${first.y}L${points}H${last.at + 2}V22" />
  </svg>`
}
