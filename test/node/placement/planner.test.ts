/** The planner: a case for each decision, and its invariants on random sites, checked by code that shares nothing with it. */
import test from 'ava'
import { losses, plan, planning, weigh } from '../../../node/placement/planner/plan.ts'
import { DEFAULT_POLICY, GOALS, type Policy } from '../../../node/placement/planner/policy.ts'
import { after, replaying } from '../../../node/placement/planner/replay.ts'
import type { Snapshot, SnapshotHost, SnapshotVm, Tie } from '../../../node/placement/planner/snapshot.ts'
import { reasonText, type Step } from '../../../node/placement/planner/steps.ts'
import { finish } from '../../../node/placement/planner/work.ts'
import { fc, testProp } from '../../properties.ts'
import { day, host, largeSite, STEP_MS, vm } from './planner-sites.ts'

const a = host('a')
const b = host('b')
const c = host('c')
const asleep = host('z', 16, { state: 'asleep' })
const draining = host('a', 16, { state: 'draining' })
const lost = host('a', 16, { state: 'lost' })
const sleepy = (name: string, gib = 16): SnapshotHost => host(name, gib, { maySleep: true })
const apart = (more: Partial<Tie> = {}) => ({
  ties: [{ kind: 'apart', group: 'db', by: 'host', ...more } as const],
})
const together = apart({ kind: 'together' })
const busy = (cores: number, steps = 288) => ({ load: { cpu: day((ago) => (ago < steps ? cores : 0)) } })
const only = (name: string) => ({
  refusals: new Map(['a', 'b', 'c'].filter((id) => id !== name).map((id) => [id, 'has no SSD'])),
})
/** Host a needs 6 of its 4 cores. */
const crowded = (more: Partial<SnapshotVm> = {}): SnapshotVm[] => [
  vm('db', 'a', 8, { ...busy(3), stays: 'is pinned' }),
  vm('web', 'a', 2, { ...busy(3), ...more }),
]
const OVERLOAD = 'the VMs of a need 150 % of its CPU'
const POWER: Partial<Policy> = { goals: [...DEFAULT_POLICY.goals, 'power'] }
const SPARE: Partial<Policy> = { goals: [...DEFAULT_POLICY.goals, 'spare', 'power'], keepsSpare: true }
const EVEN: Partial<Policy> = { goals: [...DEFAULT_POLICY.goals, 'evenness'] }

const short = (step: Step): string =>
  step.kind === 'move' ? `${step.vm}>${step.to}` : `${step.kind} ${step.host}`

