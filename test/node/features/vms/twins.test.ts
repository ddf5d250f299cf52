/** Which of two twins starts: a VM at aa, and its fork at bb. Also what comes back of a VM that is barred. */
import test from 'ava'
import { OPERATIONS } from '../../../../node/rpc/operations.ts'
import { must, type Outcome } from '../../../../protocols/outcome.ts'
import { specNamed } from '../../../../simulator/operators.ts'
import { PointMesh } from '../points/support.ts'

class Sites extends PointMesh {
  readonly id: string

  constructor() {
    super([1, 1, 1])
    this.equip()
    const spec = { ...specNamed('db'), protect: { replicas: ['bb'], rpo: '15s' } }
    this.id = must(this.typed<{ id: string }>('aa-1', 'vm.create', { spec, host: 'aa-1', start: true })).id
    this.run(30_000)
  }

  loseHost(): void {
    this.host('aa-1').cutPower()
    this.run(60_000)
  }

  fork(): void {
    this.loseHost()
    this.done('bb-1', 'vm.failover', { name: 'aa/db', as: 'spare', to: 'bb' })
  }

  boot(...hosts: string[]): void {
    for (const host of hosts) this.host(host).start()
    this.run(60_000)
  }

  get hosts(): string[] {
    return this.guests()
      .map(({ host }) => host)
      .toSorted()
  }
}

test('a host that returns leaves the original off while it reaches the fork, and the operator can choose', (t) => {
  const mesh = new Sites()
  mesh.fork()
  mesh.boot('aa-1')
  t.deepEqual(mesh.hosts, ['bb-1'])
  t.like(mesh.typed('aa-1', 'vm.start', { name: 'db' }), { failure: { code: 'TWIN_RUNS', twin: 'bb/spare' } })
  must(mesh.typed('bb-1', 'vm.stop', { name: 'spare' }))
  mesh.run(30_000)
  t.deepEqual(mesh.hosts, [])
  must(mesh.typed('aa-1', 'vm.start', { name: 'db' }))
  t.deepEqual(mesh.hosts, ['aa-1'])
})

test('of two twins whose hosts boot together, the newer runs', (t) => {
  const mesh = new Sites()
  mesh.fork()
  mesh.host('bb-1').cutPower()
  mesh.boot('aa-1', 'bb-1')
  t.deepEqual(mesh.hosts, ['bb-1'])
})

test('a site that is cut off starts its own twin, and no restart of a peer stops a twin that runs', (t) => {
  const mesh = new Sites()
  mesh.fork()
  mesh.cluster.network.cutSite('aa')
  mesh.boot('aa-1')
  t.deepEqual(mesh.hosts, ['aa-1', 'bb-1'])
  for (const method of ['vm.stop', 'vm.start'] as const) must(mesh.typed('aa-1', method, { name: 'db' }))
  mesh.cluster.network.heal()
  mesh.run(60_000)
  for (const host of ['aa-1', 'bb-1']) {
    mesh.host(host).kill()
    mesh.boot(host)
  }
  t.deepEqual(mesh.hosts, ['aa-1', 'bb-1'])
})

test('of two stopped twins that are started at the same moment, one is refused', (t) => {
  const mesh = new Sites()
  mesh.fork()
  must(mesh.typed('bb-1', 'vm.stop', { name: 'spare' }))
  mesh.boot('aa-1')
  must(mesh.typed('aa-1', 'vm.stop', { name: 'db' }))
  const ends: string[] = []
  for (const [at, name] of Object.entries({ 'aa-1': 'db', 'bb-1': 'spare' }))
    mesh.cluster.ask(
      mesh.host(at),
      'vm.start',
      OPERATIONS['vm.start'].params.parse({ name }) as object,
      (end: Outcome<unknown>) => ends.push(end.ok ? 'started' : end.failure.code),
    )
  mesh.run(40_000)
  t.deepEqual(ends.toSorted(), ['TWIN_RUNS', 'started'])
  t.is(mesh.hosts.length, 1)
})

/** Bars the VM as a transfer does, and returns a point from before the bar. */
function bar(mesh: Sites) {
  const point = mesh.context('bb-1').points.holdings.of(mesh.id)[0]?.point
  must(mesh.typed('aa-1', 'vm.stop', { name: 'db' }))
  must(mesh.typed('aa-1', 'vm.set', { name: 'db', changes: { barred: 'sold' } }))
  mesh.run(2_000)
  return point
}

function restore(mesh: Sites, point: unknown): void {
  mesh.value('bb-1', 'backup.revive', { holder: mesh.host('bb-1').terms.id, point, start: true })
  mesh.run(30_000)
}

test('a deleted VM comes back barred from a backup of before its bar, until an operator lifts the bar', (t) => {
  const mesh = new Sites()
  const point = bar(mesh)
  must(mesh.typed('aa-1', 'vm.delete', { name: 'db' }))
  mesh.run(10_000)
  restore(mesh, point)
  t.deepEqual(mesh.hosts, [])
  t.like(mesh.typed('bb-1', 'vm.start', { name: 'db' }), { failure: { code: 'VM_BARRED', why: 'sold' } })
  must(mesh.typed('bb-1', 'vm.set', { name: 'db', changes: { barred: null } }))
  must(mesh.typed('bb-1', 'vm.start', { name: 'db' }))
})

test('a bar that was lifted does not come back with a backup', (t) => {
  const mesh = new Sites()
  const point = bar(mesh)
  must(mesh.typed('aa-1', 'vm.set', { name: 'db', changes: { barred: null } }))
  mesh.run(2_000)
  must(mesh.typed('aa-1', 'vm.delete', { name: 'db' }))
  mesh.run(10_000)
  restore(mesh, point)
  t.deepEqual(mesh.hosts, ['bb-1'])
})

for (const order of [{ force: true }, { as: 'db' }])
  test(`a replica from before a bar comes back barred from a lost site, with ${Object.keys(order)[0]}`, (t) => {
    const mesh = new Sites()
    const point = bar(mesh)?.id
    mesh.loseHost()
    mesh.done('bb-1', 'vm.failover', { name: 'aa/db', point, ...order })
    t.like(mesh.typed('bb-1', 'vm.start', { name: 'db' }), { failure: { code: 'VM_BARRED' } })
    t.deepEqual(mesh.hosts, [])
  })
