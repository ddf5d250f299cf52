/** Replication that turns round, `site evacuate` and `site return`, by the command line against simulated peers. */
import test from 'ava'
import type { ProblemView, SiteView } from '../../../../node/rpc/views.ts'
import { siteNamed } from '../../../../node/state/mesh.ts'
import { returningVms } from '../../../../node/state/returning-vms.ts'
import type { VmSpec } from '../../../../node/vm/spec/spec.ts'
import type { Protection } from '../../../../node/vm/spec/spec-protection.ts'
import { ABILITIES } from '../../../pairs/simulated.ts'
import { long } from '../../../tier.ts'
import { PointMesh } from '../points/support.ts'

const to = (...replicas: string[]) => ({ protect: { replicas, rpo: '15s' } })

class Sites extends PointMesh {
  constructor(peers: readonly number[] = [1, 1, 1]) {
    super(peers)
  }

  override type(line: string, at = 'bb-1', code = 0, stdin = ''): Promise<string> {
    return super.type(line, at, code, stdin)
  }

  add(name: string, more: object = to('bb'), host = 'aa-1'): string {
    if (this.context(host).agreement.site.state.images['base'] === undefined)
      this.ended(host, 'image.import', { name: 'base', path: 'base.raw', format: 'raw' })
    return this.launch(name, more, host, host)
  }

  shown(id: string): { spec: VmSpec; protect: Protection } {
    const { protect, spec } = this.value<ReturnType<Sites['shown']>>(this.whereRuns(id)[0] ?? '', 'vm.show', {
      name: id,
    })
    return { spec, protect }
  }

  /** The hosts that get a new replica of the VM within its rpo. */
  holders(id: string): string[] {
    this.run(10_000)
    const sinceMs = this.world.clock().wallMs()
    this.run(15_000)
    return this.cluster.hosts.flatMap(({ node, terms }) =>
      node?.context.points.holdings
        .of(id)
        .some(({ point, role }) => role === 'replica' && point.atMs > sinceMs)
        ? terms.name
        : [],
    )
  }

  async recover(site = 'aa', flags = ''): Promise<void> {
    this.run(15_000)
    for (const host of this.cluster.hostsOf(site)) host.cutPower()
    const isLost = (): boolean =>
      this.value<SiteView[]>('bb-1', 'site.list', {}).some(
        (each) => each.name === site && each.outOfSightSince,
      )
    for (let seconds = 0; seconds < 90 && !isLost(); seconds++) this.run(1_000)
    await this.type(`site recover ${site} --to bb --force --yes${flags}`)
  }

  switchOn(site = 'aa', ms = 30_000): void {
    for (const host of this.cluster.hostsOf(site)) host.start()
    this.run(ms)
  }

  late(): ProblemView | undefined {
    return this.problems('bb-1').find(({ kind }) => kind === 'late-replica')
  }

  returning(site: string): string[] {
    const { state } = this.context('bb-1').agreement.mesh
    return returningVms(state, siteNamed(state, site)?.id ?? '').map(({ name }) => name)
  }
}

test('every kind of target turns round after a move, and is as at first after the way back', async (t) => {
  const mesh = new Sites([2, 2, 1])
  const cases = [
    { rule: ['bb'], turned: ['aa'], holders: ['aa-1'] },
    { rule: ['bb-1'], turned: ['aa'], holders: ['aa-1'] },
    { rule: ['bb/bb-2'], turned: ['aa'], holders: ['aa-1'] },
    { rule: ['bb', 'cc'], turned: ['aa', 'cc'], holders: ['aa-1', 'cc-1'] },
    { rule: ['aa-2', 'bb'], turned: ['aa-2'], holders: ['aa-2'] },
    { rule: ['cc'], turned: ['cc'], holders: ['cc-1'] },
  ]
  const ids = cases.map(({ rule }, at) => mesh.add(`vm${at}`, to(...rule)))
  const first = ids.map((id) => mesh.shown(id))
  mesh.run(10_000)
  t.notRegex(await mesh.type(`vm move ${ids.join(' ')} --to bb-1`), /warning/)
  for (const [at, id] of ids.entries()) {
    t.deepEqual(mesh.shown(id).spec, first[at]?.spec)
    t.deepEqual(mesh.shown(id).protect.replicas, cases[at]?.turned)
    t.deepEqual(mesh.holders(id), cases[at]?.holders)
  }
  t.is(mesh.late(), undefined)
  t.regex(await mesh.type('site return aa'), /^$|no VM/)
  t.deepEqual(mesh.whereRuns(ids[0] ?? ''), ['bb-1'], 'an operator has moved it')
  await mesh.type(`vm move ${ids.join(' ')} --to aa-1`)
  t.deepEqual(
    ids.map((id) => mesh.shown(id)),
    first,
  )
  t.deepEqual(mesh.holders(ids[1] ?? ''), ['bb-1'])
})