const CASES: [
  title: string,
  hosts: SnapshotHost[],
  vms: SnapshotVm[],
  result: string,
  policy?: Partial<Policy>,
][] = [
  ['a new VM takes the emptiest host', [a, b], [vm('x', 'a'), vm('new', undefined)], 'new>b'],
  [
    'a new VM avoids an overloaded host',
    [a, b],
    [vm('x', 'a', 1, busy(4)), vm('y', 'b', 8), vm('new', undefined)],
    'new>b',
    { goals: ['hosts'] },
  ],
  ['a new VM wakes a host', [a, asleep], [vm('x', 'a', 15), vm('new', undefined)], 'wake z, new>z'],
  ['no host is woken in vain', [a, asleep], [vm('new', undefined, 17)], 'no host can take new'],
  [
    'a drain finds the one way in which all fit',
    [draining, host('b', 8), host('c', 6)],
    [vm('x', 'a', 6), vm('y', 'a', 4), vm('z', 'a', 4)],
    'x>c, y>b, z>b',
  ],
  [
    'a drain names what stays',
    [draining, b],
    [vm('x', 'a'), vm('y', 'a', 2, { stays: 'is pinned' })],
    'x>b, y is pinned',
  ],
  [
    'VMs stay together',
    [draining, host('b', 3), c],
    [vm('x', 'a', 2, together), vm('y', 'a', 2, together)],
    'x>c, y>c',
  ],
  ['a split group is joined', [a, b], [vm('x', 'a', 4, together), vm('y', 'b', 2, together)], 'y>a'],
  [
    'apart holds in a failover',
    [lost, b],
    [vm('x', 'a', 2, apart()), vm('y', 'b', 2, apart())],
    'no host can take x',
  ],
  [
    'unless it yields',
    [lost, b],
    ['a', 'b'].map((on) => vm(`v${on}`, on, 2, apart({ yieldsToFailover: true }))),
    'va>b',
    { goals: ['hosts'] },
  ],
  [
    'apart by a label',
    [a, b, host('c', 4, { labels: { rack: '2' } })],
    [vm('x', 'a', 2, apart({ by: 'rack' })), vm('y', 'b', 8, apart({ by: 'rack' }))],
    'x>c',
  ],
  [
    'another VM makes room for a rule',
    [a, b],
    [vm('x', 'a', 4, only('b')), vm('y', 'b', 6), vm('z', 'b', 8)],
    'y>a, x>b',
  ],
  [
    'a rule that cannot be kept is reported',
    [a, b],
    [vm('x', 'a', 4, only('c'))],
    'x breaks a rule: a has no SSD',
  ],
  [
    'the cheaper busy VM moves',
    [a, b],
    [vm('db', 'a', 8, busy(2.5, 2)), vm('web', 'a', 2, busy(2.5, 2)), vm('idle', 'a', 1, busy(0))],
    'web>b',
  ],
  ['one peak moves nothing', [a, b], [vm('db', 'a', 8, busy(2.5, 1)), vm('web', 'a', 2, busy(2.5, 1))], ''],
  ['a move that only shifts the overload is not made', [a, b], [vm('db', 'a', 8, busy(6))], OVERLOAD],
  [
    'a host that holds the data is preferred',
    [a, b, c],
    crowded({ moveBytesTo: new Map([['c', 0]]) }),
    'web>c',
    { noticeAbove: 0.8 },
  ],
  [
    'a failed move is avoided',
    [a, b, c],
    crowded({ failures: new Map([['b', 1]]) }),
    'web>c',
    { noticeAbove: 0.8 },
  ],
  ['and given up after three', [a, b], crowded({ failures: new Map([['b', 3]]) }), OVERLOAD],
  ['a moved VM rests', [a, b], crowded({ restedMs: 60_000 }), OVERLOAD],
  ['the budget holds', [a, b], crowded(), OVERLOAD, { movesMax: 0 }],
  [
    'a host without recent load takes nothing',
    [a, host('b', 16, { isUnmeasured: true })],
    crowded(),
    OVERLOAD,
  ],
  ['overload wakes a host', [a, asleep], crowded(), 'wake z, web>z', { noticeAbove: 0.8 }],
  ['but not below its threshold', [a, asleep], crowded(), OVERLOAD, { wakeAbove: 1.6 }],
  [
    'an idle VM gives way',
    [a, host('b', 4)],
    [...crowded(), vm('idle', 'b', 4)],
    'idle>a, web>b',
    { noticeAbove: 0.8 },
  ],
  [
    'disks count',
    [a, b],
    [1, 2].map((n) => vm(`v${n}`, 'a', n, { load: { disk: day(() => 130e6) } })),
    'v1>b',
  ],
  [
    'memory counts',
    [a, b],
    [5, 11].map((n) => vm(`v${n}`, 'a', n, { load: { memory: day(() => n * 1024) } })),
    'v5>b',
  ],
  ['a preference brings a VM back', [a, b], [vm('x', 'a', 2, { scores: new Map([['b', 50]]) })], 'x>b'],
  [
    'but not into an overload',
    [a, b],
    [vm('x', 'a', 2, { ...busy(2), scores: new Map([['b', 50]]) }), vm('y', 'b', 2, busy(2))],
    '',
  ],
  [
    'the emptier host sleeps',
    [sleepy('a'), sleepy('b')],
    [vm('x', 'a', 4), vm('y', 'b')],
    'y>a, sleep b',
    POWER,
  ],
  [
    'not while it is needed for load',
    [sleepy('a'), sleepy('b')],
    [vm('x', 'a', 4, busy(2)), vm('y', 'b', 2, busy(2))],
    '',
    POWER,
  ],
  [
    'not after a short overload either',
    [a, sleepy('b')],
    [vm('x', 'a', 4, busy(2, 1)), vm('y', 'b', 2, busy(2, 1))],
    '',
    { ...POWER, sleepAfterMs: STEP_MS },
  ],
  ['not while a resting VM waits for it', [a, sleepy('b')], crowded({ restedMs: 0 }), OVERLOAD, POWER],
  ['not right after its wake', [a, { ...sleepy('b'), awakeMs: 0 }], [vm('x', 'a')], '', POWER],
  ['not while it is the room for a failure', [a, sleepy('b')], [vm('x', 'a')], '', SPARE],
  [
    'two small hosts sleep rather than a large one',
    [sleepy('a', 32), sleepy('b'), sleepy('c')],
    [vm('x', 'b', 12), vm('y', 'c', 10)],
    'x>a, y>a, sleep b, sleep c',
    POWER,
  ],
  [
    'other VMs make room for a sleep',
    [sleepy('a'), b, c],
    [vm('x', 'a', 12), vm('y', 'b', 6), vm('z', 'c', 8, { stays: 'is pinned' })],
    'y>c, x>b, sleep a',
    POWER,
  ],
  [
    'a move makes room for a failure',
    [a, b, c],
    [vm('x', 'a', 12), vm('y', 'b', 6), vm('z', 'c', 8)],
    'y>c',
    SPARE,
  ],
  ['a wake makes room for a failure', [a, asleep], [vm('x', 'a')], 'wake z', SPARE],
  [
    'a new VM does not take that room',
    [a, b],
    [vm('x', 'a', 10), vm('new', undefined, 10)],
    'no host can take new',
    SPARE,
  ],
  ['evenness is only on request', [a, b], [vm('x', 'a', 4), vm('y', 'a', 4)], ''],
  ['and then takes few moves', [a, b], [vm('x', 'a', 4), vm('y', 'a', 4)], 'x>b', EVEN],
]

