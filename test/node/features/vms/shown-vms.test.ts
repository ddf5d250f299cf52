/** Lists show a VM as it runs, and where it came from, at every peer. */
import test from 'ava'
import type { ImageView, StatusView, VmView } from '../../../../node/rpc/views.ts'
import { VMS } from '../../../../node/cli/columns/vms.ts'
import { ok } from '../../../../protocols/outcome.ts'
import { Mesh } from '../../mesh.ts'

const PEERS = ['aa-1', 'aa-2', 'bb-1']

test('a pending size, a QEMU of root, and the image of a VM that has moved', (t) => {
  const mesh = new Mesh([2, 1])
  const id = mesh.running('web', 'aa-1')
  const { hypervisor } = mesh.host('aa-2')
  const start = hypervisor.start.bind(hypervisor)
  hypervisor.start = (machine, done) =>
    start(machine, (started) => done(started.ok ? ok({ ...started.value, whyRoot: 'no Perl' }) : started))
  mesh.run(5_000)
  mesh.movesTo('aa-1', 'web', 'aa-2')
  mesh.run(2_000)
  const [base] = mesh.value<ImageView[]>('aa-1', 'image.list', {})
  t.not(mesh.vm('aa-1', id)?.disks[0]?.image, base?.id)
  t.deepEqual(base?.usedBy, ['web'])
  t.like(mesh.value('aa-1', 'image.remove', { name: 'base', dryRun: true }), { usedBy: ['web'] })

  const shown = (at: string): VmView => mesh.value<VmView[]>(at, 'vm.list', {})[0] as VmView
  const size = (vm: VmView): unknown[] =>
    ['cpus', 'memory'].map((key) => VMS['vm']?.columns.find((each) => each.key === key)?.value(vm as never))
  mesh.value('aa-1', 'vm.set', { name: 'web', changes: { memoryMiB: 512, cpus: 2 }, dryRun: false })
  mesh.run(5_000)
  for (const at of PEERS) {
    t.like(shown(at), { memoryMiB: 512, runsWith: { cpus: 1, memoryMiB: 256 }, asRoot: true }, at)
    t.deepEqual(size(shown(at)), [1, 256 * 2 ** 20])
    t.like(mesh.problems(at), [{ kind: 'root-qemu', on: 'aa-2' }])
  }
  t.deepEqual(mesh.value<StatusView>('aa-2', 'status', {}).rootGuests, [{ name: 'web', why: 'no Perl' }])

  mesh.value('aa-1', 'vm.stop', { name: 'web', kill: true })
  mesh.run(5_000)
  for (const at of PEERS) {
    t.deepEqual(size(shown(at)), [2, 512 * 2 ** 20])
    t.deepEqual(mesh.problems(at), [])
  }
})

test('a dry run refuses a name that is taken', (t) => {
  const mesh = new Mesh([1])
  mesh.running('web', 'aa-1')
  const { spec } = mesh.value<{ spec: object }>('aa-1', 'vm.show', { name: 'web' })
  const order = { spec, dryRun: true }
  t.like(mesh.answer('aa-1', 'vm.create', order), { failure: { code: 'NAME_TAKEN' } })
})
