/** A VM on a host that is gone for good is deleted without it, and nothing runs twice when that host returns all the same. */
import test from 'ava'
import type { VmView } from '../../../../node/rpc/views.ts'
import { Mesh } from '../../mesh.ts'

type Deleted = { readonly name: string; readonly waitsFor: string }

test('vm delete --force frees the name of a VM whose host is lost; the host ends its guest when it is back', (t) => {
  const mesh = new Mesh([3])
  const id = mesh.running('web', 'aa-3')
  mesh.host('aa-3').cutPower()
  const web = (): VmView | undefined =>
    mesh.value<VmView[]>('aa-1', 'vm.list', {}).find(({ name }) => name === 'web')
  mesh.until('its host is missed', () => web()?.hostState === 'unreachable', 120_000)
  t.like(web(), { host: 'aa-3', why: 'aa-3 is unreachable' })

  t.like(mesh.value<Deleted>('aa-1', 'vm.delete', { name: 'web', force: false }), { waitsFor: 'aa-3' })
  mesh.run(5_000)
  t.like(web(), { why: 'it is deleted when aa-3 is back' })
  t.like(mesh.create('web'), { failure: { code: 'NAME_TAKEN' } })

  t.like(mesh.value<Deleted>('aa-2', 'vm.delete', { name: 'web', force: true }), {
    name: 'web',
    waitsFor: '',
  })
  mesh.until('it is gone', () => web() === undefined)
  const created = mesh.create('web')
  t.true(created.ok)
  const next = created.ok ? created.value.id : ''
  mesh.until('another VM has its name', () => mesh.whereRuns(next).length === 1)

  mesh.host('aa-3').start()
  mesh.run(30_000)
  t.deepEqual(mesh.whereRuns(id), [])
  t.is(mesh.whereRuns(next).length, 1)
  t.is(web()?.id, next)
  const kept = mesh.context('aa-3').ports.drivers.disks.keptCopies()
  t.deepEqual(
    kept.map(({ vm }) => vm),
    [id],
    'its disks may be the only copy',
  )
})

test('with --force, too, a reachable host deletes the VM itself', (t) => {
  const mesh = new Mesh()
  const id = mesh.running('web', 'aa-2')
  mesh.value('aa-1', 'vm.delete', { name: 'web', force: true })
  mesh.until('it is gone', () => mesh.vm('aa-1', id) === undefined)
  t.deepEqual(mesh.whereRuns(id), [])
  t.deepEqual(mesh.context('aa-2').ports.drivers.disks.keptCopies(), [])
})