test("a VM keeps the replicas of its site's rule at sites without a rule, until they are turned off", async (t) => {
  const mesh = new Sites([1, 1, 1, 1])
  await mesh.type('site protect --replica bb --rpo 15s', 'aa-1')
  const id = mesh.add('web', {})
  for (const host of ['cc-1', 'dd-1']) {
    await mesh.type(`vm move ${id} --to ${host}`)
    t.deepEqual(mesh.holders(id), ['bb-1'], host)
  }
  await mesh.type('vm protect web --no-replicas --yes', 'dd-1')
  await mesh.type(`vm move ${id} --to cc-1`)
  t.deepEqual(mesh.holders(id), [])
})

test('inside a site the former host gets the replica', async (t) => {
  const mesh = new Sites([3, 1])
  const id = mesh.add('web', to('aa-2'), 'aa-3')
  await mesh.type('vm move web --to aa-2', 'aa-1')
  t.deepEqual(mesh.holders(id), ['aa-3'])
  await mesh.type('vm move web --to aa-1', 'aa-1')
  t.deepEqual(mesh.holders(id), ['aa-2'])
})

long('after a takeover by the holder, the replica is late at once until the lost host is back', async (t) => {
  const mesh = new Sites([3, 1])
  const id = mesh.add('web', { protect: { replicas: ['aa-2'], rpo: '1h' } }, 'aa-3')
  mesh.run(20_000)
  mesh.host('aa-3').cutPower()
  mesh.run(40_000)
  await mesh.type('vm failover web --to aa-2 --force --yes', 'aa-1')
  mesh.run(20_000)
  t.regex(mesh.late()?.text ?? '', /aa-3 does not answer/)
  mesh.host('aa-3').start()
  mesh.run(40_000)
  t.is(mesh.late(), undefined)
  t.true(
    mesh
      .context('aa-3')
      .points.holdings.of(id)
      .some(({ role }) => role === 'replica'),
  )
})

test('an evacuation and its return restore names, dependencies, bridges, hosts and rules', async (t) => {
  const mesh = new Sites([2, 1, 1])
  await mesh.type('site protect --replica bb --rpo 15s', 'aa-1')
  const nics = ['br0', 'br1', 'lan'].map((bridge) => ({ kind: 'bridge', bridge }))
  const ids = [mesh.add('db', { nics }, 'aa-2'), mesh.add('app', { dependsOn: ['db'] }), mesh.add('left', {})]
  const [db = '', app = '', left = ''] = ids
  mesh.add('db', {}, 'bb-1')
  const first = [db, app].map((id) => [mesh.shown(id), mesh.whereRuns(id)])
  const evacuate = 'site evacuate aa --to bb --map-bridge br0=lan --map-bridge br1=lan'
  t.regex(await mesh.type(`${evacuate} --dry-run`, 'cc-1'), /db\s+aa\s+db-aa\s+bb-1/)
  t.deepEqual(mesh.whereRuns(db), ['aa-2'])
  await mesh.type(evacuate, 'cc-1')
  t.like(mesh.shown(db), { spec: { name: 'db-aa' }, protect: { replicas: ['aa'], rpo: '15s' } })
  t.deepEqual(mesh.shown(app).spec.dependsOn, ['db-aa'])
  t.deepEqual(mesh.holders(db), ['aa-2'])
  await mesh.type(evacuate)
  await mesh.type('vm move left --to cc')
  t.deepEqual(mesh.returning('aa').toSorted(), ['app', 'db-aa'])
  await mesh.type('site return aa', 'cc-1')
  t.deepEqual(
    [db, app].map((id) => [mesh.shown(id), mesh.whereRuns(id)]),
    first,
  )
  t.deepEqual([mesh.whereRuns(left), mesh.returning('aa'), mesh.holders(db)], [['cc-1'], [], ['bb-1']])
  await mesh.type('site protect --none --yes', 'aa-2')
  mesh.run(1_000)
  t.deepEqual(mesh.shown(db).protect, {})
})

