import test from 'ava'
import {
  type Destination,
  type DestinationEffect,
  type DestinationEvent,
  startDestination,
  stepDestination,
} from '../../../migration/move/destination.ts'
import type { Message } from '../../../protocols/move/messages.ts'

const m = '01J00000000000000000000000'
const vm = `aaaaaaaa-${m}`
const images = [{ image: 'a'.repeat(64), bytes: 1024 }]
const nothing = { doneBytes: 0, totalBytes: 0, dedupBytes: 0, compressedBytes: 0, wireBytes: 0, sources: 0 }
const cost = { doneBytes: 10, totalBytes: 20, dedupBytes: 20, compressedBytes: 9, wireBytes: 11, sources: 1 }
const seed: Message & { kind: 'seed' } = { kind: 'seed', m, vm, images }
const offer: Message & { kind: 'offer' } = {
  kind: 'offer',
  m,
  vm,
  name: 'web',
  scope: 'mesh',
  from: 'aaaaaaaa',
  epoch: [0, 1, 0, 1],
  spec: '{}',
  wanted: 'running',
  images,
}
const pull: DestinationEffect = { kind: 'pull', images, bytesPerSecond: undefined }
const failure = { code: 'NO_SOURCE' as const, image: 'x', missing: 3 }
const at = (phase: Destination['phase'], rest: Partial<Destination> = {}): Destination => ({
  ...startDestination(seed),
  phase,
  ...rest,
})
const say = (message: Message): DestinationEvent => ({ kind: 'message', message })

const rules: [
  rule: string,
  from: Destination,
  event: DestinationEvent,
  to: Destination['phase'],
  effects: DestinationEffect[],
][] = [
  ['pulls what it is to seed', at('seeding'), say(seed), 'seeding', [pull]],
  ['does not pull twice', at('seeding', { current: { ...nothing } }), say(seed), 'seeding', []],
  [
    'says that it is seeded',
    at('seeding'),
    { kind: 'pulled', cost },
    'seeded',
    [{ kind: 'send', message: { kind: 'seeded', m, cost, round: 0, keepsRest: true } }],
  ],
  [
    'says it again when asked again',
    at('seeded', { spent: cost }),
    say(seed),
    'seeded',
    [{ kind: 'send', message: { kind: 'seeded', m, cost, round: 0, keepsRest: true } }],
  ],
  ['pulls what is offered', at('seeded'), say(offer), 'fetching', [pull]],
  ['pulls an offer it was never asked to seed for', at('seeding'), say(offer), 'fetching', [pull]],
  [
    'asks for the take once its disks are prepared',
    at('preparing', { offer, spent: cost }),
    { kind: 'prepared' },
    'taking',
    [
      { kind: 'send', message: { kind: 'progress', m, phase: 'taking', cost } },
      { kind: 'take', offer },
    ],
  ],
  ['asks again on a tick', at('taking', { offer }), { kind: 'tick' }, 'taking', [{ kind: 'take', offer }]],
  [
    'reaches taken by the log alone',
    at('taking', { offer }),
    { kind: 'outcome', outcome: 'taken' },
    'taken',
    [],
  ],
  [
    'drops what a cancelled move made',
    at('taking', { offer }),
    { kind: 'outcome', outcome: 'cancelled' },
    'dropped',
    [{ kind: 'drop' }],
  ],
  ['leaves a failed take to the log', at('taking', { offer }), { kind: 'failed', failure }, 'taking', []],
  [
    'never drops what it has taken',
    at('taken', { offer }),
    { kind: 'outcome', outcome: 'cancelled' },
    'taken',
    [],
  ],
  ['does not say that it runs before it does', at('taken', { offer }), say(offer), 'taken', []],
  [
    'says why the guest does not start',
    at('taken', { offer, spent: cost, startFailure: 'no bridge' }),
    say(offer),
    'taken',
    [{ kind: 'send', message: { kind: 'progress', m, phase: 'taking', cost, startFailure: 'no bridge' } }],
  ],
  [
    'says that it runs',
    at('taken', { offer, spent: cost }),
    { kind: 'running' },
    'taken',
    [{ kind: 'send', message: { kind: 'running', m, cost } }],
  ],
  [
    'says it again to a source that asks',
    at('taken', { offer, isRunning: true, spent: cost }),
    say(offer),
    'taken',
    [{ kind: 'send', message: { kind: 'running', m, cost } }],
  ],
]

for (const [rule, from, event, to, effects] of rules) {
  test(`destination ${rule}`, (t) => {
    t.deepEqual(stepDestination(from, event), effects)
    t.is(from.phase, to)
  })
}

