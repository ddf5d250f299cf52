/**
 * A host was cut off after it had offered a VM to another one of its site. That one took it, and moved it on to another site, so the
 * site's log forgot it. When the operator cancels the old move at the first host, a log without the VM has not cancelled anything.
 */
import test from 'ava'
import { Mesh } from '../../mesh.ts'

test('a cancel that finds no VM in the log does not bring the guest back', (t) => {
  const mesh = new Mesh([4, 1], 3)
  mesh.run(60_000)
  const id = mesh.running('web', 'aa-4')
  mesh.slowDisks('aa-3', 1_000)
  const job = mesh.move('aa-4', 'web', 'aa-3')
  mesh.phaseIs('aa-4', job, 'preparing')
  const others = ['aa-1', 'aa-2', 'aa-3', 'bb-1'].map((name) => mesh.host(name).terms.id)
  const first = mesh.host('aa-4').terms.id
  for (const other of others) mesh.cluster.network.cut(first, other)
  mesh.until('the other host takes it', () => mesh.whereRuns(id).join() === 'aa-3')
  mesh.movesTo('aa-3', 'web', 'bb-1')
  mesh.until('the site forgets it', () => mesh.vm('aa-1', id) === undefined)
  // The mesh's log, which names the VM's new home, reaches the first host later than the answer of its site's log.
  mesh.value('aa-1', 'raft.transfer', { group: 'mesh', to: 'bb-1' })
  mesh.ask('aa-4', 'job.cancel', { name: job })
  mesh.run(5_000)
  for (const other of others.slice(0, 3)) mesh.cluster.network.healPair(first, other)
  for (let at = 0; at < 30_000; at += 20) {
    mesh.run(20)
    t.deepEqual(mesh.whereRuns(id), ['bb-1'])
  }
})
