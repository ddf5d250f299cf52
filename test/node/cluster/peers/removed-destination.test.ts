/** A peer is removed as one on which nothing lives, while a VM is on its way to it: it arrives there, and nobody can reach it any more. */
import test from 'ava'
import { Mesh } from '../../mesh.ts'

type Removal = { peer: string; orphans: string[] }

for (const [scope, to] of [
  ['between sites', 'bb-2'],
  ['inside a site', 'aa-2'],
] as const)
  test(`a peer is not removed under a VM that is on its way to it ${scope}`, (t) => {
    const mesh = new Mesh([3, 2], 1)
    mesh.run(60_000)
    const id = mesh.running('web', 'aa-3')
    mesh.slowDisks(to, 4_000)
    const job = mesh.move('aa-3', 'web', to)
    mesh.phaseIs('aa-3', job, 'preparing')
    const removed = mesh.ask<Removal>('aa-1', 'peer.remove', { name: to, force: false, dryRun: false })
    mesh.until('it is answered', () => removed.length > 0, 90_000)
    mesh.run(60_000)
    const [answer] = removed
    t.log(JSON.stringify(answer))
    t.log(
      'the move',
      mesh.job('aa-3', job)?.state,
      mesh.job('aa-3', job)?.phase,
      'runs on',
      mesh.whereRuns(id),
      'its peer is of the mesh:',
      mesh.context('aa-1').agreement.mesh.state.peers[mesh.host(to).terms.id] !== undefined,
    )
    t.log(JSON.stringify(mesh.answer('aa-1', 'vm.stop', { name: 'web', kill: false })).slice(0, 300))
    if (answer?.ok === true) t.deepEqual(mesh.whereRuns(id), ['aa-3'])
    else t.pass()
  })
