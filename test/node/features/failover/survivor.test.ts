/** What an operator does on a host whose site has no majority. */
import test from 'ava'
import type { FailoverPlan } from '../../../../node/rpc/operations/failover.ts'
import type { ProblemView, VmView } from '../../../../node/rpc/views.ts'
import { long, longUnless } from '../../../tier.ts'
import { PairMesh } from './support.ts'

const FORCE = { name: 'web', force: true }

/** aa-1 is the only voter. */
const twoHosts = (): PairMesh => new PairMesh([2])
const threeHosts = (): PairMesh => new PairMesh([3], 3)

const journal = (mesh: PairMesh, at: string): string =>
  JSON.stringify(mesh.value(at, 'events', { level: 'info', limit: 500 }))
const notice = (mesh: PairMesh, at: string): ProblemView | undefined =>
  mesh.problems(at).find(({ kind }) => kind === 'taken-over')

test('the survivor of two hosts stops, starts and snapshots its VM, and reports that later', (t) => {
  const mesh = twoHosts()
  const id = mesh.running('web', 'aa-2')
  mesh.host('aa-1').cutPower()
  t.like(mesh.typed('aa-2', 'vm.stop', { name: 'web' }), { value: { state: 'stopped', wanted: 'stopped' } })
  t.like(mesh.typed('aa-2', 'vm.restart', { name: 'web' }), { value: { state: 'running' } })
  t.truthy(mesh.done('aa-2', 'vm.snapshot', { name: 'web' }).point)
  t.true(mesh.typed('aa-2', 'vm.stop', { name: 'web', kill: true }).ok)
  mesh.reboot('aa-2')
  mesh.run(3_000)
  t.like(mesh.value<VmView[]>('aa-2', 'vm.list', {})[0], { state: 'stopped', wanted: 'stopped' })
  mesh.host('aa-1').start()
  mesh.until('the wish is decided', () => mesh.context('aa-2').vms.grantOf(id)?.wish === undefined)
  t.is(mesh.vm('aa-1', id)?.wanted, 'stopped')
  t.deepEqual(mesh.whereRuns(id), [])
})

for (const [first, second, wanted] of [
  ['aa-2', 'aa-1', 'running'],
  ['aa-1', 'aa-2', 'stopped'],
] as const)
  long(`of commands on both sides of a cut, the later one counts: that on ${second}`, (t) => {
    const mesh = threeHosts()
    const id = mesh.running('web', 'aa-2')
    mesh.unplug('aa-2')
    mesh.run(30_000)
    for (const at of [first, second]) mesh.typed(at, at === 'aa-2' ? 'vm.stop' : 'vm.start', { name: 'web' })
    t.deepEqual(mesh.whereRuns(id), [])
    mesh.cluster.network.heal()
    mesh.run(40_000)
    t.is(mesh.vm('aa-1', id)?.wanted, wanted)
    t.is(mesh.whereRuns(id).length, wanted === 'running' ? 1 : 0)
    t.is(journal(mesh, 'aa-2').includes('a later command'), wanted === 'running')
  })

long('a failover does not choose between a copy and a point by a date in the future', (t) => {
  const mesh = new PairMesh([2, 1])
  mesh.paired('web', 'aa-1', 'aa-2', 'manual')
  mesh.host('aa-1').setDate(Date.UTC(2041, 0))
  mesh.value('bb-1', 'backup.open', { path: '/nas', plain: true, writes: true, isNew: true })
  const { point } = mesh.done('bb-1', 'backup.create', { name: 'aa/web', path: '/nas' })
  mesh.host('aa-1').cutPower()
  mesh.run(30_000)
  t.throws(() => mesh.value('aa-2', 'vm.failover.plan', { name: 'web' }), { message: /is dated 2041/ })
  t.like(mesh.value('aa-2', 'vm.failover.plan', { name: 'web', point }), { isCopy: false })
})

long('no wish is taken during a move', (t) => {
  const mesh = twoHosts()
  const id = mesh.running('web', 'aa-2')
  mesh.slowDisks('aa-1', 60_000)
  mesh.move('aa-2', 'web', 'aa-1')
  mesh.until('the move is marked', () => mesh.vm('aa-2', id)?.move !== undefined)
  mesh.host('aa-1').cutPower()
  t.false(mesh.typed('aa-2', 'vm.stop', { name: 'web' }).ok)
  t.is(mesh.context('aa-2').vms.grantOf(id)?.wish, undefined)
})

for (const how of ['is frozen', 'has booted alone'])
  long(`an armed VM that ${how} runs by force only`, (t) => {
    const mesh = threeHosts()
    const id = mesh.paired('web', 'aa-1', 'aa-2')
    for (const name of ['aa-2', 'aa-3']) mesh.host(name).cutPower()
    mesh.run(9_000)
    if (how === 'has booted alone') mesh.reboot('aa-1')
    for (const method of ['vm.start', 'vm.resume', 'vm.restart', 'vm.stop'] as const) {
      const askedMs = mesh.world.nowMs
      t.like(mesh.typed('aa-1', method, { name: 'web' }), { failure: { code: 'VM_WAITS', standby: 'aa-2' } })
      t.true(mesh.world.nowMs - askedMs < 4_000)
    }
    t.deepEqual(mesh.whereRuns(id), [])
    t.like(mesh.typed('aa-1', 'vm.start', FORCE), { value: { state: 'running' } })
    t.true(mesh.longestStall(id, 5_000) <= 200)
    t.regex(journal(mesh, 'aa-1'), /released by force, which is unsafe/)
    for (const name of ['aa-2', 'aa-3']) mesh.host(name).start()
    mesh.untilCopy('aa-1', id, 'armed')
  })

