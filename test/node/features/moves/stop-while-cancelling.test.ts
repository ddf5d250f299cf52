/** A VM whose move is being cancelled is stopped, and its operator is told so; the move had been taken before, and it runs elsewhere. */
import test from 'ava'
import { Mesh } from '../../mesh.ts'

test('a stop that was answered is not lost when the move turns out to have been taken', (t) => {
  const mesh = new Mesh()
  const id = mesh.running('web', 'bb-1')
  mesh.slowDisks('aa-2', 2_000)
  const job = mesh.move('bb-1', 'web', 'aa-2')
  mesh.phaseIs('bb-1', job, 'preparing')
  mesh.cluster.network.cutSite('bb')
  mesh.ask('bb-1', 'job.cancel', { name: job })
  mesh.run(10_000)
  t.deepEqual(mesh.whereRuns(id), ['aa-2'])
  const stopped = mesh.answer<{ state: string; wanted: string }>('bb-1', 'vm.stop', {
    name: 'web',
    kill: false,
  })
  t.true(stopped.ok)
  mesh.cluster.network.heal()
  mesh.run(120_000)
  t.deepEqual(mesh.whereRuns(id), [])
})