for (const [title, hosts, vms, result, policy] of CASES)
  test(title, (t) => {
    const { steps, unmet } = plan({ hosts, vms, stepMs: STEP_MS }, { ...DEFAULT_POLICY, ...policy })
    t.is([...steps.map(short), ...unmet.map(({ reason }) => reasonText(reason))].join(', '), result)
  })

test('a site that is a minute old mends a load just above its threshold, and says why', (t) => {
  const load = { cpu: new Float32Array(6).fill(1.8) }
  const site = { hosts: [a, b], vms: [vm('x', 'a', 1, { load }), vm('y', 'a', 2, { load })], stepMs: 10_000 }
  const [step] = plan(site, { ...DEFAULT_POLICY, lastsMs: 30_000 }).steps
  t.like(step, { vm: 'x', goal: 'load', costBytes: 2 ** 30, reason: { percent: 90, isNow: true } })
  t.true(step!.gain > 0)
  t.deepEqual(plan(site, DEFAULT_POLICY).steps, [])
})

test('room in sum is no room for a failure, and that of a standby is', (t) => {
  const lossOfA = (x: SnapshotVm, gib: number) =>
    finish(losses({ hosts: [a, b, c], vms: [x, vm('y', 'b', gib), vm('z', 'c', 8)] }, DEFAULT_POLICY))[0]
  const x = vm('x', 'a', 12)
  t.like(lossOfA(x, 6), { stranded: ['x'], missing: { memoryMiB: 12 * 1024 } })
  t.deepEqual(lossOfA({ ...x, standby: { host: 'b', size: x.size } }, 4)?.placed, new Map([['x', 'b']]))
})

