/** Snapshots, restores and copies on simulated peers, whose guests count on their disks. */
import test from 'ava'
import { PointMesh } from './support.ts'

test('a VM goes back to a snapshot, and forward again to the state that this has replaced', (t) => {
  const mesh = new PointMesh()
  const id = mesh.running('web', 'aa-2')
  const first = mesh.count(id)
  mesh.done('bb-1', 'vm.snapshot', { name: 'web', snapshot: 'one' })
  const saved = mesh.count(id)
  t.like(mesh.typed('aa-1', 'vm.snapshot', { name: 'web', snapshot: 'one' }), {
    failure: { code: 'NAME_TAKEN' },
  })
  mesh.run(5_000)
  mesh.done('aa-1', 'vm.snapshot', { name: 'web' })
  mesh.value('aa-1', 'vm.set', { name: 'web', changes: { cpus: 2, autostart: false }, dryRun: false })
  mesh.run(3_000)
  const latest = mesh.count(id)
  const isSaved = (): boolean => mesh.count(id) >= first && mesh.count(id) < saved + (latest - saved) / 4
  const { before } = mesh.done('bb-2', 'vm.restore', { name: 'aa/web', point: 'one' })
  t.true(isSaved())
  t.like(JSON.parse(mesh.vm('aa-2', id)?.spec ?? ''), { cpus: 1, autostart: false })
  // The disks are made from the same images as before, and still have to be replaced.
  mesh.run(5_000)
  const { before: second } = mesh.done('aa-2', 'vm.restore', { name: 'web', point: 'one' })
  t.true(isSaved())
  t.deepEqual(mesh.host('aa-2').disks.keptCopies(), [])
  const tree = (): unknown[] =>
    mesh.points('bb-1', 'web', true).map((each) => [each.snapshot, each.parent, each.isCurrent])
  t.deepEqual(tree(), [
    ['one', '', true],
    ['snap1', 'one', false],
    [before, 'snap1', false],
    [second, 'one', false],
  ])
  mesh.value('bb-1', 'vm.snapshot.delete', { name: 'aa/web', point: 'snap1' })
  mesh.reboot('aa-2')
  mesh.done('aa-2', 'vm.restore', { name: 'web', point: before })
  t.true(mesh.count(id) >= latest - (latest - saved) / 4)
  t.like(JSON.parse(mesh.vm('aa-2', id)?.spec ?? ''), { cpus: 2 })
  mesh.until('the other site reaches the host again', () => tree().length > 0)
  t.deepEqual(tree()[1], [before, 'one', true])
  t.like(mesh.typed('aa-1', 'vm.restore', { name: 'web', point: 'two' }), { failure: { code: 'NO_POINT' } })
})

test('a restore whose VM is deleted after the commit does not say that nothing has changed', (t) => {
  const mesh = new PointMesh([1])
  const id = mesh.running('web', 'aa-1')
  mesh.done('aa-1', 'vm.snapshot', { name: 'web', snapshot: 'one' })
  const epoch = mesh.vm('aa-1', id)?.epoch
  mesh.slowDisks('aa-1', 1_000)
  const started = mesh.typed('aa-1', 'vm.restore', { name: 'web', point: 'one' })
  mesh.until('the commit', () => mesh.vm('aa-1', id)?.epoch !== epoch)
  mesh.typed('aa-1', 'vm.delete', { name: 'web' })
  mesh.run(5_000)
  const { job = '' } = started.ok ? (started.value as { job: string }) : {}
  t.regex(mesh.job('aa-1', job)?.error ?? '', /deleted after it had gone back/)
})

test('a restore that was committed is carried out once, whenever its host loses power', (t) => {
  const mesh = new PointMesh([1])
  const id = mesh.running('web', 'aa-1')
  mesh.done('aa-1', 'vm.snapshot', { name: 'web', snapshot: 'one' })
  const saved = mesh.count(id)
  for (const [round, afterMs] of [0, 5, 12, 20, 30, 45, 70].entries()) {
    mesh.run(4_000)
    const late = mesh.count(id)
    const epoch = mesh.vm('aa-1', id)?.epoch
    mesh.typed('aa-1', 'vm.restore', { name: 'web', point: 'one' })
    mesh.until('the commit', () => mesh.vm('aa-1', id)?.epoch !== epoch)
    mesh.run(afterMs)
    mesh.reboot('aa-1')
    const isOver = (): boolean =>
      mesh.context('aa-1').vms.isAsGranted(id) &&
      mesh.context('aa-1').vms.grantOf(id)?.epoch[3] !== epoch?.[3]
    mesh.until('the restore', isOver)
    t.true(mesh.count(id) < saved + (late - saved) / 2, `after ${afterMs} ms`)
    mesh.until('the earlier disks are a point', () => mesh.host('aa-1').disks.keptCopies().length === 0)
    t.is(mesh.points('aa-1', 'web', true).length, round + 2)
  }
})

