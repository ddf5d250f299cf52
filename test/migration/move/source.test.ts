import test from 'ava'
import {
  type Phase,
  type Source,
  type SourceEffect,
  type SourceEvent,
  startSource,
  stepSource,
} from '../../../migration/move/source.ts'

const M = '01J00000000000000000000000'
const VM = `aaaaaaaa-${M}`
const IMAGE = 'a'.repeat(64)
const NEWER = 'b'.repeat(64)
const base = [{ image: IMAGE, bytes: 1024 }]
const images = [{ image: NEWER, bytes: 1024 }]
const cost = { doneBytes: 10, totalBytes: 20, dedupBytes: 20, compressedBytes: 9, wireBytes: 11, sources: 1 }

const terms = {
  m: M,
  vm: VM,
  name: 'web',
  scope: 'mesh' as const,
  from: 'aaaaaaaa',
  epoch: [0, 1, 0, 1] as const,
  spec: '{}',
  wanted: 'running' as const,
  base,
  timeoutMs: 10_000,
  nowMs: 0,
}

const seed: SourceEffect = { kind: 'send', message: { kind: 'seed', m: M, vm: VM, images: base } }
const offer: SourceEffect = {
  kind: 'send',
  message: {
    kind: 'offer',
    m: M,
    vm: VM,
    name: 'web',
    scope: 'mesh',
    from: 'aaaaaaaa',
    epoch: [0, 1, 0, 1],
    spec: '{}',
    wanted: 'running',
    images,
  },
}
const seeded = (round: number): SourceEvent => ({
  kind: 'message',
  message: { kind: 'seeded', m: M, cost, round },
})
const update: SourceEffect = { kind: 'guest', action: 'update' }
const stop: SourceEffect = { kind: 'guest', action: 'stop' }
const capture: SourceEffect = { kind: 'guest', action: 'capture' }
const cancel: SourceEffect = { kind: 'propose', step: 'cancel' }
const failure = { code: 'TIMEOUT' as const, what: 'it', afterMs: 1 }
const tick: SourceEvent = { kind: 'tick' }
const taken: SourceEvent = { kind: 'outcome', outcome: 'taken', why: '' }
const cancelled: SourceEvent = { kind: 'outcome', outcome: 'cancelled', why: 'no room' }

// One row per rule: in this phase, on this event, go to that phase and do exactly this.
const rules: [
  rule: string,
  from: Phase | 'overdue',
  event: SourceEvent,
  to: Phase,
  effects: SourceEffect[],
][] = [
  [
    'states its intent once room is reserved',
    'reserving',
    { kind: 'agreed', step: 'reserve' },
    'intending',
    [{ kind: 'propose', step: 'intend' }],
  ],
  [
    'marks the VM once the intent is agreed on',
    'intending',
    { kind: 'agreed', step: 'intend' },
    'marking',
    [{ kind: 'propose', step: 'mark' }],
  ],
  ['seeds while the guest still runs', 'marking', { kind: 'agreed', step: 'mark' }, 'seeding', [seed]],
  ['hears no answer of an older step', 'seeding', { kind: 'agreed', step: 'reserve' }, 'seeding', []],
  [
    'ends at once when nothing was agreed on',
    'reserving',
    { kind: 'refused', step: 'reserve', failure },
    'cancelled',
    [{ kind: 'resume' }],
  ],
  [
    'withdraws an intent that may stand',
    'intending',
    { kind: 'refused', step: 'intend', failure },
    'cancelling',
    [cancel],
  ],
  ['seeds again on a tick', 'seeding', { kind: 'tick' }, 'seeding', [seed]],
  ['captures the running guest once the destination is seeded', 'seeding', seeded(0), 'updating', [update]],
  [
    'stops a guest that has written nothing',
    'updating',
    { kind: 'captured', images: base },
    'stopping',
    [stop],
  ],
  [
    'stops a guest whose QEMU cannot capture it',
    'updating',
    { kind: 'failed', failure: { code: 'HYPERVISOR', vm: VM, why: 'it has ended' } },
    'stopping',
    [stop],
  ],
  [
    'withdraws when there is no room for a capture',
    'updating',
    { kind: 'failed', failure },
    'cancelling',
    [cancel],
  ],
  [
    'ignores another move',
    'seeding',
    { kind: 'message', message: { kind: 'seeded', m: M.replace('J', 'K'), cost, round: 0 } },
    'seeding',
    [],
  ],
  ['captures a stopped guest', 'stopping', { kind: 'stopped' }, 'capturing', [capture]],
  [
    'promises what it captured',
    'capturing',
    { kind: 'captured', images },
    'promising',
    [{ kind: 'promise', images }],
  ],
  [
    'offers nothing before its promise is synced',
    'promising',
    { kind: 'tick' },
    'promising',
    [{ kind: 'promise', images: [] }],
  ],
  ['withdraws when the guest does not stop', 'stopping', { kind: 'failed', failure }, 'cancelling', [cancel]],
  ['asks for a cancel past the deadline, offered or not', 'overdue', tick, 'cancelling', [cancel]],
  [
    'does not take the destination’s word for a take',
    'offering',
    { kind: 'message', message: { kind: 'running', m: M, cost } },
    'offering',
    [],
  ],
  ['releases on the committed take', 'offering', taken, 'taken', [{ kind: 'release' }]],
  ['releases on a take that beat its cancel', 'cancelling', taken, 'taken', [{ kind: 'release' }]],
  ['resumes on the committed cancel only', 'cancelling', cancelled, 'cancelled', [{ kind: 'resume' }]],
  ['repeats its cancel until the log answers', 'cancelling', tick, 'cancelling', [cancel]],
  [
    'is done when the destination runs',
    'taken',
    { kind: 'message', message: { kind: 'running', m: M, cost } },
    'done',
    [],
  ],
  ['never turns a take back', 'taken', { kind: 'cancel', why: 'operator' }, 'taken', []],
  ['never hears a second outcome', 'taken', cancelled, 'taken', []],
]

