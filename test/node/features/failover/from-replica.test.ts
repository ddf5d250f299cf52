/** `vm failover`: when it is a takeover and when a fork, and what becomes of the host that returns. */
import test from 'ava'
import { macOf } from '../../../../node/vm/mac.ts'
import { forkedSpec } from '../../../../node/features/points/host/forked-spec.ts'
import type { FailoverPlan } from '../../../../node/rpc/operations/failover.ts'
import type { VmView } from '../../../../node/rpc/views.ts'
import { metaDataOf } from '../../../../node/vm/user-data/meta-data.ts'
import { specOf } from '../../../../node/vm/spec/stored-spec.ts'
import { specNamed } from '../../../../simulator/operators.ts'
import { long, seedsUpTo } from '../../../tier.ts'
import { PointMesh } from '../points/support.ts'

const protect = (mesh: PointMesh, replica: string): void =>
  void mesh.value('aa-1', 'vm.set', {
    name: 'web',
    changes: { protect: { replicas: [replica], rpo: '15s' } },
    dryRun: false,
  })

function untilLost(mesh: PointMesh, at: string): void {
  const isLost = ({ hostState }: VmView): boolean => hostState === 'unreachable' || hostState === 'lost'
  for (let seconds = 0; seconds < 90 && !mesh.value<VmView[]>(at, 'vm.list', {}).some(isLost); seconds++)
    mesh.run(1_000)
}

test('a fork has the cards and the instance of its VM', (t) => {
  const old = 'aaaaaaaa-' + '0'.repeat(26)
  const next = 'bbbbbbbb-' + '1'.repeat(26)
  const nics = [{ kind: 'bridge', bridge: 'br0', address: '192.0.2.7/24' }]
  const spec = specOf({ spec: JSON.stringify({ ...specNamed('web'), nics, dependsOn: ['db', 'dns'] }) })
  const fork = forkedSpec(old, spec, 'web-2', ['dns'])
  t.like(fork, { name: 'web-2', nics: [{ ...nics[0], mac: macOf(old, 0) }], dependsOn: ['dns'] })
  t.is(metaDataOf(next, fork), metaDataOf(old, spec))
  t.is(forkedSpec(old, { ...spec, nics: [] }, 'web', []).cloudInit, undefined)
})

test('a takeover needs force, and the host that returns ends its guest and keeps its disks', (t) => {
  const mesh = new PointMesh([3])
  const id = mesh.running('web', 'aa-2')
  protect(mesh, 'aa-3')
  mesh.run(3_000)
  const least = mesh.count(id)
  mesh.run(7_000)
  t.like(mesh.typed('aa-1', 'vm.failover', { name: 'web', force: true }), { failure: { code: 'HOST_ALIVE' } })
  mesh.host('aa-2').kill()
  untilLost(mesh, 'aa-1')
  untilLost(mesh, 'aa-3')
  t.regex(mesh.problems('aa-1')[0]?.text ?? '', /godwit vm failover aa\/web /)
  t.like(mesh.value('aa-1', 'vm.failover.plan', { name: 'web' }), {
    mode: 'takeover',
    host: 'aa-2',
    to: 'aa-3',
    missing: [],
  })
  t.like(mesh.typed('aa-1', 'vm.failover', { name: 'web' }), { failure: { code: 'FAILOVER_UNSAFE' } })
  t.like(mesh.done('aa-1', 'vm.failover', { name: 'web', force: true }), { id, on: 'aa-3' })
  t.true((mesh.guests().find(({ host }) => host === 'aa-3')?.count ?? -1) >= least)
  mesh.host('aa-2').start()
  mesh.until('the old disks are kept', () =>
    mesh
      .host('aa-2')
      .disks.keptCopies()
      .some(({ vm }) => vm === id),
  )
  t.deepEqual(mesh.whereRuns(id), ['aa-3'])
})

