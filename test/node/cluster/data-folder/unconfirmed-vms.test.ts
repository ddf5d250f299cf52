/** The only host of a site is restored from a backup. No log can confirm its VMs, so an operator does. */
import test from 'ava'
import { Mesh } from '../../mesh.ts'

function restored(): { mesh: Mesh; id: string; other: string } {
  const mesh = new Mesh([3, 1], 3)
  mesh.run(30_000)
  const id = mesh.running('web', 'bb-1')
  const other = mesh.running('db', 'bb-1')
  const host = mesh.host('bb-1')
  const backup = host.backup()
  mesh.run(5_000)
  host.cutPower()
  host.restore(backup)
  host.replace(() => {})
  mesh.run(100)
  return { mesh, id, other }
}

test('a replaced host starts the VMs that an operator has confirmed, and tells what to do about the others', (t) => {
  const { mesh, id, other } = restored()
  const host = mesh.host('bb-1')
  host.recover('site/bb', () => host.start(), ['web'])
  mesh.until('web runs', () => mesh.whereRuns(id).join() === 'bb-1', 60_000)
  mesh.run(30_000)
  t.deepEqual(mesh.whereRuns(other), [])
  const { vm } = mesh.value<{ vm: { state: string; why: string } }>('bb-1', 'vm.show', { name: 'db' })
  t.regex(vm.why, /a host that the recovered log does not know may hold the VM.*vm start --force/)
  mesh.value('bb-1', 'vm.start', { name: 'db', force: true })
  t.deepEqual(mesh.whereRuns(other), ['bb-1'])
  // They start after a reboot as well.
  host.cutPower()
  host.start()
  mesh.until('both run again', () => [id, other].every((each) => mesh.whereRuns(each).length === 1), 60_000)
})
