/** Which peers get a copy of the journal, when, and how fast. */
import test from 'ava'
import { JournalCopying } from '../../../../node/base/events/journal-copying.ts'
import {
  journalAnswer,
  journalAsk,
  type JournalPosition,
  PROTOCOL,
} from '../../../../protocols/journal/messages.ts'
import { JOURNAL_COPY_BYTES_PER_S } from '../../../../protocols/limits.ts'
import { type Done, failed, ok } from '../../../../protocols/outcome.ts'
import type { Service } from '../../../../protocols/transport.ts'
import type { AddedPage, JournalEntry } from '../../../../storage/journal.ts'
import { World } from '../../../../simulator/world.ts'

const PAGE_BYTES = 8 * 1024

/** A peer with as many pages of journal as `pages` says; the others keep what they are sent. */
function open(connected: string[], near: string[]) {
  const world = new World(1)
  const sent: { to: string; atMs: number; bytes: number }[] = []
  const kept = new Map<string, number>()
  const unable = new Set<string>()
  const watchers: ((peer: string, up: boolean, isUnused: boolean) => void)[] = []
  const happened: (() => void)[] = []
  const state = { pages: 0 }
  const position = (next: number): JournalPosition => ({ boot: 1, length: next, next })
  const copying = new JournalCopying(
    {
      clock: {
        nowMs: () => world.nowMs,
        wallMs: () => world.nowMs,
        after: (ms, run) => world.after(ms, run),
      },
      transport: {
        self: 'self',
        connected: () => connected,
        watch: (handler) => void watchers.push(handler),
        serve: () => {},
        request(to, protocol, frame, _timeoutMs, done) {
          const { page } = journalAsk.decode(frame)
          sent.push({ to, atMs: world.nowMs, bytes: page?.length ?? 0 })
          if (page !== undefined) kept.set(to, (kept.get(to) ?? 0) + 1)
          const at = kept.get(to)
          const answer = journalAnswer.encode(at === undefined ? {} : { position: position(at) })
          world.after(20, () =>
            done(unable.has(to) ? failed({ code: 'UNSUPPORTED', what: protocol }) : ok(answer)),
          )
        },
      },
      journal: {
        head: (done) => done(ok({ boot: 1, length: state.pages })),
        page: (at, done) =>
          world.after(1, () =>
            done(ok((at?.next ?? 0) < state.pages ? new Uint8Array(PAGE_BYTES) : undefined)),
          ),
      },
      copies: { position: () => {}, add: () => {} },
      events: { watch: (handler) => void happened.push(() => handler({} as JournalEntry)) },
    },
    { far: () => connected, near: () => near, learned: () => {}, replaced: () => {} },
  )
  const run = (ms: number): void => world.run(world.nowMs + ms)
  const record = (pages = 1): void => {
    state.pages += pages
    for (const each of happened) each()
  }
  const connect = (peer: string, up: boolean): void => {
    if (up) connected.push(peer)
    else connected.splice(connected.indexOf(peer), 1)
    for (const each of watchers) each(peer, up, false)
  }
  return { copying, connect, kept, record, run, sent, unable }
}

test('all peers of the site and one of another get the journal, at a bounded rate', (t) => {
  const { copying, kept, record, run, sent } = open(['a1', 'a2', 'b1', 'b2', 'c1'], ['a1', 'a2', 'a3'])
  record(20)
  copying.start()
  run(60_000)
  const far = [...kept.keys()].filter((peer) => !peer.startsWith('a'))
  t.is(far.length, 1)
  t.deepEqual(Object.fromEntries(kept), { a1: 20, a2: 20, [far[0] ?? '']: 20 })
  const toOne = sent.filter(({ to, bytes }) => to === 'a1' && bytes > 0)
  const lastedS = ((toOne.at(-1)?.atMs ?? 0) - (toOne[0]?.atMs ?? 0)) / 1_000
  t.true((19 * PAGE_BYTES) / lastedS <= JOURNAL_COPY_BYTES_PER_S)
  // Nothing happens, and nothing is sent.
  const before = sent.length
  run(86_400_000)
  t.is(sent.length, before)
  record()
  run(10_000)
  t.is(sent.length, before + 3)
})

test('a peer of an older version is left out, and one that was away for hours gets what it lacks', (t) => {
  const { copying, connect, kept, record, run, sent, unable } = open(['a1', 'b1', 'b2'], ['a1'])
  unable.add('b1')
  unable.add('b2')
  copying.start()
  record(2)
  run(60_000)
  t.is(kept.get('a1'), 2)
  const asked = sent.filter(({ to }) => to.startsWith('b'))
  t.deepEqual(asked.map(({ to }) => to).toSorted(), ['b1', 'b2'])
  connect('a1', false)
  record(3)
  run(5 * 3_600_000)
  t.is(kept.get('a1'), 2)
  unable.delete('b2')
  connect('b2', false)
  connect('b2', true)
  connect('a1', true)
  run(60_000)
  t.is(kept.get('a1'), 5)
  // Its frames before count as well, which it refused.
  t.true((kept.get('b2') ?? 0) >= 5)
})

test('a copy says where it is, and tells of new entries', (t) => {
  const entry: JournalEntry = { atMs: 1, kind: 'x', subject: '', text: '' }
  const added: AddedPage = { position: { boot: 2, length: 9, next: 9 }, entries: [entry] }
  let service: Service | undefined
  const learned: unknown[] = []
  const world = new World(1)
  const copying = new JournalCopying(
    {
      clock: { nowMs: () => 0, wallMs: () => 0, after: (ms, run) => world.after(ms, run) },
      transport: {
        self: 'self',
        connected: () => [],
        watch: () => {},
        request: () => {},
        serve: (protocol, served) => {
          t.is(protocol, PROTOCOL)
          service = served
        },
      },
      journal: { head: () => {}, page: () => {} },
      copies: {
        position: (_, head, done) => done(ok(head === undefined ? {} : { replaced: 'restored' })),
        add: (_, __, done) => done(ok(added)),
      },
      events: { watch: () => {} },
    },
    {
      far: () => [],
      near: () => [],
      learned: (...what) => learned.push(what),
      replaced: (...what) => learned.push(what),
    },
  )
  copying.stop()
  const answers: object[] = []
  const reply: Done<Uint8Array> = (outcome) => outcome.ok && answers.push(journalAnswer.decode(outcome.value))
  service?.request?.('a', journalAsk.encode({}), reply)
  service?.request?.('a', journalAsk.encode({ page: new Uint8Array(1) }), reply)
  service?.request?.('b', journalAsk.encode({ head: { boot: 1, length: 4 } }), reply)
  t.deepEqual(answers, [{}, { position: added.position }, {}])
  t.deepEqual(learned, [
    ['a', [entry], added.position],
    ['b', 'restored'],
  ])
})
