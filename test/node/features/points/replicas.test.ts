/** Replicas: how they arrive, when they are late, and what the VM's site cannot do to them. */
import test from 'ava'
import { conditionsOf } from '../../../../node/observation/alerts/conditions.ts'
import { expired, extendedKeepMs } from '../../../../node/features/points/host/expiry.ts'
import type { Holding } from '../../../../node/features/points/host/holdings.ts'
import type { VmView } from '../../../../node/rpc/views.ts'
import { captureMsOf, historyMsOf, lifetimeMs } from '../../../../node/vm/protection/protection.ts'
import type { Outcome } from '../../../../protocols/outcome.ts'
import { type Point, withoutDeltas } from '../../../../protocols/points.ts'
import { long } from '../../../tier.ts'
import { PointMesh } from './support.ts'

const HOUR_MS = 3_600_000
const DAY_MS = 86_400_000
const SITES = [
  { name: 'aa', peers: 1 },
  { name: 'bb', peers: 1 },
]

const protect = (mesh: PointMesh, rule: object): Outcome<unknown> =>
  mesh.typed('aa-1', 'vm.set', { name: 'web', changes: { protect: rule } })
const shown = (mesh: PointMesh, at = 'aa-1'): VmView => mesh.value<VmView[]>(at, 'vm.list', {})[0] as VmView
const ageMs = (mesh: PointMesh): number =>
  mesh.context('aa-1').ports.clock.wallMs() - Date.parse(shown(mesh).safeAt ?? '')
const problems = (mesh: PointMesh): string[] => mesh.problems('aa-1').map(({ kind }) => kind)
const held = (mesh: PointMesh, id: string, at = 'bb-1'): readonly Holding[] =>
  mesh.context(at).points.holdings.of(id)

test('points are made for the rpo, and `keep` applies to one of each `every`', (t) => {
  const rule = { replicas: ['hill'], rpo: '30s' }
  t.deepEqual([captureMsOf(rule), historyMsOf(rule)], [10_000, HOUR_MS])
  t.deepEqual(
    [captureMsOf({ ...rule, every: '5s' }), historyMsOf({ ...rule, every: '5s' })],
    [5_000, undefined],
  )
  const after = (beforeMs: number): number => lifetimeMs('24h,7d', beforeMs + 10_000, beforeMs, HOUR_MS)
  t.deepEqual([after(1), after(HOUR_MS - 1), after(DAY_MS - 1)], [HOUR_MS, DAY_MS, 7 * DAY_MS])
})

test('the replica that came last stays beside one that claims to be newer, and outlives its successor', (t) => {
  const replica = (storedMs: number): Holding =>
    ({ role: 'replica', storedMs, keepMs: 10, point: { storedMs } }) as never
  const old = replica(1)
  const last = replica(3)
  const forged = replica(2)
  t.deepEqual(expired([old, last, forged], DAY_MS, '1s'), [old.point])
  t.deepEqual([extendedKeepMs(last, 5), extendedKeepMs(last, DAY_MS + 3)], [undefined, DAY_MS])
})

test('a late replica and paused protection are alerts', (t) => {
  const vms = (['late', 'paused'] as const).map((kind) => ({
    name: kind,
    site: 'aa',
    host: 'a',
    wanted: 'running' as const,
    unprotected: { kind, why: 'no room' },
  }))
  const limits = { diskFullDays: 3, vmStarts: 3, lostMinutes: 5, clockMinutes: 2 }
  t.deepEqual(
    conditionsOf({ nowMs: 0, site: 'aa', peers: [], starts: [], vms }, limits).map(({ text }) => text),
    ['a replica of VM aa/late is late: no room', 'no recovery points of VM aa/paused are made: no room'],
  )
})

