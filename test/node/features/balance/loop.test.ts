/** The leader's loop and the commands around it, on whole simulated peers. */
import test from 'ava'
import type { PlacementProgram } from '../../../../node/placement/policy/program.ts'
import type { BalanceView, PolicyView, ReplayView } from '../../../../node/rpc/operations/balance.ts'
import type { JobView } from '../../../../node/rpc/views.ts'
import { failed } from '../../../../protocols/outcome.ts'
import { specNamed } from '../../../../simulator/operators.ts'
import { long } from '../../../tier.ts'
import { HOSTS, Site } from './site.ts'

test('auto moves one busy VM once, says why, and then reads only new load', (t) => {
  const site = new Site().overload({ mode: 'auto', rest: '10s' })
  const [step, ...others] = site.ended()
  t.like(step, { state: 'done', planned: { why: 'the VMs of aa-1 need 95 % of its CPU' } })
  t.deepEqual([others, site.hostOf('idle')], [[], 'aa-1'])
  t.is(site.value<JobView>('bb-1', 'job.show', { name: step?.job }).reason, step?.planned?.why)
  site.run(30_000)
  t.deepEqual([site.plans().length, site.count('balance-step'), site.reads.at(-1)], [1, 1, 2])
  t.deepEqual(site.status().problems, [])
})

test('confirm reports a proposal once, at every site, and takes only its id', (t) => {
  const site = new Site().overload({ mode: 'confirm' })
  site.run(25_000)
  const accept = site.problem('steps-to-confirm')?.next.at(-1)
  site.busy.set('web', 0.85).set('db', 1)
  site.run(30_000)
  t.deepEqual(site.problem('steps-to-confirm', 'bb-1')?.next, [
    'godwit',
    'rebalance',
    '--site',
    'aa',
    '--accept',
    accept,
  ])
  t.deepEqual([site.plans(), site.count('balance-recommended')], [[], 1])
  t.like(site.answer('aa-3', 'balance.start', { accept: 'other' }), { failure: { code: 'STALE' } })
  t.is(site.value<BalanceView>('bb-1', 'balance.start', { site: 'aa', accept }).id, accept ?? '')
  t.like(site.ended(), [{ state: 'done' }])
  t.is(site.problem('steps-to-confirm'), undefined)
})

long('auto waits for its budget and its hours, and a replay shows the difference', (t) => {
  const site = new Site().overload({ mode: 'auto', movesPerDay: 0 })
  site.run(25_000)
  t.regex(site.problem('steps-recommended')?.text ?? '', /budget has 0 of 0/)
  t.like(site.value<ReplayView[]>('bb-1', 'policy.test', { site: 'aa', policy: {}, hours: 2 }), [
    { moves: 0 },
    { moves: 1 },
  ])
  const hour = (new Date(site.context('aa-1').ports.clock.wallMs()).getUTCHours() + 5) % 24
  site.apply({ mode: 'auto', hours: `${hour}:00-${hour}:30` }).run(25_000)
  t.regex(site.problem('steps-recommended')?.text ?? '', /has hours/)
  t.deepEqual(site.plans(), [])
  const back = (): PolicyView => site.value('aa-3', 'policy.rollback', {})
  t.like(back(), { version: 3, written: { movesPerDay: 0 } })
  t.like(back(), { version: 4, effective: { mode: 'recommend' } })
})

long('moves that keep failing become rare', (t) => {
  const site = new Site()
  for (const host of HOSTS.slice(1))
    site.host(host).disks.prepare = (_vm, _disks, done) =>
      done(failed({ code: 'IO', path: 'disk', why: 'broken' }))
  site.overload({ mode: 'auto' }).run(600_000)
  const steps = site.plans().flatMap((plan) => plan.steps)
  t.true(steps.length > 1 && steps.length <= 5, `${steps.length} steps`)
  t.true(steps.every(({ state }) => state !== 'done'))
  t.not(`${steps[0]?.name} ${steps[0]?.planned?.to}`, `${steps[1]?.name} ${steps[1]?.planned?.to}`)
})

long('a VM that an operator has moved rests', (t) => {
  const site = new Site()
  site.busy.set('web', 1).set('db', 1)
  site.add('web', 'aa-1', { policy: 'pinned' }).add('db', 'aa-2').movesTo('aa-2', 'db', 'aa-1')
  site.apply({ mode: 'auto', rest: '90s' }).run(60_000)
  t.deepEqual(site.plans(), [])
  t.is(site.count('balance-notice'), 1)
  t.like(site.ended(), [{ name: 'db', state: 'done' }])
})

long('rebalance fills empty hosts, and a new leader goes on with it', (t) => {
  const site = new Site()
  for (const name of ['a', 'b', 'c']) site.add(name, 'aa-2', { memoryMiB: 4_096 })
  t.like(site.plan(), { id: '', notes: ['godwit rebalance would spread the VMs, with 2 moves'] })
  site.value('aa-2', 'balance.start', {})
  t.like(site.answer('aa-3', 'balance.start', {}), { failure: { code: 'BUSY' } })
  site.value('aa-2', 'raft.transfer', {
    group: 'site',
    to: HOSTS.find((host) => site.context(host).agreement.site.role !== 'leader'),
  })
  t.like(site.ended(), [{ state: 'done' }, { state: 'done' }])
  t.is(new Set(['a', 'b', 'c'].map((name) => site.hostOf(name))).size, 3)
  t.is(site.value<BalanceView>('aa-2', 'balance.start', {}).job, undefined)
})