for (const [rule, from, event, to, effects] of rules) {
  test(`source ${rule}`, (t) => {
    const overdue = from === 'overdue'
    const source: Source = {
      ...startSource(terms),
      phase: overdue ? 'offering' : from,
      nowMs: overdue ? terms.timeoutMs : 0,
    }
    t.deepEqual(stepSource(source, event), effects)
    t.is(source.phase, to)
  })
}

/** What the destination receives in each round, and in which round the guest is stopped. */
const rounds: [why: string, mebibytes: number[], stoppedAfter: number][] = [
  ['little is left', [90, 30, 5, 0.5, 0.5], 4],
  ['no less is left', [90, 20, 19, 18], 3],
  ['the first has little', [0.3, 0.3], 1],
  ['there were many', Array.from({ length: 20 }, (_, n) => 4_000 * 0.7 ** n), 12],
]
for (const [why, mebibytes, stoppedAfter] of rounds) {
  test(`source ends its rounds when ${why}`, (t) => {
    const source: Source = { ...startSource(terms), phase: 'seeding' }
    let wireBytes = 300 * 1024 ** 2
    const answer = (round: number): SourceEffect[] =>
      stepSource(source, {
        kind: 'message',
        message: { kind: 'seeded', m: M, cost: { ...cost, wireBytes }, round },
      })
    t.deepEqual(answer(0), [update])
    const image = (round: number): typeof images => [{ image: String(round).padStart(64, 'c'), bytes: 1024 }]
    for (let round = 1; ; round++) {
      const [seeds, ...rest] = stepSource(source, { kind: 'captured', images: image(round) })
      t.like(seeds, { kind: 'send', message: { kind: 'seed', images: image(round), round } })
      t.deepEqual(rest, round === 1 ? [] : [{ kind: 'discard', images: image(round - 1) }])
      t.deepEqual(answer(round - 1), [], 'an answer to the round before')
      wireBytes += (mebibytes[round - 1] as number) * 1024 ** 2
      const [next] = answer(round)
      if (round === stoppedAfter) return t.deepEqual(next, stop)
      t.deepEqual(next, update)
    }
  })
}

for (const [roundMs, next] of [
  [20_000, 'readying'],
  [90_000, 'updating'],
] as const)
  test(`a live move between sites goes on with ${next} after a round of ${roundMs} ms`, (t) => {
    const engine = { driver: 'kvm', version: '10.0' }
    const source: Source = { ...startSource({ ...terms, base: [], engine }), phase: 'seeding' }
    t.deepEqual(stepSource(source, { kind: 'start' }), [update])
    stepSource(source, { kind: 'captured', images })
    source.nowMs = roundMs
    const message = {
      kind: 'seeded',
      m: M,
      cost: { ...cost, wireBytes: 40e6 },
      round: 1,
      whyCold: '',
    } as const
    stepSource(source, { kind: 'message', message })
    t.is(source.phase, next)
  })

for (const [before, was] of [
  ['another spec', '{"disks":1}'],
  ['no guest', undefined],
])
  test(`a live move captures the disks again if its last round began with ${before}`, (t) => {
    const engine = { driver: 'kvm', version: '10.0' }
    const source: Source = { ...startSource({ ...terms, base: [], engine }), phase: 'seeding', started: was }
    const answer = (round: number): SourceEffect[] =>
      stepSource(source, { kind: 'message', message: { kind: 'seeded', m: M, cost, round, whyCold: '' } })
    stepSource(source, { kind: 'start' })
    stepSource(source, { kind: 'captured', images })
    source.started = '{"disks":2}'
    t.deepEqual(answer(1), [update])
    const grown = images.map((disk) => ({ ...disk, bytes: 2 * disk.bytes }))
    stepSource(source, { kind: 'captured', images: grown })
    t.like(answer(2)[0], { message: { kind: 'make-ready', images: grown } })
  })

test('a source that was restarted continues after the rounds of its destination', (t) => {
  const source = startSource(terms, { images: undefined })
  t.deepEqual(stepSource(source, seeded(3)), [update])
  t.like(stepSource(source, { kind: 'captured', images })[0], { message: { round: 4 } })
})

