/** Columns of `capacity` and `site prices`. */
import { humanBytes } from '../../../protocols/wording/amounts.ts'
import type { CapacityView } from '../../rpc/operations/sites.ts'
import { many } from '../../base/phrases.ts'
import { count, fullName, MIB, time, view, type Views, WIDE } from './column.ts'
import type { Answer } from '../../rpc/operations.ts'

const sizeText = ({ resource, size = 0 }: CapacityView): string =>
  resource === 'cpu' ? many(size, 'CPU') : humanBytes(size * MIB)

function outlookText({
  bytesPerDay,
  days = 0,
  fullInDays,
  resource,
  totalBytes = 0,
  usedBytes = 0,
}: CapacityView): string {
  const now = `${humanBytes(usedBytes)} of ${humanBytes(totalBytes)} ${resource === 'disk' ? 'in use' : 'given to VMs'}`
  if (fullInDays === 0) return `${now}; full`
  if (bytesPerDay === undefined) return `${now}; too little history for a trend (${many(days, 'day')})`
  if (bytesPerDay <= 0) return `${now}; no growth in ${many(days, 'day')}`
  const growth = `at ${humanBytes(bytesPerDay)} a day`
  if (fullInDays === undefined) return `${now}; lasts over a year ${growth}`
  const doubt = fullInDays > days + 1 ? `, by only ${many(days, 'day')} of history` : ''
  return `${now}; full in ${many(fullInDays, 'day')} ${growth}${doubt}`
}

const FIGURES: Readonly<Record<string, (row: CapacityView) => string>> = {
  outlook: outlookText,
  idle: (v) => `${v.percent}% in the busiest hour of ${v.days} days`,
  'too-large': (v) => `${v.percent}% of ${sizeText(v)} in the busiest hour of ${v.days} days`,
  'too-small': (v) => `${sizeText(v)} full in ${v.percent}% of the last week's hours`,
  unusual: (v) => `${v.percent}% in the last day; ${v.usual?.join('% to ')}% in the week before`,
  'short-history': (v) => `${many(v.count ?? 0, 'VM')} not judged: less than a week of history at this site`,
  more: (v) => `${many(v.count ?? 0, 'less urgent finding')} left out`,
  'no-answer': () => 'its history and its VMs are not judged',
  older: () => 'it runs an older godwit, and is not judged',
}

type Prices = Answer<'site.prices'>
const price = (key: string, value: (v: Prices) => number) => ({
  key,
  value,
  text: (v: Prices) => `${Number(value(v).toPrecision(4))} ${v.unit}`,
})

export const SITES: Views = {
  'site-prices': view<Prices>('site', [
    'site',
    'window',
    time('starts', (v) => v.startsAt),
    price('price', (v) => v.price),
    price('if-started-now', (v) => v.priceNow),
    price('mean', (v) => v.mean),
  ]),
  'hourly-price': view<{ hour: number; price: number }>('hour', ['hour', 'price']),
  capacity: view<CapacityView>(fullName, [
    'site',
    'name',
    'finding',
    { key: 'resource', value: (v) => v.resource ?? null },
    { key: 'figures', value: (v) => FIGURES[v.finding]?.(v) ?? '' },
    count('full-in-days', (v) => v.fullInDays ?? null, WIDE),
    { key: 'next', value: (v) => v.next ?? null },
  ]),
}
