import test from 'ava'
import {
  type Answers,
  type Effect,
  type Event,
  newTurn,
  type Sight,
  sightOf,
  step,
  type Turn,
} from '../../../../node/cluster/peers/restart-turn.ts'
import type {
  GroupView,
  HealthView,
  JobView,
  PeerView,
  StatusView,
  VmView,
} from '../../../../node/rpc/views.ts'

const MINUTE_MS = 60_000
const web = new Map([['id-web', 'web']])
const whole: Sight = {
  peer: 'crane',
  ready: true,
  uptimeMs: 0,
  draining: false,
  drained: [],
  obstacles: [],
  faults: [],
  voters: 3,
  votersWanted: 3,
  guests: web,
  wanted: new Set(web.keys()),
}
const drained: Sight = { ...whole, draining: true }
const seen = (sight: Sight | undefined, confirms = false): Event => ({ kind: 'seen', sight, confirms })

const kinds = (effects: readonly Effect[]): string[] =>
  effects.flatMap(({ kind }) => (kind === 'say' ? [] : [kind]))
const run = (turn: Turn, nowMs: number, ...events: Event[]): string[] =>
  events.flatMap((event) => kinds(step(turn, event, nowMs, 0)))
const lastOf = (turn: Turn, nowMs: number, event: Event): Effect | undefined =>
  step(turn, event, nowMs, 0).at(-1)

/** A turn whose command runs. */
function restarting(sight = whole, isLeft = false): Turn {
  const turn = newTurn(0, MINUTE_MS, isLeft)
  run(
    turn,
    0,
    seen(sight),
    { kind: 'drained', attempt: 1, why: '' },
    seen({ ...sight, draining: true }, true),
  )
  return turn
}

test('a peer takes its turn, restarts, and gives the turn back', (t) => {
  const turn = newTurn(0, MINUTE_MS, false)
  t.deepEqual(run(turn, 0, seen(whole)), ['drain'])
  t.deepEqual(run(turn, 1, seen(drained)), [])
  t.deepEqual(run(turn, 2, { kind: 'drained', attempt: 1, why: '' }), ['confirm'])
  t.deepEqual(run(turn, 3, seen(drained)), [], 'an unconfirmed look is not enough')
  t.deepEqual(run(turn, 4, seen(drained, true)), ['run'])
  t.deepEqual(run(turn, 5, { kind: 'ran', why: '' }, seen(undefined), seen({ ...drained, ready: false })), [])
  t.deepEqual(run(turn, 6, seen({ ...drained, guests: new Map() })), [], 'its guest is not found yet')
  t.deepEqual(run(turn, 7, seen(drained)), ['release'])
  t.deepEqual(lastOf(turn, 8, { kind: 'released', why: '' }), { kind: 'end', how: {} })
})

test('it waits while another peer is drained or unwell, says which, and gives up in time', (t) => {
  for (const [sight, why] of [
    [{ drained: ['quay'] }, 'quay restarts, or is drained (godwit peer drain quay --undo)'],
    [{ obstacles: ['quay is unreachable'] }, 'quay is unreachable'],
    [{ voters: 1 }, 'the site has 1 of 3 voters yet'],
  ] as const) {
    const turn = newTurn(0, 10_000, false)
    const event = seen({ ...whole, ...sight })
    t.deepEqual(step(turn, event, 0, 0), [{ kind: 'say', text: `waiting: ${why}` }])
    t.deepEqual(step(turn, event, 1, 0), [], 'said once')
    t.deepEqual(lastOf(turn, 10_000, event), {
      kind: 'end',
      how: { failure: { code: 'RESTART_HELD', peer: 'crane', why } },
    })
  }
})

test('peers that are configured not to vote hold nobody up for ever', (t) => {
  const turn = newTurn(0, 10 * MINUTE_MS, false)
  const event = seen({ ...whole, voters: 1 })
  t.deepEqual(run(turn, 0, event), [])
  t.deepEqual(run(turn, MINUTE_MS, event), ['drain'])
})

test('it gives way to a peer that is drained at the same time, and forgets the answer to its first attempt', (t) => {
  const turn = newTurn(0, MINUTE_MS, false)
  run(turn, 0, seen(whole))
  t.deepEqual(run(turn, 1, seen({ ...drained, drained: ['quay'] })), ['release'])
  t.deepEqual(run(turn, 2, { kind: 'released', why: '' }, seen(whole)), ['drain'])
  t.deepEqual(run(turn, 3, { kind: 'drained', attempt: 1, why: '' }), [])
  t.deepEqual(run(turn, 4, { kind: 'drained', attempt: 2, why: '' }), ['confirm'])
  t.deepEqual(
    run(turn, 5, seen({ ...drained, drained: ['quay'] }, true)),
    ['release'],
    'seen at the last moment',
  )
})

test('votes that nobody takes over end the attempt, not the wait', (t) => {
  const turn = newTurn(0, MINUTE_MS, false)
  run(turn, 0, seen(whole))
  t.deepEqual(run(turn, 1, { kind: 'drained', attempt: 1, why: 'crane still votes in mesh' }), ['release'])
  t.deepEqual(run(turn, 2, seen(whole)), ['drain'])
})

test('a peer that an operator had drained stays so; a turn that was left behind is ended first', (t) => {
  const turn = restarting(drained)
  t.deepEqual(run(turn, 5, { kind: 'ran', why: '' }, seen(drained)), ['end'])
  const resumed = newTurn(0, MINUTE_MS, true)
  t.deepEqual(run(resumed, 0, seen(drained)), ['release'])
  t.deepEqual(run(resumed, 1, seen(whole)), ['drain'])
})

