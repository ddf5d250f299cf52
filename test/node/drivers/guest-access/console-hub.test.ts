/** One console with several viewers: which one may type, what a viewer with a slow link gets, and what a new viewer gets first. */
import test from 'ava'
import { ConsoleHub, type Watcher } from '../../../../node/drivers/guest-access/console-hub.ts'
import type { ConsoleWire, GuestPort } from '../../../../node/drivers/guest-port.ts'
import { CONSOLE_KEPT_BYTES, GUEST_WINDOW_BYTES } from '../../../../protocols/limits.ts'
import type { Done } from '../../../../protocols/outcome.ts'
import { ok } from '../../../../protocols/outcome.ts'
import { type GuestControl, GuestStream } from '../../../../protocols/guest/stream.ts'

type FakeWire = { typed: string; isOpen: boolean; say(text: string | Uint8Array): void; end(): void }

/** A hub whose guest has said `recent`, and a person at it. */
function opened(recent = '', isReadOnly = false, when = (open: () => void): unknown => open()) {
  const hooks = { data: (_bytes: Uint8Array): void => {}, close: (): void => {} }
  const guest: FakeWire = {
    typed: '',
    isOpen: true,
    say: (text) => hooks.data(Buffer.from(text)),
    end: () => hooks.close(),
  }
  const wire: ConsoleWire = {
    recent: Buffer.from(recent),
    isReadOnly,
    write: (bytes) => {
      guest.typed += Buffer.from(bytes).toString()
      return true
    },
    onData: (handler) => void (hooks.data = handler),
    onDrain: () => {},
    onClose: (handler) => void (hooks.close = handler),
    pause: () => {},
    resume: () => {},
    close: () => void (guest.isOpen = false),
  }
  const port = {
    console: (_: unknown, done: Done<ConsoleWire>) => when(() => done(ok(wire))),
  } as unknown as GuestPort
  const state = { isEmpty: false }
  const hub = new ConsoleHub(
    port,
    { id: 'harbour1-x', name: 'web' },
    () => (state.isEmpty = true),
    (error) => {
      throw error
    },
  )
  return { hub, guest, state }
}

type Person = {
  readonly watcher: Watcher
  seen: string
  heard: GuestControl[]
  typedOnce: number
  read(): void
}

/** @param reads Whether what arrives is acknowledged at once. */
function person(hub: ConsoleHub, name: string, options: Partial<Watcher> = {}, reads = true): Person {
  let unread = 0
  const far: GuestStream = new GuestStream(
    { send: (frame) => near.receive(frame), close: () => {} },
    {
      data: (bytes) => {
        someone.seen += Buffer.from(bytes).toString('latin1')
        if (reads) far.used(bytes.length)
        else unread += bytes.length
      },
      control: (message) => void someone.heard.push(message),
    },
  )
  const near: GuestStream = new GuestStream(
    { send: (frame) => far.receive(frame), close: () => {} },
    { data: (bytes) => hub.typed(watcher, bytes), drained: () => hub.pump(watcher) },
  )
  const watcher: Watcher = {
    stream: near,
    name,
    mayType: true,
    takes: false,
    onTyped: () => someone.typedOnce++,
    ...options,
  }
  const someone: Person = {
    watcher,
    seen: '',
    heard: [],
    typedOnce: 0,
    read: () => far.used(unread),
  }
  hub.join(watcher)
  return someone
}

const keys = (text: string): Uint8Array => Buffer.from(text)
const typistOf = ({ heard }: Person): string | undefined => {
  const last = heard.findLast(({ kind }) => kind === 'typist')
  return last?.kind === 'typist' ? (last.isYou ? 'you' : last.name) : undefined
}

test('the first types, the others watch, and the next one follows', (t) => {
  const { hub, guest, state } = opened('Debian\r\nweb login: ')
  const anna = person(hub, 'anna')
  const ben = person(hub, 'ben')
  t.is(anna.seen, 'Debian\r\nweb login: ')
  t.is(ben.seen, anna.seen)
  hub.typed(anna.watcher, keys('ro'))
  hub.typed(ben.watcher, keys('XX'))
  hub.typed(anna.watcher, keys('ot\r'))
  t.is(guest.typed, 'root\r')
  t.deepEqual([anna.typedOnce, ben.typedOnce], [1, 0])
  guest.say('Password: ')
  t.true(anna.seen.endsWith('Password: ') && ben.seen === anna.seen)
  t.deepEqual([typistOf(anna), typistOf(ben)], ['you', 'anna'])

  hub.leave(anna.watcher)
  t.is(typistOf(ben), 'you')
  hub.typed(ben.watcher, keys('x'))
  t.is(guest.typed, 'root\rx')
  hub.leave(ben.watcher)
  t.true(state.isEmpty)
  t.false(guest.isOpen)
})

test('one who takes over types; one who only watches never does', (t) => {
  const { hub, guest } = opened()
  const anna = person(hub, 'anna')
  const carl = person(hub, 'carl', { mayType: false })
  const ben = person(hub, 'ben', { takes: true })
  t.deepEqual([typistOf(anna), typistOf(ben), typistOf(carl)], ['ben', 'you', 'ben'])
  hub.typed(anna.watcher, keys('a'))
  hub.take(carl.watcher)
  hub.typed(carl.watcher, keys('c'))
  hub.typed(ben.watcher, keys('b'))
  t.is(guest.typed, 'b')
  hub.take(anna.watcher)
  hub.typed(anna.watcher, keys('a'))
  t.is(guest.typed, 'ba')
})

test('a slow watcher misses output, is told how much, and sees the end', (t) => {
  const { hub, guest } = opened()
  const fast = person(hub, 'fast')
  const slow = person(hub, 'slow', {}, false)
  const line = `${'x'.repeat(1_022)}\r\n`
  const lines = (2 * CONSOLE_KEPT_BYTES) / 1_024
  for (let n = 0; n < lines; n++) guest.say(line)
  guest.say('the end')
  t.is(fast.seen.length, lines * 1_024 + 7)
  t.is(slow.seen.length, GUEST_WINDOW_BYTES)
  slow.read()
  const skipped = slow.heard.find(({ kind }) => kind === 'skipped')
  t.is(skipped?.kind === 'skipped' ? skipped.bytes : 0, lines * 1_024 + 7 - GUEST_WINDOW_BYTES)
  t.true(slow.seen.endsWith('the end'))
})

test('a guest without a console socket can only be watched, and its end is told', (t) => {
  const { hub, guest, state } = opened('boot\n', true)
  const anna = person(hub, 'anna')
  hub.typed(anna.watcher, keys('x'))
  t.is(guest.typed, '')
  t.is(typistOf(anna), '')
  guest.end()
  t.is(anna.heard.at(-1)?.kind, 'bye')
  t.true(state.isEmpty)
})

test('what is typed while the console is being opened reaches the guest, in order', (t) => {
  const waiting: (() => void)[] = []
  const { hub, guest } = opened('', false, (open) => waiting.push(open))
  const anna = person(hub, 'anna')
  const bert = person(hub, 'bert')
  hub.typed(anna.watcher, Buffer.from('ro'))
  hub.typed(bert.watcher, Buffer.from('x'))
  hub.typed(anna.watcher, Buffer.from('ot'))
  waiting[0]?.()
  t.is(guest.typed, 'root')
})
