import test from 'ava'
import { keptSpan, UsageLedger, type UsageRow, usedIn } from '../../../../node/observation/history/usage.ts'
import { USAGE_VMS_MAX } from '../../../../protocols/limits.ts'
import { must, ok } from '../../../../protocols/outcome.ts'
import type { HistoryStore } from '../../../../storage/history-store.ts'

const HOUR = 3_600_000
const DAY = 86_400_000
const TILL = { id: 'a', name: 'till', project: 'retail', diskMiB: 10_240 }
const GUEST = { cpus: 2, memoryMiB: 512 }

function scene() {
  const records = new Map<string, Uint8Array | undefined>()
  const store: HistoryStore = {
    keys: [],
    read: (keys, done) => done(ok(keys.map((key) => records.get(key)))),
    write: (changes) => changes.forEach(({ key, value }) => records.set(key, value)),
  }
  /** Each by a peer that starts and stops. */
  const add = (atMs: number, rows: UsageRow[]): void => {
    const ledger = new UsageLedger(store)
    ledger.add(atMs, rows)
    ledger.flush()
  }
  const read = (sinceMs: number, untilMs: number): UsageRow[] => {
    const rows: UsageRow[] = []
    new UsageLedger(store).read({ sinceMs, untilMs }, (outcome) => rows.push(...must(outcome)))
    return rows
  }
  return { add, read, records }
}

test('sums go on after a restart, count the disks of a stopped VM, and stay with the project of their time', (t) => {
  const { add, read, records } = scene()
  add(0, [])
  t.is(records.size, 0)
  for (let atMs = 0; atMs < 3 * DAY; atMs += HOUR / 2)
    add(atMs, [
      atMs % HOUR === 0 ? usedIn(HOUR / 2, TILL, GUEST, [0.25, Number.NaN]) : usedIn(HOUR / 2, TILL),
    ])
  t.deepEqual(read(DAY - HOUR, 2 * DAY + HOUR)[0]?.amounts, [13, 26, 6.5, 6.5, 260, 0, 0])
  add(32 * DAY, [usedIn(HOUR, { ...TILL, project: 'lab' }, GUEST)])
  t.deepEqual(read(0, HOUR), [], 'a later hour has its slot')
  t.deepEqual(
    read(0, 33 * DAY).map(({ amounts, project }) => `${project} ${amounts[0]}`),
    ['retail 36', 'lab 1'],
  )
  t.deepEqual(keptSpan({ sinceMs: HOUR, untilMs: 9 * DAY + HOUR + 1 }, 33 * DAY), {
    sinceMs: 0,
    untilMs: 9 * DAY + HOUR,
  })
})

test('VMs beyond the bound still count for their project', (t) => {
  const { add, read } = scene()
  add(
    0,
    Array.from({ length: USAGE_VMS_MAX + 3 }, (_, n) => usedIn(HOUR, { ...TILL, id: `${n}` }, GUEST)),
  )
  t.like(read(0, DAY).at(-1), { name: '(others)', project: 'retail', amounts: [3] })
})

test('a boot in 1970 overwrites the usage of no real day', (t) => {
  const { add, read } = scene()
  const sameSlotMs = 29 * 732 * DAY
  for (const atMs of [sameSlotMs, 0]) add(atMs, [usedIn(HOUR, TILL, GUEST)])
  t.is(read(sameSlotMs, sameSlotMs + DAY)[0]?.amounts[0], 1)
})