test('two recoveries and returns keep both sets of old disks, and status is truthful meanwhile', async (t) => {
  const mesh = new Sites()
  await mesh.type('site protect --replica bb --rpo 20s', 'aa-1')
  const id = mesh.add('web', { nics: [{ kind: 'bridge', bridge: 'br0' }] })
  mesh.add('web', {}, 'bb-1')
  const first = mesh.shown(id)
  const kept = (): unknown[] => {
    const { points } = mesh.context('aa-1')
    const copies = mesh.host('aa-1').disks.keptCopies()
    return points.holdings
      .of(id)
      .flatMap(({ copy, point }) =>
        point.cause === 'kept' && copies.some(({ name }) => name === copy) ? [[point.id, point.disks]] : [],
      )
  }
  const sets: unknown[][] = []
  // The second return begins as soon as the site answers, before it has set its old disks aside.
  for (const waitMs of [40_000, 3_000]) {
    await mesh.recover('aa', ' --map-bridge br0=lan')
    t.deepEqual(mesh.shown(id).protect, { replicas: ['aa'], rpo: '20s' })
    mesh.run(12_000)
    t.regex(mesh.late()?.text ?? '', /aa-1 does not answer/)
    t.regex(await mesh.type('site return aa', 'bb-1', 5), /site aa/)
    mesh.switchOn('aa', waitMs)
    if (sets.length === 0) t.deepEqual([mesh.holders(id), mesh.late()], [['aa-1'], undefined])
    sets.push(kept())
    const least = mesh.guests().find(({ host, vm }) => host === 'bb-1' && vm === id)?.count ?? NaN
    await mesh.type('site return aa')
    t.deepEqual([mesh.whereRuns(id), mesh.shown(id), mesh.holders(id)], [['aa-1'], first, ['bb-1']])
    t.true(mesh.count(id) >= least)
  }
  t.is(sets[0]?.length, 1)
  t.is(kept().length, 2)
  t.deepEqual(kept()[0], sets[0]?.[0])
})

test('a recovery in the middle of an evacuation fails the move, and frees the name that it has reserved', async (t) => {
  const mesh = new Sites()
  const id = mesh.add('web')
  mesh.run(20_000)
  mesh.slowDisks('bb-1', 5_000)
  await mesh.type('site evacuate aa --to bb --detach')
  mesh.until('the move has begun', () => mesh.vm('aa-1', id)?.move !== undefined)
  const { m } = mesh.vm('aa-1', id)?.move ?? { m: '' }
  mesh.host('aa-1').cutPower()
  await mesh.recover()
  mesh.run(3_000)
  t.is(mesh.vm('bb-1', id)?.name, 'web')
  t.deepEqual(mesh.context('bb-1').agreement.site.state.reservations, {})
  t.like(mesh.value('bb-1', 'status', {}), { vms: 1, vmsRunning: 1 })
  mesh.switchOn('aa', 90_000)
  const job = mesh.context('aa-1').jobs.get(m)
  t.not(job?.state, 'done')
  t.regex(job?.error ?? '', /recovered on bb\/bb-1 instead/)
})

long('a VM whose site is lost again just after its return keeps its first name', async (t) => {
  const mesh = new Sites()
  const id = mesh.add('web')
  mesh.add('web', {}, 'bb-1')
  await mesh.recover()
  mesh.switchOn('aa', 60_000)
  await mesh.type('site return aa')
  mesh.host('aa-1').cutPower()
  await mesh.recover()
  mesh.switchOn('aa', 60_000)
  await mesh.type('site return aa')
  t.is(mesh.vm('aa-1', id)?.name, 'web')
})

test('a limited site that was lost gets no replica until `site return`', async (t) => {
  const mesh = new Sites([1, 1, 2])
  const ids = [mesh.add('till', to('bb'), 'cc-1'), mesh.add('db', to('cc-2', 'bb'), 'cc-1')]
  const pinned = ids[0] ?? ''
  await mesh.type('site limit cc --yes')
  await mesh.recover('cc')
  mesh.switchOn('cc')
  await mesh.type('vm protect till --keep 2d --yes')
  t.deepEqual(
    ids.map((id) => mesh.holders(id)),
    [[], []],
  )
  t.deepEqual(mesh.late()?.next, ['godwit', 'site', 'return', 'cc'])
  await mesh.type('site return cc', 'cc-1', 3)
  await mesh.type('site return cc --dry-run')
  t.deepEqual(mesh.holders(pinned), [])
  await mesh.type('vm set till --policy pinned')
  await mesh.type('site return cc', 'aa-1', 7)
  t.deepEqual(
    ids.map((id) => mesh.whereRuns(id)),
    [['bb-1'], ['cc-1']],
  )
  t.deepEqual([mesh.holders(pinned), mesh.late()], [['cc-1'], undefined])
})

long('a limited site is evacuated, and the move warns that its replicas wait', async (t) => {
  const mesh = new Sites()
  const id = mesh.add('till', to('bb'), 'cc-1')
  await mesh.type('site limit cc --yes')
  t.regex(await mesh.type('site evacuate cc --to bb'), /gets none in its place until: godwit site return cc/)
  t.deepEqual(mesh.holders(id), [])
  await mesh.type('site return cc')
  t.deepEqual([mesh.whereRuns(id), mesh.holders(id)], [['cc-1'], ['bb-1']])
})

