/** The source of a move is lost in the middle of it. */
import { must } from '../../../../protocols/outcome.ts'
import { specNamed } from '../../../../simulator/operators.ts'
import { long } from '../../../tier.ts'
import { PointMesh } from '../points/support.ts'

const FORCED = { name: 'aa/db', force: true }

/** The destination needs `disksMs` to make the disks, and the source loses its power once `isDue`. */
function interrupted(disksMs: number, isDue: (mesh: PointMesh, id: string) => boolean) {
  const mesh = new PointMesh([3, 1])
  const spec = { ...specNamed('db'), protect: { replicas: ['aa-2'], rpo: '15s' } }
  const { id } = must(mesh.typed<{ id: string }>('aa-1', 'vm.create', { spec, host: 'aa-3', start: true }))
  mesh.run(60_000)
  mesh.slowDisks('bb-1', disksMs)
  mesh.move('aa-3', 'db', 'bb-1')
  mesh.until('the moment of the fault', () => isDue(mesh, id))
  mesh.host('aa-3').cutPower()
  mesh.run(30_000)
  return { id, mesh }
}

const isMarked = (mesh: PointMesh, id: string): boolean => mesh.vm('aa-1', id)?.move !== undefined

long('a forced failover cancels the move, and the source does not resume it when it returns', (t) => {
  const { id, mesh } = interrupted(5_000, isMarked)
  mesh.done('aa-1', 'vm.failover', { ...FORCED, to: 'aa-2' })
  t.is(mesh.handOver('aa-1', id)?.state, 'cancelled')
  mesh.host('aa-3').start()
  mesh.run(60_000)
  t.deepEqual(mesh.whereRuns(id), ['aa-2'])
  mesh.movesTo('aa-2', 'db', 'bb-1')
  t.deepEqual(mesh.whereRuns(id), ['bb-1'])
})

for (const to of ['aa-2', 'bb-1'])
  long(
    `the machine that waits on ${to} for a lost guest does not keep its own forwarded port from it`,
    (t) => {
      const mesh = new PointMesh(
        ['aa', 'bb', 'cc', 'dd'].map((name) => ({ name, peers: to === 'aa-2' && name === 'aa' ? 3 : 1 })),
      )
      mesh.equip()
      mesh.run(15_000)
      const nics = [{ kind: 'user', forwards: ['8081:80'] }]
      const spec = { ...specNamed('db'), nics, protect: { replicas: [to], rpo: '15s' } }
      const { id } = must(
        mesh.typed<{ id: string }>('aa-1', 'vm.create', { spec, host: 'aa-1', start: true }),
      )
      mesh.run(60_000)
      must(mesh.typed('aa-1', 'vm.move', { name: 'db', to, mode: 'live' }))
      mesh.until('its machine waits', () => mesh.host(to).hypervisor.host.guests.has(id))
      mesh.host('aa-1').cutPower()
      mesh.run(60_000)
      if (to === 'aa-2') mesh.done(to, 'vm.failover', { ...FORCED, to })
      else t.is(mesh.done(to, 'site.recover', { name: 'aa', to: 'bb', force: true })['db.outcome'], 'ok')
      mesh.run(20_000)
      t.deepEqual(mesh.whereRuns(id), [to])
    },
  )

long('a forced deletion cancels the move of a removed source', (t) => {
  const { id, mesh } = interrupted(5_000, isMarked)
  must(mesh.typed('aa-1', 'peer.remove', { name: 'aa-3', force: true }))
  t.like(mesh.typed('aa-2', 'vm.delete', { name: 'aa/db' }), { failure: { code: 'BUSY' } })
  must(mesh.typed('aa-2', 'vm.delete', FORCED))
  mesh.run(10_000)
  t.deepEqual([mesh.vm('aa-1', id), mesh.handOver('bb-1', id), mesh.guests()], [undefined, undefined, []])
})

long('a forced failover withdraws an intent that has no mark', (t) => {
  const { id, mesh } = interrupted(0, (each, vm) => each.handOver('aa-1', vm) !== undefined)
  t.false(isMarked(mesh, id))
  mesh.done('aa-1', 'vm.failover', { ...FORCED, to: 'aa-2' })
  mesh.run(5_000)
  t.is(mesh.handOver('aa-1', id)?.state, 'cancelled')
})

long('a VM that the destination has taken stays there', (t) => {
  const { id, mesh } = interrupted(0, (each, vm) => each.handOver('aa-1', vm)?.state === 'taken')
  t.false(mesh.typed('aa-1', 'vm.failover', FORCED).ok)
  t.deepEqual(mesh.whereRuns(id), ['bb-1'])
})

/** Both hosts lose their power during the move, and are removed. The sites `cc` and `dd` keep the mesh's majority. */
function withoutEnds(from: string, to: string) {
  const mesh = new PointMesh(['aa', 'bb', 'cc', 'dd'].map((name) => ({ name, peers: name === 'aa' ? 3 : 1 })))
  const id = mesh.running('db', from)
  must(mesh.typed(from, 'vm.set', { name: 'db', changes: { protect: { replicas: ['aa-1'], rpo: '15s' } } }))
  mesh.run(60_000)
  mesh.slowDisks(to, 5_000)
  mesh.phaseIs(from, mesh.move(from, 'db', to), 'preparing')
  for (const name of [from, to]) mesh.host(name).cutPower()
  mesh.run(30_000)
  for (const name of [from, to])
    must(mesh.typed('aa-1', 'peer.remove', { name: `${name.slice(0, 2)}/${name}`, force: true }))
  return { id, mesh }
}

for (const to of ['aa-2', 'bb-1'])
  long(`a forced failover cancels a move to ${to} whose two ends were removed`, (t) => {
    const { id, mesh } = withoutEnds('aa-3', to)
    const last = mesh.host('aa-1')
    last.kill()
    last.recover('site/aa', () => last.start())
    mesh.run(60_000)
    t.true(isMarked(mesh, id))
    mesh.done('aa-1', 'vm.failover', { ...FORCED, to: 'aa-1' })
    t.deepEqual(mesh.whereRuns(id), ['aa-1'])
  })

long('the removal of a site cancels its moves, and frees what they have reserved', (t) => {
  const { id, mesh } = withoutEnds('bb-1', 'aa-3')
  must(mesh.typed('aa-1', 'site.remove', { name: 'bb', force: true }))
  mesh.run(10_000)
  t.is(mesh.handOver('aa-1', id)?.state, 'cancelled')
  t.true(mesh.create('db').ok)
})
