/** How a host reports a start that it tries again. */
import test from 'ava'
import { Mesh } from '../mesh.ts'

test('a start counts as failed once it keeps failing, and until the spec changes', (t) => {
  const mesh = new Mesh([1])
  const id = mesh.running('web', 'aa-1')
  const { hypervisor } = mesh.host('aa-1')
  const start = hypervisor.start.bind(hypervisor)
  const seen: unknown[] = []
  hypervisor.start = (machine, done) => {
    seen.push(mesh.context('aa-1').vms.view(id)?.state)
    start(machine, done)
  }
  hypervisor.refuse = 'no memory'
  hypervisor.crashGuest(id)
  mesh.until('three attempts', () => seen.length === 3)
  mesh.run(1_000)
  mesh.value('aa-1', 'vm.set', { name: 'web', changes: { memoryMiB: 128 }, dryRun: false })
  mesh.until('the attempt with the new spec', () => seen.length === 4, 1_000)
  t.deepEqual(seen, ['starting', 'failed', 'failed', 'starting'])
})
