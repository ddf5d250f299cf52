/** Names and twins of VMs while one of three sites is silent. */
import test from 'ava'
import { OPERATIONS } from '../../../node/rpc/operations.ts'
import { must } from '../../../protocols/outcome.ts'
import { specNamed } from '../../../simulator/operators.ts'
import { PairMesh } from '../features/failover/support.ts'
import { PointMesh } from '../features/points/support.ts'

const threeSites = (): PointMesh => new PointMesh([1, 1, 1])

test('a name does not become unique because a site is cut off and the others have restarted', (t) => {
  const mesh = threeSites()
  for (const site of ['bb', 'cc'])
    t.true(mesh.typed('aa-1', 'vm.create', { spec: specNamed('till'), site, start: true }).ok)
  mesh.run(30_000)
  mesh.cluster.network.cutSite('cc')
  // Either would pass the last digest of cc on to the other.
  for (const name of ['aa-1', 'bb-1']) mesh.host(name).cutPower()
  for (const name of ['aa-1', 'bb-1']) mesh.host(name).start()
  mesh.run(30_000)
  t.like(mesh.typed('aa-1', 'vm.stop', { name: 'till' }), { failure: { code: 'NOT_FOUND', site: 'aa' } })
  for (const method of ['vm.pause', 'point.list', 'queue.look'] as const)
    t.like(mesh.typed('aa-1', method, { name: 'till' }), { failure: { code: 'VM_UNKNOWN', sites: ['cc'] } })
  t.is(mesh.guests().length, 2)
  t.true(mesh.typed('aa-1', 'vm.stop', { name: 'bb/till' }).ok)
})

test('a peer whose log lags does not take a bare name for the VM of another site', (t) => {
  const mesh = new PointMesh([1, 3])
  const far = mesh.running('till', 'aa-1')
  mesh.run(30_000)
  const [lagging = '', other = ''] = ['bb-3', 'bb-2', 'bb-1'].filter(
    (name) => mesh.context(name).agreement.site.role !== 'leader',
  )
  mesh.host(lagging).fillDisk()
  const { id: own } = must(
    mesh.typed<{ id: string }>('aa-1', 'vm.create', {
      site: 'bb',
      spec: specNamed('till'),
      host: other,
      start: true,
    }),
  )
  mesh.until('it runs', () => mesh.whereRuns(own).length > 0)
  t.is(mesh.vm(lagging, own), undefined)
  t.like(mesh.typed(lagging, 'vm.stop', { name: 'till' }), { failure: { code: 'VM_UNKNOWN', sites: ['bb'] } })
  mesh.run(10_000)
  t.deepEqual([mesh.whereRuns(far), mesh.whereRuns(own)], [['aa-1'], [other]])
})

test('neither site recover nor a second failover starts a VM beside its fork', (t) => {
  const mesh = threeSites()
  const spec = { ...specNamed('db'), protect: { replicas: ['bb'], rpo: '15s' } }
  t.true(mesh.typed('aa-1', 'vm.create', { spec, start: true }).ok)
  mesh.run(120_000)
  mesh.host('aa-1').cutPower()
  mesh.run(120_000)
  const { id } = mesh.done('bb-1', 'vm.failover', { name: 'db', as: 'spare' })
  t.like(mesh.typed('cc-1', 'vm.failover', { name: 'aa/db', to: 'cc' }), {
    failure: { code: 'TWIN_RUNS', twin: 'bb/spare' },
  })
  const order = { name: 'aa', to: 'cc', force: true }
  t.regex(mesh.ended('cc-1', 'site.recover', order).result['db.detail'] ?? '', /runs already as bb\/spare/)
  t.deepEqual(
    mesh.guests().map(({ vm }) => vm),
    [id],
  )

  t.true(mesh.typed('bb-1', 'vm.stop', { name: 'spare' }).ok)
  t.is(mesh.done('cc-1', 'site.recover', order)['db.outcome'], 'ok')
  mesh.run(10_000)
  t.like(mesh.typed('bb-1', 'vm.start', { name: 'spare' }), { failure: { code: 'TWIN_RUNS', twin: 'cc/db' } })
  t.true(mesh.typed('bb-1', 'vm.start', { name: 'spare', force: true }).ok)
})

test('two sites that fork one lost VM at the same moment start it once', (t) => {
  const mesh = threeSites()
  const spec = { ...specNamed('db'), protect: { replicas: ['bb', 'cc'], rpo: '15s' } }
  t.true(mesh.typed('aa-1', 'vm.create', { spec, start: true }).ok)
  mesh.run(30_000)
  mesh.host('aa-1').cutPower()
  mesh.run(60_000)
  for (const to of ['bb', 'cc'])
    mesh.ask(
      `${to}-1`,
      'vm.failover',
      OPERATIONS['vm.failover'].params.parse({ name: 'aa/db', as: 'spare', to }) as object,
    )
  mesh.run(40_000)
  t.is(mesh.guests().length, 1)
})

for (const isBack of [false, true])
  test(`a restored backup does not start beside the VM itself, which another site has recovered meanwhile${isBack ? ', although a peer of the lost site says that it is down' : ''}`, (t) => {
    // The lost site is asked last.
    const mesh = new PointMesh(['aa', 'bb', 'cc'].map((name) => ({ name, peers: name === 'cc' ? 3 : 1 })))
    const spec = { ...specNamed('db'), protect: { replicas: ['aa', 'bb'], rpo: '15s' } }
    const { id } = must(
      mesh.typed<{ id: string }>('aa-1', 'vm.create', { spec, site: 'cc', host: 'cc-1', start: true }),
    )
    mesh.run(30_000)
    for (const host of mesh.cluster.hostsOf('cc')) host.cutPower()
    mesh.run(60_000)
    mesh.done('bb-1', 'site.recover', { name: 'cc', to: 'bb', force: true })
    if (isBack) {
      mesh.host('cc-2').start()
      mesh.run(60_000)
    }
    // The restore was planned before the recovery, so only its last step is left.
    const point = mesh.context('aa-1').points.holdings.of(id).at(-1)?.point
    const order = { holder: mesh.host('aa-1').terms.id, point, start: true }
    const { job } = mesh.value<{ job: string }>('aa-1', 'backup.revive', order)
    mesh.run(40_000)
    t.regex(mesh.context('aa-1').jobs.get(job)?.error ?? '', /runs already as bb\/db/)
    t.deepEqual(
      mesh.guests().map(({ vm }) => vm),
      [id],
    )
  })

test('a VM whose host answers but has lost its disks can be forked from its standby', (t) => {
  const mesh = new PairMesh([3])
  const id = mesh.paired('db', 'aa-1', 'aa-2', 'manual')
  mesh.host('aa-1').cutPower()
  mesh.host('aa-1').disks.shelf.vms.delete(id)
  mesh.host('aa-1').start()
  mesh.run(40_000)
  const { id: fork } = mesh.done('aa-2', 'vm.failover', { name: 'db', as: 'spare' })
  t.deepEqual(
    mesh.guests().map(({ vm }) => vm),
    [fork],
  )
})
