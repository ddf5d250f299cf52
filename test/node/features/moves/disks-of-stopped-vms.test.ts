/** What a VM takes along that has no disks here, or older ones than its record names. */
import test from 'ava'
import { specNamed } from '../../../../simulator/operators.ts'
import { Mesh } from '../../mesh.ts'

test('a VM that was never started can be moved, and starts there', (t) => {
  const mesh = new Mesh()
  const spec = specNamed('web')
  const { id, host } = mesh.value<{ id: string; host: string }>('aa-1', 'vm.create', {
    spec,
    start: false,
    dryRun: false,
  })
  mesh.until('its host has the grant', () => mesh.context(host).vms.grantOf(id) !== undefined)
  mesh.movesTo(host, 'web', 'bb-1')
  mesh.value('bb-1', 'vm.start', { name: 'web' })
  t.deepEqual(mesh.whereRuns(id), ['bb-1'])
})

test('a stopped VM is not moved with the disks that a backup of its host brought back', (t) => {
  const mesh = new Mesh([3, 1], 3)
  mesh.run(30_000)
  const id = mesh.running('web', 'aa-3')
  const host = mesh.host('aa-3')
  const count = (): number => mesh.guests().find(({ vm }) => vm === id)?.count ?? -1
  mesh.run(5_000)
  const backup = host.backup()
  const disks = (host.disks.shelf.vms.get(id) ?? []).map((disk) => ({
    ...disk,
    written: new Map(disk.written),
  }))
  mesh.movesTo('aa-3', 'web', 'bb-1')
  mesh.run(30_000)
  const elsewhere = count()
  mesh.movesTo('bb-1', 'web', 'aa-3')
  mesh.value('aa-3', 'vm.stop', { name: 'web', kill: false })
  host.cutPower()
  host.restore(backup)
  host.disks.shelf.vms.set(id, disks)
  host.replace(() => host.start())
  mesh.until(
    'it may act again',
    () => host.node?.context.unconfirmedGrants.whyUnconfirmed(id) === undefined,
    120_000,
  )
  mesh.run(5_000)
  mesh.movesTo('aa-3', 'web', 'aa-1')
  mesh.value('aa-1', 'vm.start', { name: 'web' })
  t.true(count() >= elsewhere, `${count()} after ${elsewhere}`)
  t.is(host.disks.keptCopies().length > 0, true, 'the old ones are kept')
})

test('a host that was replaced moves no VM on the word of an old grant', (t) => {
  const mesh = new Mesh([3, 1], 3)
  mesh.run(30_000)
  const id = mesh.running('web', 'aa-3')
  const host = mesh.host('aa-3')
  const backup = host.backup()
  mesh.movesTo('aa-3', 'web', 'aa-1')
  mesh.movesTo('aa-1', 'web', 'aa-3')
  host.kill()
  host.restore(backup)
  host.replace(() => host.start())
  mesh.until('it has the record again', () => host.node?.context.agreement.site.state.vms[id] !== undefined)
  t.like(mesh.answer('aa-3', 'vm.move', { name: 'web', to: 'aa-2', mode: 'cold' }), {
    failure: { code: 'MOVE_REFUSED' },
  })
  mesh.until(
    'its grant is confirmed',
    () => host.node?.context.unconfirmedGrants.whyUnconfirmed(id) === undefined,
    120_000,
  )
  mesh.run(5_000)
  const count = (): number => mesh.guests().find(({ vm }) => vm === id)?.count ?? -1
  const before = count()
  mesh.movesTo('aa-3', 'web', 'aa-2')
  mesh.until('it runs there', () => mesh.whereRuns(id).includes('aa-2'))
  t.true(before > 0 && count() >= before, `${count()} after ${before}`)
})

test('a VM takes the variables of its UEFI firmware along', (t) => {
  const mesh = new Mesh()
  const spec = { ...specNamed('web'), firmware: 'uefi' as const }
  const { id, host } = mesh.value<{ id: string; host: string }>('aa-1', 'vm.create', {
    spec,
    start: true,
    dryRun: false,
  })
  mesh.until('it runs', () => mesh.whereRuns(id).length === 1)
  const variables = Buffer.from('boot entry')
  mesh.host(host).disks.shelf.variables.set(id, variables)
  mesh.movesTo(host, 'web', 'bb-1')
  t.deepEqual(mesh.host('bb-1').disks.shelf.variables.get(id), variables)
})