test('replicas resume after a cut, and only their holder deletes them', (t) => {
  const mesh = new PointMesh(SITES)
  const id = mesh.running('web', 'aa-1')
  t.like(protect(mesh, { replicas: ['cc'] }), { failure: { code: 'NOT_FOUND' } })
  for (const rule of [{ replicas: ['aa'] }, { rpo: '30s' }])
    t.like(protect(mesh, rule), { failure: { code: 'USAGE' } })
  t.true(protect(mesh, { replicas: ['bb'], rpo: '15s', keep: '10m' }).ok)
  mesh.run(12_000)
  t.true(ageMs(mesh) < 8_000)

  mesh.cluster.network.cutSite('bb')
  mesh.run(5_000)
  mesh.reboot('aa-1')
  mesh.run(16_000)
  t.like(shown(mesh), { state: 'running', unprotected: { kind: 'late', why: 'bb-1 does not answer' } })
  t.true(ageMs(mesh) > 20_000)
  t.true(problems(mesh).includes('late-replica'))
  mesh.cluster.network.heal()
  mesh.run(25_000)
  t.is(shown(mesh).unprotected, undefined)

  const before = held(mesh, id)
  const point = withoutDeltas(before.at(-1)?.point as Point)
  const { rpc, config } = mesh.context('aa-1')
  const offer = (change: Partial<Point>): Outcome<unknown> | undefined => {
    let answer: Outcome<unknown> | undefined
    const params = { vm: id, host: config.identity.peer, point: { ...point, ...change }, keep: '1s' }
    rpc.call(mesh.context('bb-1').config.identity.peer, 'replica.offer', params, (each) => (answer = each))
    mesh.until('the holder answers', () => answer !== undefined)
    return answer
  }
  t.like(offer({ disks: [] }), { value: { isStored: true } })
  for (const epoch of [
    [0, 9, 0, 1],
    [0, 1, 0, 0],
  ] as const)
    t.like(offer({ id: '0'.repeat(26), epoch }), { failure: { code: 'STALE' } })
  t.like(mesh.typed('aa-1', 'vm.snapshot.delete', { name: 'web', point: point.id }), {
    failure: { code: 'USAGE' },
  })
  t.true(protect(mesh, { keep: '1s' }).ok)
  t.true(mesh.typed('aa-1', 'vm.delete', { name: 'web', purge: true }).ok)
  mesh.run(32_000)
  t.deepEqual(held(mesh, id).slice(0, before.length), [...before])
  t.deepEqual(held(mesh, id, 'aa-1'), [])
  t.like(mesh.typed('aa-1', 'replica.delete', { name: 'web' }), { failure: { code: 'NOT_FOUND' } })
  t.true(mesh.typed('bb-1', 'replica.delete', { name: 'aa/web', beforeMs: 2 ** 47 }).ok)
  t.is(held(mesh, id).length, 1)
  mesh.done('bb-1', 'vm.copy', { name: 'web', as: 'web', atMs: 2 ** 47 })
})

long('a flood of points with a short rule and false times ends no earlier replica', (t) => {
  const mesh = new PointMesh(SITES)
  const id = mesh.running('web', 'aa-1')
  protect(mesh, { replicas: ['bb'], rpo: '15s', every: '5s', keep: '10m' })
  mesh.run(30_000)
  protect(mesh, { replicas: null, rpo: null, every: null })
  mesh.run(10_000)
  const before = held(mesh, id).map(({ point }) => point)
  const last = withoutDeltas(before.at(-1) as Point)
  const { rpc, config } = mesh.context('aa-1')
  for (let n = 1; n <= 100; n++) {
    const point = {
      ...last,
      id: String(n).padStart(26, '0'),
      number: 2 ** 40 + n,
      atMs: last.atMs + n * DAY_MS,
    }
    const params = { vm: id, host: config.identity.peer, point, keep: '1s' }
    let answer: Outcome<unknown> | undefined
    rpc.call(mesh.context('bb-1').config.identity.peer, 'replica.offer', params, (each) => (answer = each))
    mesh.until('the holder answers', () => answer !== undefined)
    t.like(answer, { value: { isStored: true } })
  }
  mesh.value('bb-1', 'image.prune', { force: true, dryRun: false })
  mesh.run(90_000)
  t.true(before.length > 3)
  // The holder may hash a replica's deltas meanwhile, which changes its images. So each replica is started instead of compared.
  t.deepEqual(
    held(mesh, id)
      .slice(0, -1)
      .map(({ point }) => point.id),
    before.map((point) => point.id),
  )
  for (const point of before)
    mesh.done('bb-1', 'vm.copy', { name: 'aa/web', as: `old-${point.number}`, point: point.id })
})

