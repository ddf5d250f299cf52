/** The same inside a site: a take of an offer that was withdrawn, asked of a site's group that was recovered from before the withdrawal. */
import test from 'ava'
import { Mesh } from '../../mesh.ts'

test('inside a site: a take of an offer that was withdrawn in a lost generation is refused', (t) => {
  const mesh = new Mesh([5, 1], 3)
  mesh.run(60_000)
  const id = mesh.running('web', mesh.host('aa-1').terms.name)
  mesh.slowDisks('aa-4', 5_000)
  const job = mesh.move('aa-1', 'web', 'aa-4')
  mesh.phaseIs('aa-1', job, 'preparing')
  for (const a of ['aa-4', 'aa-5'])
    for (const b of ['aa-1', 'aa-2', 'aa-3', 'bb-1'])
      mesh.cluster.network.cut(mesh.host(a).terms.id, mesh.host(b).terms.id)
  mesh.run(8_000)
  mesh.ask('aa-1', 'job.cancel', { name: job })
  mesh.until('the move is cancelled', () => mesh.job('aa-1', job)?.state === 'cancelled', 60_000)
  mesh.until('it runs at its source', () => mesh.whereRuns(id).join() === 'aa-1')
  mesh.host('aa-5').kill()
  mesh.host('aa-5').recover('site/aa', () => mesh.host('aa-5').start())
  const seen = new Set<string>()
  for (let at = 0; at < 60_000; at += 20) {
    mesh.run(20)
    seen.add(mesh.whereRuns(id).join(' + '))
  }
  t.log(
    [...seen],
    mesh
      .guests()
      .filter(({ vm }) => vm === id)
      .map(({ host, epoch }) => `${host} ${epoch.join('.')}`),
  )
  t.deepEqual(
    [...seen].filter((each) => each.includes('+')),
    [],
  )
})
