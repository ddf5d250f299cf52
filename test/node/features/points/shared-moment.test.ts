/** Snapshots that several VMs share. test/drills/recovery/snapshot-moments.test.ts holds real guests for them. */
import test from 'ava'
import { PointMesh } from './support.ts'

test('all VMs get the snapshot or none does, also when the leading peer dies', (t) => {
  const mesh = new PointMesh()
  mesh.running('web', 'aa-2')
  mesh.running('db', 'aa-1')
  const names = ['web', 'db']
  const snapshots = (): string[][] =>
    names.map((name) => mesh.points('aa-1', name, true).map((each) => each.snapshot))
  mesh.run(2_000)
  t.like(mesh.done('bb-1', 'vm.snapshot.group', { names, snapshot: 'both' }), {
    guests: 'web running, db running',
  })
  t.like(mesh.typed('aa-1', 'vm.snapshot.group', { names: ['web', 'web'] }), { failure: { code: 'USAGE' } })

  mesh.done('aa-1', 'vm.snapshot', { name: 'db', snapshot: 'taken' })
  t.regex(mesh.ended('aa-2', 'vm.snapshot.group', { names, snapshot: 'taken' }).error, /taken/)

  t.true(mesh.typed('bb-2', 'vm.snapshot.group', { names, snapshot: 'lost' }).ok)
  const waits = (): boolean =>
    mesh
      .host('aa-2')
      .node?.context.jobs.list()
      .some((job) => job.kind === 'snapshot' && job.state === 'running') === true
  mesh.until('web waits for the leading peer', waits)
  mesh.host('bb-2').cutPower()
  mesh.until('web gives up', () => !waits())
  mesh.done('aa-1', 'vm.snapshot', { name: 'web', snapshot: 'taken' })
  t.deepEqual(snapshots(), [
    ['both', 'taken'],
    ['both', 'taken'],
  ])
})