test('each host has a clause or a score', (t) => {
  const site = { hosts: [a, b, asleep], vms: [vm('x', 'a', 4, apart()), vm('y', 'b', 2, apart())] }
  t.deepEqual(weigh(site, DEFAULT_POLICY, 'x'), [
    { host: 'a', score: 100, parts: { memory: 100, rules: 0, load: 0, cost: 0 } },
    { host: 'b', refusal: 'has y (apart: db by host)' },
    { host: 'z', refusal: 'is asleep' },
  ])
})

test('a replay acts on what was known by then, within its budget and hours', (t) => {
  const site = {
    hosts: [a, b],
    vms: [vm('x', 'a', 1, busy(3, 12)), vm('y', 'a', 2, busy(3, 12))],
    stepMs: STEP_MS,
  }
  const replay = (limits = {}) => finish(replaying(site, DEFAULT_POLICY, limits))
  t.like(replay(), { moves: 1, steps: [{ index: 277, vm: 'x' }], unmetCpuShare: 4 / 72 })
  t.like(replay({ movesPerDay: 0 }), { moves: 0, unmetCpuShare: 1 / 3 })
  t.like(replay({ isOpen: (index: number) => index >= 280 }), { steps: [{ index: 280 }] })
})

test('a large site is planned in slices', (t) => {
  t.true([...planning(largeSite(32, 500), DEFAULT_POLICY)].length > 5)
})

const TIES: Tie[] = [
  { kind: 'apart', group: 'p', by: 'host' },
  { kind: 'apart', group: 'q', by: 'rack', max: 2 },
  { kind: 'apart', group: 'r', by: 'host', weight: 30 },
  { kind: 'together', group: 's', by: 'host' },
  { kind: 'together', group: 't', by: 'rack' },
  { kind: 'together', group: 'u', by: 'host', weight: 30 },
]
const anyState = fc.constantFrom('awake', 'awake', 'awake', 'awake', 'draining', 'asleep', 'closed')
const anySite = fc
  .tuple(
    fc.array(fc.tuple(fc.integer({ min: 8, max: 24 }), anyState), { minLength: 2, maxLength: 5 }),
    fc.array(fc.tuple(fc.nat(4), fc.nat(7), fc.nat(9), fc.nat(20), fc.nat(12), fc.nat(12), fc.nat(5)), {
      minLength: 3,
      maxLength: 9,
    }),
  )
  .map(([sizes, rows]): Snapshot => {
    const hosts = sizes.map(([gib, state], at) =>
      host(`h${at}`, gib, { state, maySleep: at > 0, labels: { rack: String(at % 2) } }),
    )
    const vms = rows.map(([on, gib, tie, second, refused, liked, cores], at) =>
      vm(`v${at}`, hosts[on]?.state === 'asleep' ? undefined : hosts[on]?.id, gib + 1, {
        ties: TIES.filter((_, index) => index === tie || index === second),
        refusals: new Map([[`h${refused}`, 'is refused']]),
        scores: new Map([[`h${liked}`, 40]]),
        load: { cpu: new Float32Array(2).fill(cores / 2) },
        ...(refused === 12 && { stays: 'is pinned' }),
      }),
    )
    return { hosts, vms, stepMs: 12 * STEP_MS }
  })
const anyPolicy = fc
  .record({
    goals: fc.subarray([...GOALS]),
    keepsSpare: fc.boolean(),
    movesMax: fc.constantFrom(Infinity, Infinity, 2),
  })
  .map((terms): Policy => ({ ...DEFAULT_POLICY, ...terms }))

const places = ({ hosts, vms }: Snapshot, tie: Tie): string[] =>
  vms.flatMap(({ host: on, ties }) =>
    on && ties?.includes(tie) ? (hosts.find(({ id }) => id === on)?.labels?.[tie.by] ?? on) : [],
  )

