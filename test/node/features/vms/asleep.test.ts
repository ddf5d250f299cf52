import test from 'ava'
import type { VmView } from '../../../../node/rpc/views.ts'
import { Mesh } from '../../mesh.ts'

test('a guest that suspends itself is listed as asleep at every peer, and can be resumed and stopped from there', (t) => {
  const mesh = new Mesh()
  const id = mesh.running('web', 'aa-1')
  const suspend = (): void => {
    mesh.host('aa-1').hypervisor.suspendGuest(id)
    const isAsleep = (at: string): boolean => mesh.value<VmView[]>(at, 'vm.list', {})[0]?.state === 'asleep'
    mesh.until('it is listed as asleep', () => ['aa-1', 'aa-2', 'bb-1'].every(isAsleep))
  }
  suspend()
  t.like(mesh.value('aa-1', 'vm.page', { of: 'host', after: '' }), { vms: [{ state: 'asleep' }] })
  t.like(mesh.value('bb-1', 'vm.resume', { name: 'web' }), { state: 'running' })
  suspend()
  t.like(mesh.value('aa-2', 'vm.start', { name: 'web' }), { state: 'running' })
  suspend()
  t.like(mesh.value('aa-2', 'vm.stop', { name: 'web', kill: false }), { state: 'stopped' })
})
