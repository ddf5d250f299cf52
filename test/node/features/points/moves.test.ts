/** Points beside moves, and the room that they take. */
import test from 'ava'
import { must } from '../../../../protocols/outcome.ts'
import { PointMesh } from './support.ts'

test('snapshots follow a VM with their tree, and its kept copies become points that share their data', (t) => {
  const mesh = new PointMesh()
  const id = mesh.running('web', 'aa-1')
  mesh.done('aa-1', 'vm.snapshot', { name: 'web', snapshot: 'one' })
  mesh.run(2_000)
  const { before } = mesh.done('aa-1', 'vm.restore', { name: 'web', point: 'one' })
  mesh.run(2_000)
  const left = mesh.count(id)
  mesh.movesTo('aa-1', 'web', 'bb-1')
  mesh.done('bb-1', 'vm.snapshot', { name: 'web', snapshot: 'two' })
  mesh.run(13_000)
  const snapshots = mesh.points('aa-2', 'web', true)
  t.deepEqual(
    snapshots.map(({ freesBytes, holders, parent, snapshot }) => [
      snapshot,
      parent,
      holders,
      Number(freesBytes) > 0,
    ]),
    [
      ['one', '', ['bb-1'], true],
      [before, 'one', ['bb-1'], true],
      // The VM's disks are made from the same data.
      ['two', 'one', ['bb-1'], false],
    ],
  )
  const asked = new Set<string>()
  mesh.host('aa-1').journal.tail(500, (events) => {
    for (const { text } of must(events)) if (text.startsWith('point.read')) asked.add(text)
  })
  mesh.run(100)
  t.deepEqual([...asked], ['point.read web by bb/bb-1'])
  const moves = (): string[][] =>
    mesh.points('aa-2', 'web').flatMap((each) => (each.cause === 'move' ? [[each.id, ...each.holders]] : []))
  const [[point, holder] = []] = moves()
  t.is(holder, 'aa-1')
  t.is(mesh.host('aa-1').disks.keptCopies().length, 1)

  mesh.movesTo('bb-1', 'web', 'aa-1')
  mesh.run(13_000)
  t.deepEqual(mesh.host('aa-1').disks.keptCopies(), [])
  t.is(moves().length, 2)
  mesh.value('bb-1', 'image.kept.delete', { name: 'aa/web', force: true, dryRun: false })
  mesh.run(2_000)
  t.deepEqual(moves(), [[point, 'aa-1']])
  const late = mesh.count(id)
  mesh.done('bb-2', 'vm.restore', { name: 'aa/web', point })
  t.true(mesh.count(id) >= left && mesh.count(id) < (left + late) / 2)
})

test('a full store pauses the points of a VM, and not its guest', (t) => {
  const mesh = new PointMesh([1])
  const id = mesh.running('web', 'aa-1')
  mesh.value('aa-1', 'site.protect', { changes: { every: '5s' } })
  mesh.run(7_000)
  const { points, ports } = mesh.context('aa-1')
  const disk = ports.host.disk.bind(ports.host)
  Object.assign(ports.host, { disk: () => ({ totalBytes: 2 ** 40, freeBytes: 2 ** 20 }) })
  const made = points.holdings.of(id).length
  const counted = mesh.count(id)
  mesh.run(8_000)
  t.is(points.schedule.failureOf(id)?.code, 'QUOTA')
  t.like(mesh.ended('aa-1', 'vm.snapshot', { name: 'web' }), { code: 'QUOTA' })
  t.is(points.holdings.of(id).length, made)
  t.true(mesh.count(id) > counted)
  Object.assign(ports.host, { disk })
  mesh.until('points are made again', () => points.holdings.of(id).length > made)
  t.is(points.schedule.failureOf(id), undefined)
})