test('a source that was restarted sends its disks even if they have not changed, and after any number of rounds', (t) => {
  const source = startSource(terms, { images: undefined })
  t.deepEqual(stepSource(source, seeded(12)), [update])
  t.like(stepSource(source, { kind: 'captured', images: base })[0], { message: { images: base, round: 13 } })
})

for (const earlier of [1, 3])
  test(`a source that was restarted after round ${earlier} does not take that round for its new capture`, (t) => {
    const source = startSource({ ...terms, base: [] }, { images: undefined })
    t.deepEqual(stepSource(source, { kind: 'start' }), [update])
    stepSource(source, { kind: 'captured', images })
    t.like(stepSource(source, seeded(earlier))[0], { message: { kind: 'seed', images, round: earlier + 1 } })
    t.deepEqual(stepSource(source, seeded(earlier)), [])
    t.deepEqual(stepSource(source, seeded(earlier + 1)), [stop])
  })

test('an offer carries the captured disks', (t) => {
  const source: Source = { ...startSource(terms), phase: 'promising', images }
  t.deepEqual(stepSource(source, { kind: 'promised' }), [offer])
  t.is(source.phase, 'offering')
})

test('a move that was given up before its intent does not count a later move as its own', (t) => {
  const source: Source = { ...startSource(terms), phase: 'intending' }
  stepSource(source, { kind: 'abort', failure })
  stepSource(source, taken)
  t.like(source, { phase: 'cancelled', failure })
})

test('continues after a restart from the promise', (t) => {
  t.is(startSource(terms, { images: undefined }).phase, 'seeding')
  t.is(startSource(terms, { images }).phase, 'offering')
  t.is(startSource({ ...terms, scope: 'site' }).phase, 'marking')
})

test('a VM that is wanted running has not arrived before its guest runs', (t) => {
  const fails = (waitMs: number, startFailure?: string): Source => {
    const source: Source = { ...startSource(terms), phase: 'offering', nowMs: 5_000 }
    stepSource(source, taken)
    const failing = startFailure === undefined ? {} : { startFailure }
    const message = { kind: 'progress', m: M, phase: 'taking', cost, ...failing } as const
    stepSource(source, { kind: 'message', message })
    source.nowMs += waitMs
    stepSource(source, tick)
    return source
  }
  t.is(fails(60_000).phase, 'taken')
  t.like(fails(60_001), { phase: 'done', failure: { code: 'MOVED_NOT_RUNNING' } })
  t.is(fails(10_000, 'no bridge').phase, 'taken')
  t.like(fails(10_001, 'no bridge'), { phase: 'done', failure: { why: 'no bridge' } })
})

test('progress never decreases', (t) => {
  const source = { ...startSource(terms), phase: 'seeding' as const }
  stepSource(source, { kind: 'message', message: { kind: 'progress', m: M, phase: 'seeding', cost } })
  stepSource(source, {
    kind: 'message',
    message: { kind: 'progress', m: M, phase: 'seeding', cost: { ...cost, doneBytes: 3 } },
  })
  t.is(source.cost.doneBytes, 10)
})

test('the standstill is counted from the stop to the guest seen running', (t) => {
  const source: Source = { ...startSource(terms), phase: 'updating', nowMs: 100 }
  t.deepEqual(stepSource(source, { kind: 'captured', images: base }), [stop])
  source.phase = 'offering'
  source.nowMs = 700
  stepSource(source, taken)
  stepSource(source, { kind: 'message', message: { kind: 'running', m: M, cost } })
  t.is(source.downtime.endedMs, 600)
  t.is<Phase, Phase>(source.phase, 'done')
})

test('a capture that still reads keeps the move from being withdrawn', (t) => {
  const source: Source = { ...startSource(terms), phase: 'updating' }
  const tickWith = (doneBytes: number): void => {
    source.nowMs += terms.timeoutMs / 2
    stepSource(source, { kind: 'tick', work: { name: 'reading', doneBytes, totalBytes: 100 } })
  }
  for (let doneBytes = 1; doneBytes <= 20; doneBytes++) tickWith(doneBytes)
  t.is(source.phase, 'updating')
  for (let ticks = 0; ticks < 3; ticks++) tickWith(20)
  t.is(source.phase, 'cancelling')
})

test("QEMU's own stream is offered only inside a site, without a rate, and not after a failure", (t) => {
  const offers = (more: Partial<Source>): boolean => {
    const source: Source = {
      ...startSource(terms),
      phase: 'readying',
      scope: 'site',
      mayBeDirect: true,
      ...more,
    }
    return stepSource(source, tick).some(
      (effect) => effect.kind === 'send' && 'mayBeDirect' in effect.message,
    )
  }
  const others = [
    { scope: 'mesh' as const },
    { bytesPerSecond: 10_000 },
    { failures: 0.25 },
    { mayBeDirect: false },
  ]
  t.deepEqual([offers({}), ...others.map(offers)], [true, false, false, false, false])
})
