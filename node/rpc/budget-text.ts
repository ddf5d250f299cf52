/** Describes a site's monthly traffic budget for lists, problems and alerts. */
import type { SiteView } from './views.ts'

type Budget = NonNullable<SiteView['budget']>

const STATES: Readonly<Record<Budget['state'], { readonly short: string; readonly site: string }>> = {
  enough: { short: '', site: 'is within' },
  short: { short: ', will not last', site: 'is on course to exceed' },
  low: { short: ', over 80 % used', site: 'has used over 80 % of' },
  spent: { short: ', used up', site: 'has used up' },
}

/** Returns a short text such as "2 GB a month, used up". */
export const budgetText = ({ bytes, overdrawsUntil, state }: Budget): string =>
  `${sizeOf(bytes)} a month${STATES[state].short}${overdrawsUntil ? `, may be exceeded until ${minuteOf(overdrawsUntil)}` : ''}`

/** Returns a sentence such as "mast has used up its monthly budget of 2 GB". */
export const budgetSentence = (site: string, { bytes, state }: Budget): string =>
  `${site} ${STATES[state].site} its monthly budget of ${sizeOf(bytes)}`

export const minuteOf = (iso: string): string => `${iso.slice(0, 16).replace('T', ' ')} UTC`

/** Formats bytes in decimal MB or GB, as Internet providers do. */
export const sizeOf = (bytes: number): string =>
  bytes < 1e9 ? `${Number((bytes / 1e6).toFixed(3))} MB` : `${Number((bytes / 1e9).toFixed(2))} GB`