test('the replicas of a renamed VM are not deleted under its old name, which another VM may have', (t) => {
  const mesh = new PointMesh(SITES)
  const id = mesh.running('web', 'aa-1')
  protect(mesh, { replicas: ['bb-1'], rpo: '1h' })
  mesh.until('a replica arrives', () => held(mesh, id).length > 0)
  mesh.value('aa-1', 'vm.set', { name: 'web', changes: { name: 'shop' }, dryRun: false })
  mesh.until(
    'the holder knows the name',
    () => mesh.typed('bb-1', 'replica.delete', { name: 'aa/shop', dryRun: true }).ok,
  )
  t.is(held(mesh, id).at(-1)?.point.name, 'web')
  t.like(mesh.typed('bb-1', 'replica.delete', { name: 'aa/web' }), { failure: { code: 'NOT_FOUND' } })
  t.like(mesh.value('bb-1', 'replica.delete', { name: 'aa/shop' }), { vm: id, name: 'shop' })
})

long('a VM that is off is not late, also after a cut, a reboot and its start', (t) => {
  const mesh = new PointMesh(SITES)
  const id = mesh.running('web', 'aa-1')
  protect(mesh, { replicas: ['bb-1'], rpo: '15s' })
  mesh.value('aa-1', 'vm.stop', { name: 'web', kill: true })
  mesh.run(15_000)
  mesh.value('bb-1', 'replica.delete', { name: 'aa/web', dryRun: false })
  mesh.run(70_000)
  t.is(held(mesh, id).length, 1, 'a replica that is lost is sent again')
  t.truthy(shown(mesh, 'bb-1').safeAt)
  const isNeverLate = (seconds: number): void => {
    for (let second = 0; second < seconds; second++) {
      mesh.run(1_000)
      t.is(shown(mesh).unprotected, undefined)
    }
  }
  mesh.cluster.network.cutSite('bb')
  mesh.reboot('aa-1')
  isNeverLate(60)
  mesh.cluster.network.heal()
  isNeverLate(30)
  mesh.value('aa-1', 'vm.start', { name: 'web', force: false })
  isNeverLate(30)
})

long(
  'another peer of the site takes over from a holder that is gone, and a move to it sends the rest',
  (t) => {
    const mesh = new PointMesh([1, 3])
    const id = mesh.running('web', 'aa-1')
    protect(mesh, { replicas: ['bb'], rpo: '30s' })
    mesh.run(30_000)
    const holders = (but = ''): string[] =>
      ['bb-1', 'bb-2', 'bb-3'].filter((each) => each !== but && held(mesh, id, each).length > 0)
    const [first = '', ...others] = holders()
    t.deepEqual(others, [])
    mesh.host(first).cutPower()
    mesh.run(700_000)
    t.is(holders(first).length, 1)
    t.is(shown(mesh).unprotected, undefined)
    mesh.value('aa-1', 'vm.stop', { name: 'web', kill: true })
    const isOff = (): boolean => held(mesh, id, holders(first)[0]).at(-1)?.point.guest === 'off'
    mesh.until('its last state is safe', isOff)
    mesh.run(1_000)
    const job = mesh.move('aa-1', 'web', holders(first)[0] as string)
    mesh.until('the move ends', () => mesh.job('aa-1', job)?.state !== 'running')
    t.like(mesh.job('aa-1', job), { state: 'done', dedupBytes: 0 })
  },
)

long('a host that cannot store points says so, and its guest runs on', (t) => {
  const mesh = new PointMesh(SITES)
  mesh.running('web', 'aa-1')
  const { disks } = mesh.host('aa-1')
  const variables = disks.variables.bind(disks)
  disks.variables = (_, done) => done({ ok: false, failure: { code: 'DISK_FULL', path: '/srv' } })
  protect(mesh, { every: '5s' })
  mesh.run(20_000)
  for (const at of ['aa-1', 'bb-1'])
    t.like(shown(mesh, at), { state: 'running', unprotected: { kind: 'paused' } })
  t.true(problems(mesh).includes('paused-protection'))
  disks.variables = variables
  mesh.run(30_000)
  t.false(problems(mesh).includes('paused-protection'))
})
