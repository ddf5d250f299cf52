/** `vm failover` for a VM whose whole site is silent: what it needs, and what the site does when it returns. */
import test from 'ava'
import { nextStep } from '../../../../protocols/errors.ts'
import { must } from '../../../../protocols/outcome.ts'
import { specNamed } from '../../../../simulator/operators.ts'
import { PointMesh } from '../points/support.ts'
import { refusalOf } from '../../../refusals.ts'

const FORCED = { name: 'aa/web', force: true }

class Sites extends PointMesh {
  constructor(...peers: number[]) {
    super(peers)
  }

  /** Creates a VM on aa-1 that has replicas at bb. */
  add(name: string): string {
    const spec = { ...specNamed(name), protect: { replicas: ['bb'], rpo: '15s' } }
    return must(this.typed<{ id: string }>('aa-1', 'vm.create', { spec, host: 'aa-1', start: true })).id
  }

  lose(...hosts: string[]): void {
    this.run(30_000)
    for (const host of hosts) this.host(host).cutPower()
    this.run(60_000)
  }
}

test('only the named VM comes back, and its host stops the original and keeps its disks when it returns', (t) => {
  const mesh = new Sites(1, 1, 1)
  const web = mesh.add('web')
  const db = mesh.add('db')
  must(mesh.typed('aa-1', 'vm.create', { spec: specNamed('web'), site: 'bb', start: true }))
  mesh.lose('aa-1')
  const plan = mesh.value('cc-1', 'vm.failover.plan', { name: 'aa/web' })
  t.like(plan, { mode: 'takeover', host: 'aa-1', to: 'bb-1', as: 'web-aa' })
  t.like(mesh.typed('cc-1', 'vm.failover', { name: 'aa/web' }), { failure: { code: 'FAILOVER_UNSAFE' } })
  t.like(mesh.done('cc-1', 'vm.failover', FORCED), { id: web, on: 'bb-1' })
  t.deepEqual([mesh.whereRuns(web), mesh.whereRuns(db)], [['bb-1'], []])
  t.like(mesh.typed('cc-1', 'vm.failover', { name: web, force: true }), { failure: { code: 'HOST_ALIVE' } })

  mesh.host('aa-1').start()
  mesh.run(60_000)
  t.deepEqual([mesh.whereRuns(web), mesh.whereRuns(db)], [['bb-1'], ['aa-1']])
  t.true(mesh.points('bb-1', web).some(({ cause }) => cause === 'kept'))
  const problem = mesh.problems('bb-1').find(({ kind }) => kind === 'recovered-site')
  t.regex(problem?.text ?? '', /web-aa lacks about the last.*aa is back.*keeps their disks/)
})

test('the VM comes back from the point and at the site that were named, also while its site is only cut off', (t) => {
  const mesh = new Sites(1, 1, 1)
  const web = mesh.add('web')
  mesh.run(60_000)
  mesh.cluster.network.cutSite('aa')
  mesh.run(60_000)
  const points = mesh.points('bb-1', web).toSorted((a, b) => Date.parse(a.at) - Date.parse(b.at))
  t.true(points.length > 1)
  const point = points[0]?.id
  t.like(mesh.done('bb-1', 'vm.failover', { ...FORCED, point, to: 'cc' }), { id: web, on: 'cc-1', point })
  mesh.cluster.network.heal()
  mesh.run(60_000)
  t.deepEqual(mesh.whereRuns(web), ['cc-1'])
})

test("without the mesh's majority the refusal names both ways on, and each of them works", (t) => {
  const mesh = new Sites(1, 1)
  const web = mesh.add('web')
  mesh.add('db')
  mesh.lose('aa-1')
  const refused = mesh.typed('bb-1', 'vm.failover', FORCED)
  t.like(refused, { failure: { code: 'FAILOVER_NO_MAJORITY' } })
  t.regex(
    refused.ok ? '' : (nextStep(refused.failure) ?? ''),
    /godwit site recover aa --to bb --force --recover-mesh.*godwit vm failover aa\/web --as NAME/,
  )
  t.deepEqual(mesh.typed('bb-1', 'vm.failover', { ...FORCED, force: false }), refused)
  t.deepEqual(mesh.guests(), [])
  t.like(mesh.done('bb-1', 'vm.failover', { name: 'aa/db', as: 'db2' }), { fork: 'bb/db2' })
  must(mesh.typed('bb-1', 'site.recover.mesh', { name: 'aa', to: 'bb' }))
  t.like(mesh.done('bb-1', 'vm.failover', FORCED), { id: web, on: 'bb-1' })
})

test('a site that answers without a majority gets no fork unless one is asked for', (t) => {
  const mesh = new Sites(3, 1, 1)
  mesh.add('web')
  mesh.lose('aa-1', 'aa-2')
  const refused = mesh.typed('bb-1', 'vm.failover', FORCED)
  t.regex(refusalOf(refused), /^site aa has no majority/)
  t.deepEqual(mesh.guests(), [])
  t.like(mesh.done('bb-1', 'vm.failover', { name: 'aa/web', as: 'web' }), { fork: 'bb/web' })
})
