/**
 * A host took a VM. Then its data folder was replaced by a backup from before that, and the source, which was cut off, recovered the site's
 * group from before it, too. It offers the VM again, and what the guest has written since must not give way to the disks of the offer.
 */
import test from 'ava'
import { GuestCounters } from '../../../../simulator/checkers/guest-counters.ts'
import { Mesh } from '../../mesh.ts'

test('a replaced host does not take again what it may have taken before', (t) => {
  const mesh = new Mesh([5], 3)
  const id = mesh.running('web', 'aa-4')
  const { network } = mesh.cluster
  const source = mesh.host('aa-4')
  const destination = mesh.host('aa-5')
  const cutOff = ({ terms }: typeof source): void => {
    for (const other of mesh.cluster.hosts)
      if (other.terms.id !== terms.id) network.cut(terms.id, other.terms.id)
  }
  mesh.slowDisks('aa-5', 2_000)
  const job = mesh.move('aa-4', 'web', 'aa-5')
  mesh.phaseIs('aa-4', job, 'preparing')
  const backup = destination.backup()
  cutOff(source)
  mesh.until('it is taken', () => mesh.whereRuns(id).join() === 'aa-5', 60_000)
  mesh.run(5_000)
  cutOff(destination)
  const counting = new GuestCounters()
  const count = (): void => counting.check(mesh.guests())

  source.kill()
  source.recover('site/aa', () => source.start())
  destination.kill()
  destination.restore(backup)
  destination.replace(() => destination.start())
  network.healPair(source.terms.id, destination.terms.id)
  for (const step of ['with the source alone', 'with all']) {
    for (let at = 0; at < 30_000; at += 100) {
      mesh.run(100)
      t.notThrows(count, step)
    }
    t.true(destination.disks.has(id), step)
    network.heal()
  }
})
