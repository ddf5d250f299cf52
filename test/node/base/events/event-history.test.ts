/** What is read from the journal for lists of events, and what is remembered. */
import test from 'ava'
import { EventHistory } from '../../../../node/base/events/event-history.ts'
import type { PeerEvent } from '../../../../node/base/events/recent-events.ts'
import { Runner } from '../../../../node/base/routine.ts'
import { ok } from '../../../../protocols/outcome.ts'
import { World } from '../../../../simulator/world.ts'
import type { JournalEntry } from '../../../../storage/journal.ts'

const entry = (n: number): JournalEntry => ({ atMs: 1_000 + n, kind: 'x', subject: '', text: `${n}`, n })

test('a list that goes further back reads the journal once', (t) => {
  const entries = Array.from({ length: 600 }, (_, n) => entry(n))
  const reads: number[] = []
  const watchers: ((entry: JournalEntry) => void)[] = []
  const clock = new World(1).clock(0)
  const history = new EventHistory({
    clock,
    transport: { self: 'self', connected: () => [], watch: () => {} },
    events: { watch: (handler) => void watchers.push(handler) },
    journal: {
      tail(limit, done, { wanted = () => true } = {}) {
        reads.push(limit)
        done(ok(entries.filter(wanted).slice(-limit)))
      },
    },
  })
  const list = (limit: number, wanted: (event: PeerEvent) => boolean = () => true): string[] => {
    const found: string[] = []
    new Runner(clock).run(history.find({ key: String(wanted), limit, sinceMs: 0, wanted }), (outcome) => {
      if (outcome.ok) found.push(...outcome.value.map((event) => event.entry.text))
    })
    return found
  }
  const texts = (from: number, to: number): string[] =>
    Array.from({ length: to - from }, (_, at) => `${from + at}`)
  t.deepEqual(list(100), texts(500, 600))
  t.deepEqual(list(500), texts(100, 600))
  for (const watcher of watchers) watcher(entry(600))
  t.deepEqual(list(500), texts(101, 601))
  t.deepEqual(list(100), texts(501, 601))
  t.deepEqual(
    list(100, (event) => (event.entry.n ?? 0) < 50),
    texts(0, 50),
  )
  t.deepEqual(reads, [256, 500, 100])
})

test('a bug in a filter that the journal calls fails only its list, which is not remembered', (t) => {
  const entries = Array.from({ length: 600 }, (_, n) => entry(n))
  const world = new World(1)
  const clock = world.clock(0)
  const history = new EventHistory({
    clock,
    transport: { self: 'self', connected: () => [], watch: () => {} },
    events: { watch: () => {} },
    journal: {
      tail(limit, done, { wanted = () => true } = {}) {
        clock.after(1, () => done(ok(entries.filter(wanted).slice(-limit))))
      },
    },
  })
  const bugs: unknown[] = []
  const ends: unknown[] = []
  const runner = new Runner(clock, (bug) => void bugs.push(bug))
  const failsOnOld = (event: PeerEvent): boolean => {
    if (event.entry.atMs < 1_010) throw new TypeError('planted')
    return true
  }
  for (const wanted of [failsOnOld, () => true]) {
    runner.run(history.find({ key: '', limit: 600, sinceMs: 0, wanted }), (found) =>
      ends.push(found.ok ? found.value.length : found.failure.code),
    )
    world.run(clock.nowMs() + 10)
  }
  t.deepEqual(ends, ['INTERNAL', 600])
  t.is(bugs.length, 1)
})
