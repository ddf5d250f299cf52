/**
 * A destination that was cut off with an offer in hand goes on asking for its take. Its source cancelled the move meanwhile, as
 * the mesh's group agreed, and runs the VM. Then the destination's side recovers the mesh's group from its own copy, in which
 * the move is still intended: the old offer is taken, and the VM runs on both sides.
 */
import test from 'ava'
import { votersOf } from '../../../../protocols/raft/configuration.ts'
import { Mesh } from '../../mesh.ts'
import { long } from '../../../tier.ts'

const SITES = [
  { name: 'aa', peers: 2 },
  { name: 'bb', peers: 2 },
  { name: 'cc', peers: 1 },
]

function cutOffWhileTaking(): { mesh: Mesh; id: string; job: string } {
  const mesh = new Mesh(SITES)
  mesh.run(90_000)
  const id = mesh.running('web', 'aa-1')
  mesh.slowDisks('bb-1', 5_000)
  const job = mesh.move('aa-1', 'web', 'bb-1')
  mesh.phaseIs('aa-1', job, 'preparing')
  mesh.cluster.network.cutSite('bb')
  mesh.run(8_000)
  mesh.ask('aa-1', 'job.cancel', { name: job })
  mesh.until('the move is cancelled', () => mesh.job('aa-1', job)?.state === 'cancelled', 60_000)
  mesh.until('it runs at its source', () => mesh.whereRuns(id).join() === 'aa-1')
  return { mesh, id, job }
}

test('a take of an offer that was withdrawn in a lost generation is refused', (t) => {
  const { mesh, id } = cutOffWhileTaking()
  t.log(votersOf(mesh.context('aa-1').agreement.mesh.status().configuration))
  // Site bb sees nobody else; its operators take the others for lost.
  mesh.host('bb-2').kill()
  mesh.host('bb-2').recover('mesh', () => mesh.host('bb-2').start())
  const seen = new Set<string>()
  for (let at = 0; at < 60_000; at += 20) {
    mesh.run(20)
    seen.add(mesh.whereRuns(id).join(' + '))
  }
  t.log([...seen], mesh.handOver('bb-2', id)?.state, mesh.handOver('aa-1', id)?.state)
  mesh.cluster.network.heal()
  for (let at = 0; at < 120_000; at += 20) {
    mesh.run(20)
    seen.add(mesh.whereRuns(id).join(' + '))
  }
  t.log([...seen])
  t.deepEqual(
    [...seen].filter((each) => each.includes('+')),
    [],
  )
})

long('nor does it run beside a third site that took the VM since, under the same epoch', (t) => {
  const { mesh, id } = cutOffWhileTaking()
  mesh.movesTo('aa-1', 'web', 'cc-1')
  t.deepEqual(mesh.whereRuns(id), ['cc-1'])
  mesh.host('bb-2').kill()
  mesh.host('bb-2').recover('mesh', () => mesh.host('bb-2').start())
  mesh.run(60_000)
  t.log(mesh.guests().filter(({ vm }) => vm === id))
  mesh.cluster.network.heal()
  mesh.run(180_000)
  t.log(
    'three minutes after the cut',
    mesh.guests().filter(({ vm }) => vm === id),
  )
  t.deepEqual(mesh.whereRuns(id).length, 1)
})