test('a peer that does not return as it was stays drained, so that no other follows', (t) => {
  for (const [sight, why] of [
    [undefined, 'its peer does not answer'],
    [{ ...drained, faults: ['mesh: needs level 16'] }, 'mesh: needs level 16'],
    [{ ...drained, guests: new Map<string, string>() }, 'VMs that ran before do not run: web'],
  ] as const) {
    const turn = restarting()
    run(turn, 0, { kind: 'ran', why: '' })
    t.deepEqual(lastOf(turn, 5 * MINUTE_MS, seen(sight)), {
      kind: 'end',
      how: { failure: { code: 'RESTART_FAILED', peer: 'crane', why }, holds: 'for repair' },
    })
  }
})

test('a VM that was stopped or has moved away meanwhile is not missed', (t) => {
  const turn = restarting()
  run(turn, 0, { kind: 'ran', why: '' })
  t.deepEqual(run(turn, 1, seen({ ...drained, guests: new Map(), wanted: new Set() })), ['release'])
})

test('a command that fails is reported once the turn is given back', (t) => {
  const turn = restarting()
  t.deepEqual(run(turn, 0, { kind: 'ran', why: 'apt ended with 100' }, seen(drained)), ['release'])
  t.deepEqual(lastOf(turn, 1, { kind: 'released', why: '' }), {
    kind: 'end',
    how: { failure: { code: 'RESTART_FAILED', peer: 'crane', why: 'apt ended with 100' } },
  })
})

test('a command that returns before the peer stops, such as a reboot, keeps the turn', (t) => {
  const turn = restarting()
  const before = { ...drained, uptimeMs: 90_000 }
  t.deepEqual(run(turn, 1_000, { kind: 'ran', why: '' }, seen(before)), [])
  t.deepEqual(run(turn, 31_000, seen(before)), ['release'], 'it did not restart the peer')
  t.like(lastOf(turn, 31_001, { kind: 'released', why: '' }), {
    how: { failure: { code: 'RESTART_FAILED', why: 'the command did not restart the peer' } },
  })
})

test('Ctrl-C gives the turn back, or leaves that to the peer while it restarts', (t) => {
  const turn = newTurn(0, MINUTE_MS, false)
  run(turn, 0, seen(whole))
  t.deepEqual(run(turn, 1, { kind: 'interrupted' }, { kind: 'released', why: '' }), ['release'])
  t.deepEqual(lastOf(turn, 2, seen(whole)), { kind: 'end', how: { isInterrupted: true } })
  const late = restarting()
  t.deepEqual(run(late, 1, { kind: 'interrupted' }, { kind: 'ran', why: '' }), [])
  t.deepEqual(lastOf(late, 2, seen(undefined)), {
    kind: 'end',
    how: { isInterrupted: true, holds: 'until ready' },
  })
})

test('what a peer answers tells whether its site is whole', (t) => {
  const group = (name: string, more: Partial<GroupView> = {}): GroupView =>
    ({
      group: name,
      role: 'follower',
      halted: '',
      stale: false,
      voters: ['a', 'b', 'c'],
      ...more,
    }) as GroupView
  const peer = (name: string, more: Partial<PeerView> = {}): PeerView =>
    ({ name, site: 'harbour', self: name === 'crane', state: 'alive', draining: false, ...more }) as PeerView
  const answers: Answers = {
    status: {
      peer: 'crane',
      site: 'harbour',
      ready: true,
      uptimeMs: 0,
      groups: [group('mesh'), group('site/harbour')],
    } as StatusView,
    peers: [
      peer('crane'),
      peer('quay'),
      peer('heron'),
      peer('mast', { site: 'hill', state: 'lost', draining: true }),
    ],
    health: [{ peer: 'quay', kind: 'voter', verdict: 'well' } as HealthView],
    jobs: [],
    vms: [
      { id: '1', name: 'web', host: 'crane', site: 'harbour', state: 'running', wanted: 'running' } as VmView,
      { id: '2', name: 'db', host: 'quay', site: 'harbour', state: 'running', wanted: 'running' } as VmView,
    ],
  }
  t.deepEqual(sightOf(answers), { ...whole, guests: new Map([['1', 'web']]), wanted: new Set(['1']) })
  const job = {
    id: '7',
    peer: 'crane',
    state: 'running',
    kind: 'move',
    subject: 'web',
    phase: 'copying',
  } as JobView
  const unwell: [more: Partial<Answers>, obstacle: string][] = [
    [{ peers: [peer('crane'), peer('quay', { state: 'suspect' })] }, 'quay is suspect'],
    [{ health: [{ peer: 'quay', kind: 'voter', verdict: 'behind' } as HealthView] }, 'quay is behind'],
    [{ jobs: [job] }, 'move of web is in progress (job 7)'],
    [
      { status: { ...answers.status, groups: [group('mesh', { stale: true })] } },
      'mesh has no reachable leader',
    ],
  ]
  for (const [more, obstacle] of unwell) t.deepEqual(sightOf({ ...answers, ...more }).obstacles, [obstacle])
  const others = [
    { ...job, phase: 'waiting' },
    { ...job, peer: 'quay' },
    { ...job, state: 'done' as const },
  ]
  t.deepEqual(sightOf({ ...answers, jobs: others }).obstacles, [])
})
