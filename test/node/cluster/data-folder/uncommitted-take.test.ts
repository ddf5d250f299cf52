/**
 * A leader is cut off with an uncommitted take of a move in its log. The other members commit a cancel instead, and the
 * VM keeps running at its source. Then `raft recover` runs on the old leader.
 */
import test from 'ava'
import { Mesh } from '../../mesh.ts'

test('a recovery does not carry out a take that was never committed', (t) => {
  const mesh = new Mesh([3, 1], 3)
  const leader = mesh.cluster.leader('site')?.terms.name ?? ''
  const [source = '', third = ''] = ['aa-1', 'aa-2', 'aa-3'].filter((name) => name !== leader)
  const id = mesh.running('web', source)
  t.is(mesh.cluster.leader('site')?.terms.name, leader)
  const { network } = mesh.cluster
  const { disks } = mesh.host(leader)
  const prepare = disks.prepare.bind(disks)
  disks.prepare = (vm, sources, done) =>
    prepare(vm, sources, (outcome) => {
      // The link fails just before this host asks for the take.
      for (const name of [source, third, 'bb-1'])
        network.cut(mesh.host(leader).terms.id, mesh.host(name).terms.id)
      done(outcome)
    })
  const job = mesh.move(source, 'web', leader)
  mesh.until('it is promised', () => mesh.context(source).vms.promiseOf(id)?.m === job)
  mesh.run(10_000)
  mesh.ask(source, 'job.cancel', { name: job })
  mesh.until('it is cancelled', () => mesh.job(source, job)?.state === 'cancelled', 60_000)
  mesh.until('it runs at its source', () => mesh.whereRuns(id).join() === source)
  mesh.host(leader).kill()
  mesh.host(leader).recover('site/aa', () => mesh.host(leader).start())
  mesh.run(30_000)
  t.log(
    mesh
      .guests()
      .filter(({ vm }) => vm === id)
      .map(({ host, epoch }) => `${host} ${epoch.join('.')}`),
  )
  t.deepEqual(mesh.whereRuns(id), [source])
})
