/** A site that is cut off for more than ten minutes gives the room and the name of a VM that is on its way to somebody else. */
import test from 'ava'
import { specNamed } from '../../../../simulator/operators.ts'
import { Mesh } from '../../mesh.ts'

test('a VM that arrives after its name was given away does not make two of one name', (t) => {
  const mesh = new Mesh()
  const id = mesh.running('web', 'aa-1')
  mesh.answer('bb-1', 'image.import', { name: 'base', path: 'base.raw', format: 'raw' })
  const job = mesh.move('aa-1', 'web', 'bb')
  mesh.until('room is reserved', () => mesh.job('aa-1', job)?.phase !== 'reserving')
  mesh.cluster.network.cutSite('bb')
  mesh.run(5_000)
  t.log('phase', mesh.job('aa-1', job)?.phase, 'intent at bb', mesh.handOver('bb-1', id)?.state)
  const early = mesh.answer('bb-1', 'vm.create', { spec: specNamed('web'), start: true, dryRun: false })
  t.false(early.ok)
  mesh.run(11 * 60_000)
  const made = mesh.answer<{ id: string }>('bb-1', 'vm.create', {
    spec: specNamed('web'),
    start: true,
    dryRun: false,
  })
  t.log('created at bb after eleven minutes:', JSON.stringify(made))
  mesh.cluster.network.heal()
  mesh.until('the move has ended', () => mesh.job('aa-1', job)?.state !== 'running', 300_000)
  mesh.run(10_000)
  const names = Object.values(mesh.context('bb-1').agreement.site.state.vms).map(
    ({ id, name }) => `${name} ${id}`,
  )
  t.log(mesh.job('aa-1', job)?.state, names)
  t.log(JSON.stringify(mesh.answer('bb-1', 'vm.stop', { name: 'web', kill: false })))
  t.is(new Set(names.map((each) => each.split(' ')[0])).size, names.length)
})
