import test from 'ava'
import { Ledger, type Sale } from './ledger.ts'

/** Row N is sent at 10 N, and acknowledged 5 ms later. */
function sell(ledger: Ledger, number: number, more: Partial<Sale> = {}, previous?: Sale): Sale {
  const times = { sentMs: 10 * number, acknowledgedMs: 10 * number + 5 }
  const sale = { row: String(number), port: 0, boot: 'first', release: 'till-1', ...times, ...more }
  ledger.send(sale.row)
  ledger.acknowledge(sale, previous)
  return sale
}

test('an audit finds lost and foreign rows, and allows unanswered and later ones', (t) => {
  const ledger = new Ledger()
  for (const number of [1, 2, 4]) sell(ledger, number)
  ledger.send('3')
  t.deepEqual(ledger.audit(new Set('12'), 40), [])
  t.deepEqual(ledger.audit(new Set('1234'), 40), [])
  t.deepEqual(ledger.audit(new Set('19'), 40), ['rows lost: 1 (2)', 'rows of another shop: 1 (9)'])
})

test('a restore takes back the rows between its point and the next boot, and no others', (t) => {
  const ledger = new Ledger()
  for (const number of [1, 2, 3]) sell(ledger, number)
  sell(ledger, 4, { boot: 'second' })
  ledger.goBack({ fromMs: 18, untilMs: 28 }, 'first')
  t.deepEqual(ledger.audit(new Set('124'), 50), [])
  t.deepEqual(ledger.audit(new Set('3'), 50), ['rows lost: 3 (1, 2, 4)', 'rows not taken back: 1 (3)'])
})

test('an old host may deliver a late answer, but not take a new row', (t) => {
  const ledger = new Ledger()
  const first = sell(ledger, 1)
  sell(ledger, 3, { port: 1 })
  const late = sell(ledger, 2, { acknowledgedMs: 38 }, first)
  t.deepEqual(ledger.twins, [])
  sell(ledger, 4, { port: 1 })
  sell(ledger, 5, {}, late)
  t.is(ledger.twins.length, 1)
})