function faultOf(site: Snapshot, step: Step): string | false {
  const to = site.hosts.find(({ id }) => id === (step.kind === 'move' ? step.to : step.host))!
  const next = after(site, [step], 0)
  const there = next.vms.filter((each) => each.host === to.id)
  if (to.state !== (step.kind === 'wake' ? 'asleep' : 'awake')) return `its host is ${to.state}`
  if (step.kind !== 'move')
    return (there.length > 0 || (step.kind === 'sleep' && !to.maySleep)) && 'it may not sleep'
  const { host: from, refusals, stays, ties = [] } = site.vms.find(({ id }) => id === step.vm)!
  if (from !== step.from || (from && stays) || refusals?.has(to.id)) return 'it may not go there'
  if (there.reduce((sum, { size }) => sum + size.memoryMiB, 0) > to.capacity.memoryMiB) return 'no room'
  const isCrowded = (tie: Tie): boolean =>
    places(next, tie).filter((place) => place === (to.labels?.[tie.by] ?? to.id)).length > (tie.max ?? 1)
  return ties.some((tie) => tie.kind === 'apart' && !tie.weight && isCrowded(tie)) && 'not apart'
}

testProp(
  'each step fits, keeps the hard rules and has a reason',
  [anySite, anyPolicy],
  (t, start, policy) => {
    const { steps } = plan(start, policy)
    let site = start
    for (const step of steps) {
      t.false(faultOf(site, step), short(step))
      t.true(reasonText(step.reason).length > 0 && Number.isFinite(step.gain))
      site = after(site, [step], 0)
    }
    for (const tie of TIES.filter(({ kind, weight }) => kind === 'together' && !weight))
      t.true(
        new Set(places(site, tie)).size <= Math.max(1, new Set(places(start, tie)).size),
        `group ${tie.group} is split`,
      )
    t.true(steps.filter(({ goal, kind }) => kind === 'move' && goal !== 'hosts').length <= policy.movesMax)
  },
)

testProp('plans come to rest', [anySite, anyPolicy], (t, start, policy) => {
  let site = start
  const plans: string[] = []
  while (plans.length < 10 && plans.at(-1) !== '') {
    const { steps } = plan(site, policy)
    plans.push(steps.map((step) => `${short(step)} (${step.goal})`).join(', '))
    site = after(site, steps, 100 * 3_600_000)
  }
  t.is(plans.at(-1), '', plans.slice(-3).join('; '))
})

test('the work for all losses is bounded when every host has a VM that fits nowhere else', (t) => {
  const hosts = Array.from({ length: 128 }, (_, n) => host(`h${n}`, 64))
  const vms = hosts.flatMap(({ id }, n) => [
    vm(`last${n}`, id, 1, apart()),
    ...[0, 1, 2].map((k) => vm(`v${k}-${n}`, id, 2, apart({ group: `g${k}-${n % 2}` }))),
  ])
  const search = losses({ hosts, vms, stepMs: STEP_MS }, DEFAULT_POLICY)
  let next = search.next()
  let slices = 0
  while (next.done !== true && slices++ < 5_000) next = search.next()
  t.deepEqual(
    next.value?.map(({ stranded }) => stranded),
    hosts.map((_, n) => [`last${n}`]),
  )
})

test('a move that mends a rule says so, also if evenness has chosen the VM', (t) => {
  const failed = vm('x', 'a', 1, { ...apart(), failures: new Map([['b', 1]]) })
  const vms = [failed, vm('y', 'a', 1, apart()), vm('z', 'a', 1, { stays: 'is pinned' }), vm('w', 'c', 1)]
  t.like(plan({ hosts: [a, b, c], vms }, { ...DEFAULT_POLICY, ...EVEN }).steps, [{ vm: 'y', goal: 'rules' }])
})