test('a drain leaves the only large room to the large VM, and status says what would not fit', (t) => {
  const site = new Site().add('x', 'aa-2', { memoryMiB: 8_192 }).add('y', 'aa-3', { memoryMiB: 12_288 })
  site.add('a', 'aa-1', { memoryMiB: 4_096 }).add('b', 'aa-1', { memoryMiB: 8_192 })
  const rooms = Object.fromEntries(site.status().survival?.losses.map(({ peer, room }) => [peer, room]) ?? [])
  t.like(rooms, { 'aa-1': { fits: true }, 'aa-3': { stranded: ['y'], missing: { memoryMiB: 12_288 } } })
  t.like(site.plan({ without: ['aa-3'], added: [{}] }).steps, [{ name: 'y', to: 'new-1' }])
  site.value('bb-1', 'peer.drain', { name: 'aa-1', moveTo: 'auto' })
  site.ended()
  t.deepEqual([site.hostOf('a'), site.hostOf('b')], ['aa-3', 'aa-2'])
})

long('spare refuses a VM that would take the room for a failure', (t) => {
  const site = new Site().apply({ spare: true })
  const spec = { ...specNamed('c'), memoryMiB: 12_288 }
  site.add('a', undefined, { memoryMiB: 12_288 }).add('b', undefined, { memoryMiB: 12_288 })
  t.like(site.answer('aa-2', 'vm.create', { spec }), { failure: { code: 'NO_HOST' } })
})

long("the administrator's program steers creation, and its failure is reported once", (t) => {
  const site = new Site().apply({})
  let output = JSON.stringify({
    scores: [{ host: 'aa-3', points: 200 }],
    vetoes: [{ host: 'aa-3', vm: 'c' }],
  })
  const placementProgram: PlacementProgram = (_, done) => done({ output })
  for (const host of HOSTS) Object.assign(site.context(host).ports, { placementProgram })
  t.deepEqual(
    ['a', 'b', 'c'].map((name) => site.add(name, undefined).hostOf(name) === 'aa-3'),
    [true, true, false],
  )
  output = 'nonsense'
  site.add('d', undefined).run(30_000)
  t.regex(site.problem('placement-program')?.text ?? '', /not JSON/)
  t.is(site.count('placement-program-failed'), 1)
})

long('a spare host is emptied and sleeps, and a drain wakes it', (t) => {
  const site = new Site()
  const stateOf = (): string | undefined =>
    Object.values(site.context('aa-2').agreement.site.state.sleep ?? {})[0]?.state
  site.host('aa-3').power.command = 'suspend'
  site.value('aa-1', 'peer.sleep', { name: 'aa-3', test: true })
  site.run(180_000)
  site.add('a', 'aa-1', { memoryMiB: 12_288 }).add('b', 'aa-2', { memoryMiB: 12_288 }).add('c', 'aa-3')
  site.apply({ mode: 'auto', sleep: true }).run(60_000)
  t.like(site.ended(), [
    { name: 'c', state: 'done' },
    { kind: 'sleep', state: 'done' },
  ])
  t.is(stateOf(), 'asleep')
  site.value('aa-2', 'peer.drain', { name: 'aa-1', moveTo: 'auto' })
  site.run(120_000)
  t.like(site.plans()[1]?.steps, [{ kind: 'wake', state: 'done' }])
  t.is(site.hostOf('a'), 'aa-3')
})

long('VMs that stay together move together, also without the other site', (t) => {
  const site = new Site()
  const placement = { together: [{ group: 'shop', by: 'host' }] }
  site.busy.set('web', 0.5).set('db', 0.5).set('big', 1)
  site
    .add('web', 'aa-1', { placement })
    .add('db', 'aa-1', { placement })
    .add('big', 'aa-1', { policy: 'pinned' })
  site.apply({ mode: 'auto' }).host('bb-1').kill()
  t.like(site.ended(), [{ state: 'done' }, { state: 'done' }])
  t.is(site.hostOf('web'), site.hostOf('db'))
})

long('a guest that cannot move live stays, unless an operator allows its restart', (t) => {
  const site = new Site().overload({ mode: 'auto' })
  Object.assign(site.context('aa-1').ports.drivers.main.transfer ?? {}, { engine: () => undefined })
  site.run(30_000)
  t.deepEqual(site.plans(), [])
  t.regex(site.problem('policy-unmet')?.text ?? '', /would restart them/)
  site.value('aa-2', 'balance.start', { cold: true })
  t.like(site.ended(), [{ state: 'done' }])
})

test('a host with a full disk gets no VM and is no room, and a plan names the hosts that may not sleep', (t) => {
  const site = new Site().add('one', 'aa-1').add('two', 'aa-1').add('other', 'aa-2').apply({ sleep: true })
  for (const name of ['one', 'two'])
    site.value('aa-1', 'vm.set', { name, changes: { placement: { apart: [{ group: 'db' }] } } })
  t.like(site.plan().steps, [{ to: 'aa-3' }])
  Object.assign(site.context('aa-3').ports.host.sample(), { diskFreeBytes: 0 })
  site.run(20_000)
  t.like(site.plan().steps, [{ to: 'aa-2' }])
  t.regex(site.plan().notes.join('\n'), /--test` succeeds: aa-1/)
  t.regex(site.plan({ without: ['aa-1'] }).unmet[0]?.reason ?? '', /no host can take/)
})
