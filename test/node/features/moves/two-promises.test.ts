/**
 * A VM is offered to another site. Its own site's group is recovered from a log in which an older move of it, long cancelled, still
 * stands: that one is taken up, its promise takes the place of the one that was given for the offer, and both destinations run the VM.
 */
import test from 'ava'
import { Mesh } from '../../mesh.ts'

test('a promise that stands for one move is not replaced by that for another', (t) => {
  const mesh = new Mesh([3, 1], 3)
  const id = mesh.running('web', 'aa-2')
  const { network } = mesh.cluster
  const third = mesh.host('aa-3')
  const first = mesh.move('aa-2', 'web', 'aa-3')
  mesh.until('the third host knows of the move', () => mesh.vm('aa-3', id)?.move?.m === first)
  for (const name of ['aa-1', 'aa-2', 'bb-1']) network.cut(third.terms.id, mesh.host(name).terms.id)
  mesh.ask('aa-2', 'job.cancel', { name: first })
  mesh.until('it is cancelled', () => mesh.job('aa-2', first)?.state === 'cancelled', 60_000)
  mesh.until('it runs on', () => mesh.whereRuns(id).join() === 'aa-2')
  mesh.slowDisks('bb-1', 25_000)
  const second = mesh.move('aa-2', 'web', 'bb-1')
  mesh.phaseIs('aa-2', second, 'preparing')
  t.is(mesh.context('aa-2').vms.promiseOf(id)?.m, second)
  // Somebody at the third host takes the others for lost.
  third.kill()
  third.recover('site/aa', () => third.start())
  mesh.run(2_000)
  network.heal()
  const seen = new Set<string>()
  const promises = new Set<string | undefined>()
  let isCut = false
  for (let at = 0; at < 60_000; at += 10) {
    // The link of the third host is a bad one.
    if (!isCut && mesh.whereRuns(id).join() === 'aa-3') {
      for (const name of ['aa-1', 'aa-2', 'bb-1']) network.cut(third.terms.id, mesh.host(name).terms.id)
      isCut = true
    }
    mesh.run(10)
    seen.add(mesh.whereRuns(id).join(' + '))
    promises.add(mesh.context('aa-2').vms.promiseOf(id)?.m)
  }
  t.log('first', first, 'second', second, 'promised for', [...promises], 'ran on', [...seen])
  t.deepEqual(
    [...seen].filter((each) => each.includes('+')),
    [],
  )
})
