/** What is read from the journal for lists of events, and what is remembered. */
import test from 'ava'
import { EventHistory } from '../../../../node/base/events/event-history.ts'
import type { PeerEvent } from '../../../../node/base/events/recent-events.ts'
import { ok } from '../../../../protocols/outcome.ts'
import { World } from '../../../../simulator/world.ts'
import type { JournalEntry } from '../../../../storage/journal.ts'

const entry = (n: number): JournalEntry => ({ atMs: 1_000 + n, kind: 'x', subject: '', text: `${n}`, n })

test('a list that goes further back reads the journal once', (t) => {
  const entries = Array.from({ length: 600 }, (_, n) => entry(n))
  const reads: number[] = []
  const watchers: ((entry: JournalEntry) => void)[] = []
  const history = new EventHistory({
    clock: new World(1).clock(0),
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
    history.find({ key: String(wanted), limit, sinceMs: 0, wanted }, (outcome) => {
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
