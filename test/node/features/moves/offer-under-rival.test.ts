/**
 * A move was promised under a rival generation that had the higher number, and taken there. Its source comes to the registered
 * generation first, and withdraws it there: "begun in a later generation" passes for "nobody can have taken it".
 */
import test from 'ava'
import { Mesh } from '../../mesh.ts'

const GROUP = 'site/aa'

test('a move promised under a rival is not cancelled while its destination has not said', (t) => {
  const mesh = new Mesh([4, 1, 1], 3)
  mesh.run(90_000)
  const id = mesh.running('web', 'aa-4')
  const { network } = mesh.cluster
  const peer = (name: string): string => mesh.host(name).terms.id
  const job = mesh.move('aa-4', 'web', 'aa-3', { bwlimit: 8_000 })
  mesh.until('it is marked', () => mesh.vm('aa-1', id)?.move?.m === job)
  for (const a of ['aa-3', 'aa-4'])
    for (const b of ['aa-1', 'aa-2', 'bb-1', 'cc-1']) network.cut(peer(a), peer(b))
  for (const name of ['aa-1', 'aa-3']) mesh.host(name).kill()
  for (const name of ['aa-1', 'aa-3']) mesh.host(name).recover(GROUP, () => mesh.host(name).start())
  const generation = (name: string): number => mesh.context(name).agreement.site.generation
  const leads = (name: string): boolean =>
    mesh.host(name).node !== undefined &&
    generation(name) > 0 &&
    mesh.context(name).agreement.site.leader !== ''
  mesh.until('both lead', () => ['aa-1', 'aa-2', 'aa-3', 'aa-4'].every(leads), 90_000)
  t.is(generation('aa-3'), generation('aa-4'))
  t.log(
    'registered',
    generation('aa-1'),
    'rival',
    generation('aa-3'),
    'phase',
    mesh.job('aa-4', job)?.phase,
    'promised',
    mesh.context('aa-4').vms.promiseOf(id)?.m === job,
  )
  mesh.slowDisks('aa-3', 3_000)
  mesh.until('it is being prepared', () => mesh.job('aa-4', job)?.phase === 'preparing', 600_000)
  t.is(mesh.context('aa-4').vms.promiseOf(id)?.m, job)
  network.cut(peer('aa-3'), peer('aa-4'))
  mesh.until('it runs at its destination', () => mesh.whereRuns(id).join() === 'aa-3', 60_000)
  for (const b of ['aa-1', 'aa-2', 'bb-1', 'cc-1']) network.healPair(peer('aa-4'), peer(b))
  mesh.until('the source is of the registered one', () => generation('aa-4') === generation('aa-1'), 120_000)
  mesh.run(5_000)
  mesh.ask('aa-4', 'job.cancel', { name: job })
  mesh.run(60_000)
  t.log(
    mesh
      .guests()
      .filter(({ vm }) => vm === id)
      .map(({ host, epoch, count }) => `${host} ${epoch.join('.')} ${count}`),
    mesh.job('aa-4', job)?.phase,
  )
  t.deepEqual(mesh.whereRuns(id), ['aa-3'])
})