test('a stopped VM is restored and stays off; it moves with that state, and goes back from its new site', (t) => {
  const mesh = new PointMesh()
  const id = mesh.running('web', 'aa-1')
  mesh.done('aa-1', 'vm.snapshot', { name: 'web', snapshot: 'one' })
  mesh.run(8_000)
  const late = mesh.count(id)
  mesh.value('aa-1', 'vm.stop', { name: 'web', kill: false })
  const { before } = mesh.done('aa-1', 'vm.restore', { name: 'web', point: 'one' })
  t.deepEqual(mesh.whereRuns(id), [])
  mesh.movesTo('aa-1', 'web', 'bb-1')
  mesh.value('bb-1', 'vm.start', { name: 'web', force: false })
  t.true(mesh.count(id) < late / 2)
  mesh.done('aa-2', 'vm.restore', { name: 'bb/web', point: before })
  t.true(mesh.count(id) >= late)
  t.deepEqual(mesh.whereRuns(id), ['bb-1'])
})

test('a copy runs beside its VM, with its UEFI variables and user data, and without its addresses', (t) => {
  const mesh = new PointMesh()
  const nics = [{ mac: '52:54:00:00:00:07' }]
  const spec = {
    name: 'web',
    disks: [{ image: 'base' }],
    nics,
    cloudInit: { userData: 'wörd', metaData: 'instance-id: a' },
  }
  const created = mesh.typed<{ id: string; host: string }>('aa-1', 'vm.create', { spec })
  const { host, id } = created.ok ? created.value : t.fail(JSON.stringify(created))
  mesh.run(5_000)
  mesh.host(host).disks.shelf.variables.set(id, Uint8Array.of(1, 2, 3))
  const counted = mesh.count(id)
  const copy = mesh.done('bb-1', 'vm.copy', { name: 'web', as: 'web-2' })
  t.true(mesh.count(copy.id) >= counted)
  t.deepEqual([mesh.whereRuns(id), mesh.whereRuns(copy.id)], [[host], [host]])
  t.deepEqual([...(mesh.host(host).disks.shelf.variables.get(copy.id) ?? [])], [1, 2, 3])
  t.deepEqual(mesh.value('aa-1', 'vm.user-data', { name: 'web-2' }), { userData: 'wörd' })
  const specOf = (vm: string): { nics: unknown; cloudInit?: object } =>
    JSON.parse(mesh.vm(host, vm)?.spec ?? '')
  t.deepEqual(specOf(copy.id).nics, [{ kind: 'user' }])
  t.false('metaData' in (specOf(copy.id).cloudInit ?? {}))
  const old = mesh.done('aa-2', 'vm.copy', { name: 'web', as: 'web-old', point: copy.point, isolated: true })
  t.like(specOf(old.id), { nics: [], cloudInit: undefined })
  t.like(mesh.typed('aa-1', 'vm.copy', { name: 'web', as: 'web-2' }), { failure: { code: 'NAME_TAKEN' } })
})

test('a host without its group makes snapshots; they are deleted with their VM, and their images too', (t) => {
  const mesh = new PointMesh()
  const id = mesh.running('web', 'aa-2')
  const images = (): number => mesh.context('aa-2').ports.manifests.list().length
  const before = images()
  mesh.host('aa-1').kill()
  mesh.run(5_000)
  mesh.done('aa-2', 'vm.snapshot', { name: 'web' })
  t.like(mesh.answer('aa-2', 'point.list', { name: 'web', snapshots: true }), {
    value: { missing: ['aa-1'] },
  })
  mesh.host('aa-1').start()
  mesh.run(10_000)
  mesh.value('aa-2', 'image.prune', { force: true, dryRun: false })
  mesh.done('aa-2', 'vm.restore', { name: 'web', point: 'snap1' })
  mesh.value('aa-2', 'vm.delete', { name: 'web', force: false, purge: true })
  mesh.until('its points are deleted', () => mesh.context('aa-2').points.holdings.of(id).length === 0, 40_000)
  mesh.run(100)
  t.true(images() <= before)
})

test('a snapshot says that it waits for a restart that hangs, and `status` names the way out', (t) => {
  const mesh = new PointMesh()
  const id = mesh.running('web', 'aa-1')
  mesh.host('aa-1').hypervisor.hangGuest(id)
  mesh.ask('aa-1', 'vm.restart', { name: 'web' })
  mesh.run(1_000)
  const { job } = mesh.value<{ job: string }>('aa-1', 'vm.snapshot', { name: 'web' })
  mesh.phaseIs('aa-1', job, 'waiting while the VM is stopping')
  t.like(mesh.problems('aa-1'), [{ next: ['godwit', 'vm', 'restart', 'aa/web', '--kill'] }])
  mesh.value('aa-1', 'vm.restart', { name: 'web', kill: true })
  mesh.until('it is made', () => mesh.job('aa-1', job)?.state === 'done')
})
