/** The choice between sites, and tables of prices. */
import test from 'ava'
import { hourlyPrices } from '../../../node/cli/input/price-table.ts'
import { type Offer, ranked } from '../../../node/placement/sites/offers.ts'
import { cheapestWindow, comingHours } from '../../../node/placement/sites/prices.ts'

const size = (memoryMiB: number) => ({ cpus: 4, memoryMiB, diskBytes: 0 })
const price = (mean: number, unit = 'EUR/kWh') => ({ price: { mean, unit } })

const OFFERS: readonly [string, Partial<Offer>, Partial<Offer>, string][] = [
  ['the first of equals', {}, {}, 'a'],
  ['the emptier host', { held: size(500) }, {}, 'b'],
  ['the faster link, although its host is fuller', { seconds: 600 }, { seconds: 60, held: size(500) }, 'b'],
  ['the cheaper site', price(0.3), { ...price(0.1), held: size(500) }, 'b'],
  ['the price that is further below zero', price(-1), price(-2), 'b'],
  ['no price of another unit', price(300, 'gCO2/kWh'), price(0.1), 'a'],
]

for (const [title, a, b, site] of OFFERS)
  test(`${title} wins`, (t) => {
    const usual = { host: '', capacity: size(1_000), held: size(0), points: 0, seconds: 0 }
    t.like(
      ranked([
        { ...usual, site: 'a', ...a },
        { ...usual, site: 'b', ...b },
      ])[0],
      { site },
    )
  })

const DAY = Array.from({ length: 24 }, (_, hour) => (hour === 23 || hour < 2 ? -0.05 : 0.25))

test('the cheapest hours may cross midnight, in a zone that is half an hour off', (t) => {
  const zone = (ms: number) => ({ day: 1, minute: (Math.floor(ms / 60_000) + 330) % 1_440 })
  const best = cheapestWindow(comingHours({ unit: '', hourly: DAY }, zone, 0, 48), 3)
  t.deepEqual(best, { atMs: 17.5 * 3_600_000, from: 23 * 60, until: 120, price: -0.05 })
})

test("dates, weekdays and offsets put each price at the site's hour", (t) => {
  const cheapAt = (length: number, time: (day: number, hour: string) => string, head = ''): number => {
    const rows = Array.from(
      { length },
      (_, at) => `${time(Math.floor(at / 24), String(at % 24).padStart(2, '0'))};${at === 4 ? 5 : 30}`,
    )
    return hourlyPrices([head, ...rows].join('\n'), 'f', 'Europe/London').indexOf(5)
  }
  t.is(
    cheapAt(24, (_, hour) => `2026-07-01T${hour}:00:00+02:00`),
    3,
  )
  t.is(
    cheapAt(24, (_, hour) => `01.07.2026 ${hour}:00`, 'time (UTC);price'),
    5,
  )
  t.is(
    cheapAt(24, (_, hour) => `2026-07-01 ${hour}:00-${String(Number(hour) + 1).padStart(2, '0')}:00`),
    4,
  )
  // Each begins on a Wednesday.
  t.is(
    cheapAt(168, (day, hour) => `${15 + day}.07.2026 ${hour}:00`),
    52,
  )
  t.is(
    cheapAt(168, (day, hour) => `7/${1 + day}/26 ${hour}:00`),
    52,
  )
  t.is(
    cheapAt(168, (day, hour) => `2026-07-${15 + day}T${hour}:00Z`),
    53,
  )
  t.is(
    cheapAt(168, (day, hour) => `${'Mi Do Fr Sa So Mo Di'.split(' ')[day]};${hour}:00`),
    52,
  )
  t.is(
    cheapAt(168, (_, hour) => `${hour}:00`),
    4,
  )
  t.throws(() => cheapAt(168, (day, hour) => `${15 + day} Jul;${hour}:00`), { message: /no week/ })
  t.throws(() => cheapAt(168, (day, hour) => `2026-03-${25 + day}T${hour}:00Z`), {
    message: /clocks may change/,
  })
})

test('a table of prices is read as spreadsheets save it, or refused', (t) => {
  const read = (head: string, row: (price: number, hour: number) => string): number[] =>
    hourlyPrices([head, ...DAY.map(row)].join('\r\n'), 'f')
  const comma = (each: number): string => String(each).replace('.', ',')
  t.deepEqual(
    read('hour,price', (each, hour) => `${hour + 1},${each}`),
    DAY,
  )
  t.deepEqual(
    read('Tarif\nvon;bis;Preis', (each, hour) => `${hour}:00;${hour + 1}:00;${comma(each)} €`),
    DAY,
  )
  t.deepEqual(
    read('', (each, hour) => `${hour % 12 || 12}:00 ${hour < 12 ? 'AM' : 'PM'}\t${each}`),
    DAY,
  )
  t.deepEqual(
    read('Tag;Stunde;Preis', (each, hour) => `01.07.2026;${hour}:00;${comma(each)}`),
    DAY,
  )
  t.deepEqual(read('price', String), DAY)
  t.throws(() => read('0,1', (each, hour) => `${hour},${each}`), { message: /25 rows/ })
  t.throws(() => read('', (each, hour) => `${hour},${each},300`), { message: /one column/ })
  t.throws(() => read('', (each, hour) => `${hour},${hour === 3 ? '' : each}`), { message: /f:5: / })
})
