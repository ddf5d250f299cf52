/** Neither a silent host nor disks in a folder that is not mounted count as gone. */
import test from 'ava'
import { lookUpDisks } from '../../../node/drivers/disks.ts'
import { hostStatus } from '../../../node/observation/host-status.ts'
import { Mesh } from '../mesh.ts'

test('a silent host stays unknown until an operator removes it', (t) => {
  const mesh = new Mesh()
  const statusOf = (name: string): string => hostStatus(mesh.context('aa-1'), mesh.host(name).terms.id)
  t.deepEqual(['aa-1', 'aa-2'].map(statusOf), ['serving', 'serving'])
  mesh.host('aa-2').cutPower()
  mesh.run(600_000)
  t.is(statusOf('aa-2'), 'unknown')
  mesh.value('aa-1', 'peer.remove', { name: 'aa-2', force: true })
  mesh.run(10_000)
  t.is(statusOf('aa-2'), 'removed')
})

test('disks are unknown while their folder is not mounted, and absent once an operator gives it up', (t) => {
  const mesh = new Mesh()
  const id = mesh.running('web', 'aa-2')
  const host = mesh.host('aa-2')
  const found = (): string[] => [lookUpDisks(host.disks, id), lookUpDisks(host.disks)]
  t.deepEqual(found(), ['present', 'absent'])
  host.unmountDisks()
  t.deepEqual(found(), ['unknown', 'unknown'])
  host.acceptDisks()
  t.deepEqual(found(), ['absent', 'absent'])
})