for (const fault of ['has no power', 'is cut off'])
  longUnless(fault === 'has no power')(`the survivor takes over when the only voter ${fault}`, (t) => {
    const mesh = twoHosts()
    const id = mesh.paired('web', 'aa-1', 'aa-2', 'manual')
    mesh.run(2_000)
    const count = mesh.count(id)
    const lostMs = mesh.context('aa-2').ports.clock.wallMs()
    if (fault === 'is cut off') mesh.unplug('aa-1')
    else mesh.host('aa-1').cutPower()
    mesh.run(10_000)
    const plan = mesh.value<FailoverPlan>('aa-2', 'vm.failover.plan', { name: 'web' })
    t.like(plan, { mode: 'takeover', isCopy: true, to: 'aa-2', recoversAt: plan.toId })
    t.true(Math.abs(Date.parse(plan.silentSince ?? '') - lostMs) < 1_000)
    t.like(mesh.typed('aa-2', 'vm.failover', { name: 'web' }), { failure: { code: 'FAILOVER_UNSAFE' } })
    t.is(mesh.context('aa-2').agreement.site.generation, 0)
    t.like(mesh.done('aa-2', 'vm.failover', { ...FORCE, point: plan.point.id }), { id, on: 'aa-2' })
    t.true((mesh.guests().find(({ host }) => host === 'aa-2')?.count ?? -1) >= count)
    t.regex(
      notice(mesh, 'aa-2')?.text ?? '',
      /^aa-2 took web from aa-1 .* it lacks whatever was written later/,
    )
    if (fault === 'is cut off') {
      mesh.reboot('aa-2')
      mesh.cluster.network.heal()
    } else mesh.host('aa-1').start()
    mesh.untilCopy('aa-2', id, 'in-sync', 120_000)
    t.deepEqual(mesh.whereRuns(id), ['aa-2'])
    t.is(mesh.host('aa-1').disks.keptCopies().length, 1)
    t.is(mesh.context('aa-1').agreement.site.generation, mesh.context('aa-2').agreement.site.generation)
    t.deepEqual(notice(mesh, 'aa-1')?.next, ['godwit', 'vm', 'move', 'aa/web', '--to', 'aa-1'])
    mesh.done('aa-2', 'vm.move', { name: 'web', to: 'aa-1', mode: 'cold' })
    t.is(notice(mesh, 'aa-1'), undefined)
  })

long('the only voter takes over without a new generation', (t) => {
  const mesh = twoHosts()
  const id = mesh.paired('web', 'aa-2', 'aa-1', 'manual')
  mesh.host('aa-2').cutPower()
  mesh.run(10_000)
  t.like(mesh.done('aa-1', 'vm.failover', FORCE), { id, on: 'aa-1' })
  t.is(mesh.context('aa-1').agreement.site.generation, 0)
})

long('in the first seconds of a silence it says when to repeat the command', (t) => {
  const mesh = threeHosts()
  const id = mesh.paired('web', 'aa-1', 'aa-2', 'manual')
  mesh.host('aa-1').cutPower()
  const early = mesh.typed('aa-3', 'vm.failover', FORCE)
  t.like(early, { failure: { code: 'HOST_SILENT' } })
  mesh.run(!early.ok && early.failure.code === 'HOST_SILENT' ? early.failure.retryAfterMs : 0)
  t.like(mesh.typed('aa-3', 'vm.failover', { ...FORCE, to: 'aa-3' }), { failure: { code: 'USAGE' } })
  t.like(mesh.done('aa-3', 'vm.failover', FORCE), { id, on: 'aa-2' })
  t.is(mesh.context('aa-2').agreement.site.generation, 0)
})

long('one host of three starts no new generation', (t) => {
  const mesh = threeHosts()
  mesh.paired('web', 'aa-1', 'aa-2', 'manual')
  mesh.unplug('aa-2')
  mesh.run(40_000)
  t.false(mesh.typed('aa-2', 'vm.failover', FORCE).ok)
  t.is(mesh.context('aa-2').agreement.site.generation, 0)
})

long('an armed VM is left to its standby, and the status says that nothing is lost', (t) => {
  const mesh = threeHosts()
  const id = mesh.paired('web', 'aa-1', 'aa-2')
  mesh.host('aa-1').cutPower()
  mesh.run(3_000)
  t.like(mesh.typed('aa-3', 'vm.failover', FORCE), { failure: { code: 'FAILOVER_DUE', standby: 'aa-2' } })
  mesh.until('it runs again', () => mesh.whereRuns(id).length > 0)
  mesh.run(5_000)
  t.regex(notice(mesh, 'aa-3')?.text ?? '', /by itself: no flushed write is lost/)
})
