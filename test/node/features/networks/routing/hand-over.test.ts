/** The address follows its VM through moves, kills and failovers. */
import test from 'ava'
import { FORWARD_MS } from '../../../../../protocols/limits.ts'
import { must } from '../../../../../protocols/outcome.ts'
import { long, longUnless } from '../../../../tier.ts'
import { RoutedMesh, type Vm } from './support.ts'

function withClient(more: object = {}): { mesh: RoutedMesh; db: Vm } {
  const mesh = new RoutedMesh()
  mesh.add('aa-1', 'client')
  return { mesh, db: mesh.add('bb-1', 'db', more) }
}

test('packets and the service follow a live move, and the move back', (t) => {
  const { mesh, db } = withClient({ services: ['sql'], health: { checks: ['probe'] } })
  mesh.until('it is healthy', () => mesh.answers('aa-1', 'sql') !== undefined)
  const answers = new Set<string>()
  for (const [from, to] of [
    ['bb-1', 'cc-1'],
    ['cc-1', 'bb-1'],
    ['bb-1', 'aa-1'],
  ] as const) {
    const job = mesh.moveLive(from, db, to)
    mesh.carries(db, 'the pause', () => mesh.whereRuns(db.id).length === 0)
    t.deepEqual(mesh.walk('aa-1', db), ['aa-1', from, to])
    mesh.carries(db, 'the end of the move', () => {
      answers.add(String(mesh.answers('aa-1', 'sql')))
      return mesh.job(from, job)?.state === 'done'
    })
    mesh.carriesFor(db, 300)
    t.false(mesh.walk('aa-1', db).includes(from))
  }
  t.deepEqual([...answers], [db.address])
})

test('the source of its last VM forwards for a host whose peer is down, and then removes its router', (t) => {
  const mesh = new RoutedMesh([1, 1, 2])
  mesh.add('cc-2', 'client')
  const db = mesh.add('bb-1', 'db')
  mesh.host('cc-2').kill()
  mesh.run(10_000)
  const job = mesh.moveLive('bb-1', db, 'aa-1')
  mesh.carries(db, 'the end of the move', () => mesh.job('bb-1', job)?.state === 'done')
  mesh.run(5_000)
  mesh.host('bb-1').kill()
  mesh.host('bb-1').start()
  mesh.run(FORWARD_MS + 10_000)
  t.deepEqual(mesh.walk('cc-2', db), ['cc-2', 'bb-1', 'aa-1'])
  mesh.host('cc-2').start()
  mesh.carries(db, 'it has caught up', () => mesh.walk('cc-2', db).length === 2)
  must(mesh.typed('aa-1', 'vm.delete', { name: db.id }))
  mesh.run(2_000)
  t.is(mesh.answers('cc-2', 'db'), undefined)
  t.is(mesh.walk('cc-2', db).at(-1), 'nowhere')
  mesh.run(FORWARD_MS + 10_000)
  t.deepEqual(mesh.host('bb-1').routers.plans, [])
  mesh.host('bb-1').kill()
  t.deepEqual(mesh.host('bb-1').store.recovered('cards/'), [])
})

const MOMENTS: Record<string, (mesh: RoutedMesh, db: Vm) => boolean> = {
  'its card is ready': (mesh) => mesh.plan('cc-1') !== undefined,
  'its machine is made': (mesh, { id }) => mesh.context('cc-1').vms.moving.mayHaveMachine(id),
  'it has stopped': (mesh, { id }) => mesh.whereRuns(id).length === 0,
  'it has arrived': (mesh, { id }) => mesh.context('cc-1').vms.isHeld(id),
  'it is taken': (mesh, { id }) => mesh.context('cc-1').vms.grantOf(id) !== undefined,
  'it runs again': (mesh, { id }) => mesh.whereRuns(id).includes('cc-1'),
}

function restart(mesh: RoutedMesh, db: Vm, host: string): void {
  mesh.host(host).kill()
  mesh.carriesFor(db, 2_000)
  mesh.host(host).start()
}

const FAULTS: Record<string, (mesh: RoutedMesh, db: Vm, job: string) => void> = {
  'a cancel': (mesh, _, job) => void mesh.ask('bb-1', 'job.cancel', { name: job }),
  'a kill of the source': (mesh, db) => restart(mesh, db, 'bb-1'),
  'a kill of the destination': (mesh, db) => restart(mesh, db, 'cc-1'),
  'a cut': (mesh, db) => {
    mesh.cluster.network.cutSite('cc')
    mesh.carriesFor(db, 20_000)
    mesh.cluster.network.heal()
  },
}

for (const [moment, hasCome] of Object.entries(MOMENTS))
  for (const [fault, cause] of Object.entries(FAULTS))
    longUnless(moment === 'it has stopped' && fault !== 'a cut')(
      `packets find the guest after ${fault} when ${moment}`,
      (t) => {
        const { mesh, db } = withClient()
        const job = mesh.moveLive('bb-1', db, 'cc-1')
        mesh.carries(db, moment, () => hasCome(mesh, db))
        cause(mesh, db, job)
        mesh.carries(
          db,
          'the end of the move',
          () => mesh.handOver('aa-1', db.id)?.state !== 'intended' && mesh.whereRuns(db.id).length > 0,
        )
        mesh.carriesFor(db, 10_000)
        t.deepEqual(mesh.walk('aa-1', db), ['aa-1', ...mesh.whereRuns(db.id)])
      },
    )

test('after a cold move and a failover the address is there with the guest', (t) => {
  const mesh = new RoutedMesh([3, 1])
  mesh.add('bb-1', 'client')
  const db = mesh.add('bb-1', 'db')
  const lagMs = (host: string): number => {
    mesh.until(`it runs on ${host}`, () => mesh.whereRuns(db.id).includes(host), 120_000)
    return mesh.until('its packets follow', () => mesh.walk('bb-1', db).at(-1) === host)
  }
  mesh.move('bb-1', 'db', 'aa-2')
  t.true(lagMs('aa-2') < 100)
  mesh.run(5_000)
  const changes = { failover: 'automatic', protect: { rpo: '0', replicas: ['aa-3'] } }
  must(mesh.typed('aa-2', 'vm.set', { name: 'db', changes }))
  mesh.untilCopy('aa-2', db.id, 'armed')
  mesh.host('aa-2').cutPower()
  t.true(lagMs('aa-3') < 100)
  mesh.host('aa-2').start()
  mesh.run(15_000)
  mesh.carriesFor(db, 1)
})

long('a VM of a lost site has its address at the site that recovers it, also after the return', (t) => {
  const { mesh, db } = withClient({ protect: { replicas: ['cc'], rpo: '15s' } })
  mesh.run(60_000)
  mesh.host('bb-1').cutPower()
  mesh.run(60_000)
  must(mesh.typed('cc-1', 'site.recover', { name: 'bb', to: 'cc', force: true }))
  mesh.until('it runs again', () => mesh.whereRuns(db.id).includes('cc-1'))
  t.true(mesh.until('its packets follow', () => mesh.walk('aa-1', db).at(-1) === 'cc-1') < 100)
  mesh.host('bb-1').start()
  mesh.run(30_000)
  mesh.carriesFor(db, 1)
  t.deepEqual([mesh.answers('aa-1', 'db.cc'), mesh.answers('aa-1', 'db.bb')], [[db.address], [db.address]])
})