test('fetches the images of each round, and keeps those of the one before meanwhile', (t) => {
  const image = (letter: string): typeof images => [{ image: letter.repeat(64), bytes: 1024 }]
  const destination = at('seeded', { spent: cost })
  const done: DestinationEvent = { kind: 'pulled', cost: nothing }
  const answer = (round: number): DestinationEffect => ({
    kind: 'send',
    message: { kind: 'seeded', m, cost, round, keepsRest: true },
  })
  const round = (number: number, letter: string): DestinationEvent =>
    say({ ...seed, images: image(letter), round: number })
  t.deepEqual(stepDestination(destination, round(1, 'b')), [{ ...pull, images: image('b') }])
  t.deepEqual(stepDestination(destination, round(1, 'b')), [])
  t.deepEqual(stepDestination(destination, done), [answer(1)])
  t.deepEqual(stepDestination(destination, round(2, 'c')), [{ ...pull, images: image('c') }])
  t.deepEqual(stepDestination(destination, done), [answer(2), { kind: 'discard', images: image('b') }])
  t.deepEqual(stepDestination(destination, say(seed)), [answer(2)], 'a source that was restarted')
  stepDestination(destination, say({ ...offer, images: image('d') }))
  t.deepEqual(stepDestination(destination, done).at(-1), { kind: 'discard', images: image('c') })
})

test('refuses the move with the reason if a download fails', (t) => {
  const destination = at('fetching', { offer })
  const [drop, refused] = stepDestination(destination, { kind: 'failed', failure })
  t.deepEqual(drop, { kind: 'drop' })
  t.like(refused, { kind: 'send', message: { kind: 'refused', m } })
  t.is(destination.phase, 'dropped')
})

test('fetches the disks again while the guest runs, and then names the disk that did not arrive', (t) => {
  const disks = [...images, { image: failure.image, bytes: 1024 }]
  const destination = startDestination({ ...seed, images: disks })
  for (const stalls of [1, 2, 3]) {
    t.deepEqual(stepDestination(destination, say({ ...seed, images: disks })), [{ ...pull, images: disks }])
    stepDestination(destination, { kind: 'pulling', cost })
    const effects = stepDestination(destination, { kind: 'failed', failure })
    const why = '3 chunks of disk 1 did not arrive: no peer that can be reached sends the rest'
    const refused = { kind: 'send', message: { kind: 'refused', m, why, mayRepeat: true } } as const
    t.deepEqual(effects, stalls < 3 ? [] : [{ kind: 'drop' }, refused])
  }
  t.is(destination.spent.wireBytes, 2 * cost.wireBytes)
})

test('repeats a refusal when the source asks again', (t) => {
  const destination = at('fetching', { offer })
  stepDestination(destination, { kind: 'failed', failure })
  for (const message of [seed, offer]) {
    t.like(stepDestination(destination, say(message))[0], { kind: 'send', message: { kind: 'refused', m } })
  }
})

test('both downloads keep the rate limit of the move, even after the source restarted', (t) => {
  const bytesPerSecond = 5e6
  const destination = startDestination({ ...seed, bytesPerSecond })
  t.deepEqual(stepDestination(destination, say(seed)), [{ ...pull, bytesPerSecond }])
  stepDestination(destination, { kind: 'pulled', cost })
  t.deepEqual(stepDestination(destination, say(offer)), [{ ...pull, bytesPerSecond }])
})

test('adds up the figures of both downloads', (t) => {
  const destination = at('seeding')
  stepDestination(destination, { kind: 'pulled', cost })
  stepDestination(destination, say(offer))
  stepDestination(destination, { kind: 'pulled', cost })
  t.is(destination.spent.wireBytes, 22)
})

const handOver = { ...offer, kind: 'hand-over', attempt: 7 } as const
const early = { ...handOver, isInFlight: true }
const awaiting = (): Destination => at('awaiting', { offer: { ...offer, kind: 'make-ready', attempt: 7 } })

test('a hand-over that overtakes the last of the memory is taken when the guest is held', (t) => {
  const destination = awaiting()
  for (const event of [say(early), { kind: 'guest-changed' }, { kind: 'tick' }, say(early)] as const)
    t.deepEqual(stepDestination(destination, event), [])
  destination.holds = 7
  t.deepEqual(stepDestination(destination, { kind: 'guest-changed' }).at(-1), { kind: 'take', offer: early })
  t.deepEqual(stepDestination(destination, { kind: 'guest-changed' }), [])
})

for (const [what, destination, messages] of [
  ['the source has stopped waiting for the memory to land', awaiting(), [early, handOver]],
  ['another attempt is awaited', awaiting(), [{ ...early, attempt: 8 }]],
  ['this peer was restarted', at('seeding'), [early]],
] as const)
  test(`a hand-over without the memory is refused when ${what}`, (t) => {
    const effects = messages.flatMap((message) => stepDestination(destination, say(message)))
    const refused = { kind: 'refused', m, why: 'it lost the memory of the guest' }
    t.deepEqual(effects, [{ kind: 'drop' }, { kind: 'send', message: refused }])
  })

test('a move waits for its turn among the downloads of the host, unless its guest is down', (t) => {
  const busy = { kind: 'failed', failure: { code: 'PEER_BUSY', peer: 'heron', what: 'downloads' } } as const
  for (const order of [seed, { ...offer, wanted: 'stopped' } as const]) {
    const destination = startDestination(order)
    for (let turn = 0; turn < 10; turn++) {
      t.deepEqual(stepDestination(destination, say(order)), [pull])
      t.deepEqual(stepDestination(destination, busy), [])
    }
  }
  const down = at('fetching', { offer })
  stepDestination(down, busy)
  t.like(down, { phase: 'dropped', mayRepeat: true })
})