test('a detached evacuation whose moves are all refused ends as its dry run says', async (t) => {
  const mesh = new Sites()
  mesh.add('web', { policy: 'pinned' })
  mesh.run(5_000)
  t.regex(await mesh.type('site evacuate aa --to bb --detach --dry-run', 'bb-1', 4), /pinned/)
  t.regex(await mesh.type('site evacuate aa --to bb --detach', 'bb-1', 4), /pinned/)
})

long('a repeated evacuation joins its job, and a killed host goes on under the new name', async (t) => {
  const mesh = new Sites()
  const ids = [mesh.add('db'), mesh.add('app', { dependsOn: ['db'] })]
  mesh.add('db', {}, 'bb-1')
  mesh.run(5_000)
  mesh.slowDisks('bb-1', 5_000)
  const job = await mesh.type('site evacuate aa --to bb --detach')
  mesh.until('a move has begun', () => mesh.vm('aa-1', ids[0] ?? '')?.move !== undefined)
  t.is(await mesh.type('site evacuate aa --to bb --detach', 'cc-1'), job)
  mesh.host('aa-1').kill()
  mesh.host('aa-1').start()
  mesh.run(5_000)
  await mesh.type('site evacuate aa --to bb')
  t.deepEqual(
    ids.map((id) => [mesh.vm('bb-1', id)?.name, mesh.shown(id).spec.dependsOn]),
    [
      ['db-aa', []],
      ['app', ['db-aa']],
    ],
  )
  await mesh.type('site return aa --detach')
  mesh.until('a move has begun', () => mesh.vm('bb-1', ids[0] ?? '')?.move !== undefined)
  mesh.cluster.network.cutSite('aa')
  mesh.run(40_000)
  mesh.cluster.network.heal()
  mesh.run(15_000)
  await mesh.type('site return aa')
  t.deepEqual(
    ids.map((id) => mesh.vm('aa-1', id)?.name),
    ['db', 'app'],
  )
})

long(
  'a VM that is evacuated twice returns to either site, and a rule that changed meanwhile turns too',
  async (t) => {
    const mesh = new Sites([1, 1, 1, 1])
    const id = mesh.add('web')
    mesh.add('web', {}, 'bb-1')
    mesh.run(5_000)
    await mesh.type('site evacuate aa --to bb')
    await mesh.type('site evacuate bb --to cc')
    t.deepEqual([mesh.returning('aa'), mesh.returning('bb').toSorted()], [['web-aa'], ['web', 'web-aa']])
    await mesh.type('site return bb')
    await mesh.type('vm protect web-aa --replica aa --replica dd')
    await mesh.type('site return aa')
    t.deepEqual([mesh.shown(id).spec.name, mesh.holders(id)], ['web', ['bb-1', 'dd-1']])
  },
)

long("`apply` changes nothing while a VM is away, and a fleet's VM rejoins its fleet", async (t) => {
  const mesh = new Sites()
  mesh.equip(ABILITIES)
  mesh.run(20_000)
  const vm = { disks: [{ image: 'base' }], ...to('bb') }
  const fleet = JSON.stringify({ fleet: 'till', sites: ['aa'], vm, update: { bake: '1s' } })
  await mesh.type('apply --yes --wait -f -', 'aa-1', 0, fleet)
  const file = JSON.stringify({ vm: 'web', site: 'aa', ...vm })
  await mesh.type('apply --yes -f -', 'aa-1', 0, file)
  mesh.add('web', {}, 'bb-1')
  const ids = Object.keys(mesh.context('aa-1').agreement.site.state.vms)
  const first = ids.map((id) => mesh.shown(id).protect)
  t.regex(await mesh.type('site evacuate aa --to bb', 'bb-1', 7), /fleet till keeps it at its site/)
  await mesh.recover()
  mesh.switchOn()
  const away = ids.map((id) => mesh.shown(id))
  t.log(await mesh.type('apply --yes -f -', 'aa-1', 0, file))
  t.deepEqual(
    ids.map((id) => mesh.shown(id)),
    away,
  )
  for (const id of ids) t.deepEqual(mesh.holders(id), ['aa-1'])
  await mesh.type('site return aa')
  mesh.run(30_000)
  t.deepEqual(
    ids.map((id) => [mesh.shown(id).protect, mesh.holders(id)]),
    first.map((each) => [each, ['bb-1']]),
  )
  t.is(mesh.guests().length, 3)
  t.regex(await mesh.type('fleet status till'), /current/)
})