long('the copy that a move has left is enough, typed at another site', (t) => {
  const mesh = new PointMesh([3, 1])
  const id = mesh.running('web', 'aa-2')
  mesh.movesTo('aa-2', 'web', 'aa-3')
  mesh.run(20_000)
  mesh.host('aa-3').cutPower()
  for (const at of ['aa-1', 'aa-2', 'bb-1']) untilLost(mesh, at)
  const order = { name: 'aa/web', force: true }
  t.like(mesh.typed('bb-1', 'vm.failover', { ...order, to: 'bb' }), { failure: { code: 'USAGE' } })
  t.like(mesh.done('bb-1', 'vm.failover', { ...order, to: 'aa-2' }), { id, on: 'aa-2' })
  t.deepEqual(mesh.whereRuns(id), ['aa-2'])
  t.like(mesh.typed('bb-1', 'vm.failover', order), { failure: { code: 'HOST_ALIVE' } })
})

long('a takeover ends the move during which the host has died', (t) => {
  const mesh = new PointMesh([3])
  const id = mesh.running('web', 'aa-2')
  protect(mesh, 'aa-3')
  mesh.run(10_000)
  mesh.move('aa-2', 'web', 'aa-3')
  mesh.until('the move is marked', () => mesh.vm('aa-1', id)?.move !== undefined)
  mesh.host('aa-2').cutPower()
  for (const at of ['aa-1', 'aa-3']) untilLost(mesh, at)
  t.truthy(mesh.vm('aa-1', id)?.move)
  mesh.done('aa-1', 'vm.failover', { name: 'web', force: true })
  mesh.host('aa-2').start()
  mesh.run(60_000)
  t.deepEqual(mesh.whereRuns(id), ['aa-3'])
})

for (const seed of seedsUpTo(6, []))
  long(`over a flapping link with killed peers, a fork has all that was called safe (${seed})`, (t) => {
    const mesh = new PointMesh([1, 1])
    const { network } = mesh.cluster
    const id = mesh.running('web', 'aa-1')
    protect(mesh, 'bb')
    const counts: { atMs: number; count: number }[] = []
    let state = seed
    let safeMs = 0
    const roll = (sides: number): number => (state = (state * 48_271) % 2_147_483_647) % sides
    const restart = (name: string): void => {
      mesh.host(name).kill()
      mesh.host(name).start()
      mesh.until('it is ready', () => mesh.host(name).node?.ready() === true)
    }
    const faults = [
      () => network.cutSite('bb'),
      () => network.heal(),
      () => network.heal(),
      () => restart('aa-1'),
      () => mesh.reboot('bb-1'),
    ]
    for (let round = 0; round < 40; round++) {
      counts.push({ atMs: mesh.context('aa-1').ports.clock.wallMs(), count: mesh.count(id) })
      mesh.run(roll(9_000))
      safeMs = Math.max(safeMs, Date.parse(mesh.context('aa-1').points.marksOf(id).safeAt ?? '') || 0)
      faults[roll(faults.length)]?.()
    }
    mesh.host('aa-1').cutPower()
    network.heal()
    if (seed % 2 === 0) mesh.reboot('bb-1')
    mesh.run(60_000)
    const order = { name: 'web', as: 'web' }
    const plan = mesh.value<FailoverPlan>('bb-1', 'vm.failover.plan', order)
    t.like(plan, { mode: 'fork', why: '--as asks for one', to: 'bb-1' })
    t.true(safeMs > 0 && Date.parse(plan.point.at) >= safeMs)
    const fork = mesh.done('bb-1', 'vm.failover', order)
    t.not(fork.id, id)
    t.true(mesh.count(fork.id) >= (counts.findLast(({ atMs }) => atMs <= safeMs)?.count ?? Infinity))
    t.like(mesh.typed('bb-1', 'vm.failover', { name: 'aa/web', as: 'other' }), {
      failure: { code: 'TWIN_RUNS' },
    })
  })
