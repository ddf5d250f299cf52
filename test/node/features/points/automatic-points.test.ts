/** The points that exports, clones, restores and moves leave behind give their room back. */
import test from 'ava'
import type { PruneItem } from '../../../../node/rpc/views.ts'
import { PointMesh } from './support.ts'

function setUp() {
  const mesh = new PointMesh([2])
  const id = mesh.running('web', 'aa-1')
  const causes = (): string[] =>
    mesh
      .context('aa-1')
      .points.holdings.of(id)
      .map(({ point }) => point.cause)
  const prune = (dryRun: boolean, force = false): string[] =>
    mesh
      .value<PruneItem[]>('aa-1', 'image.prune', { dryRun, force })
      .flatMap((item) => (item.kind === 'image' && item.drops ? item.id : []))
  return { causes, id, mesh, prune }
}

test('of the points that clones were made from, only the newest stays', (t) => {
  const { causes, mesh } = setUp()
  for (const as of ['one', 'two', 'three']) mesh.done('aa-1', 'vm.copy', { name: 'web', as })
  mesh.run(61_000)
  t.deepEqual(causes(), ['copy'])
})

test('of the points that mark restores, only the newest stays, and every snapshot', (t) => {
  const { causes, mesh } = setUp()
  mesh.done('aa-1', 'vm.snapshot', { name: 'web', snapshot: 'first' })
  for (const _ of [1, 2, 3]) {
    mesh.done('aa-1', 'vm.restore', { name: 'web', point: 'first' })
    mesh.run(5_000)
  }
  mesh.run(61_000)
  t.deepEqual(causes().toSorted(), ['replaced', 'replaced', 'replaced', 'restore', 'snapshot'])
})

test('a point that an export may still read goes only by force', (t) => {
  const { causes, id, mesh, prune } = setUp()
  mesh.run(2_000)
  mesh.done('aa-1', 'vm.export', { name: 'web' })
  const image = mesh.context('aa-1').points.holdings.of(id)[0]?.point.disks[0]?.image ?? ''
  t.false(prune(true).includes(image))
  prune(false)
  t.true(prune(true, true).includes(image))
  t.deepEqual(causes(), ['export'], 'a dry run deletes nothing')
  prune(false, true)
  t.deepEqual(causes(), [])
  t.false(mesh.context('aa-1').ports.manifests.has(image))
})

test('the point of an export that never ended is deleted once its day is over, and the prune names it', (t) => {
  const { causes, mesh } = setUp()
  mesh.run(2_000)
  mesh.done('aa-1', 'vm.export', { name: 'web' })
  const { holdings } = mesh.context('aa-1').points
  const tomorrowMs = holdings.uptimeMs() + 25 * 3_600_000
  holdings.uptimeMs = () => tomorrowMs
  for (const dryRun of [true, false]) {
    const items = mesh.value<PruneItem[]>('aa-1', 'image.prune', { dryRun, force: false })
    t.true(items.some(({ drops, why }) => drops && why === 'automatic recovery point of web'))
  }
  t.deepEqual(causes(), [])
})

test('a prune deletes the newest automatic point too, and its number is not used again', (t) => {
  const { causes, id, mesh, prune } = setUp()
  const newest = () => mesh.context('aa-1').points.holdings.of(id).at(-1)?.point
  mesh.done('aa-1', 'vm.snapshot', { name: 'web', snapshot: 'first' })
  const first = newest()
  mesh.done('aa-1', 'vm.copy', { name: 'web', as: 'clone' })
  mesh.run(1_000)
  prune(false)
  t.deepEqual(causes(), ['snapshot'])
  mesh.reboot('aa-1')
  mesh.run(10_000)
  mesh.done('aa-1', 'vm.snapshot', { name: 'web', snapshot: 'second' })
  t.like(newest(), { number: (first?.number ?? 0) + 2, lineage: [first?.id] })
})

test('a host that is nearly full deletes the newest automatic point by itself, and no snapshot', (t) => {
  const { causes, mesh } = setUp()
  mesh.done('aa-1', 'vm.snapshot', { name: 'web', snapshot: 'first' })
  mesh.done('aa-1', 'vm.copy', { name: 'web', as: 'clone' })
  mesh.run(20_000)
  t.deepEqual(causes(), ['snapshot', 'copy'])
  mesh.host('aa-1').disks.shelf.isFull = true
  mesh.run(20_000)
  t.deepEqual(causes(), ['snapshot'])
})

test('a forced prune deletes the last point of a rule on a host that the VM has left, once its time is over', (t) => {
  const { causes, mesh, prune } = setUp()
  mesh.value('aa-1', 'vm.protect', { name: 'web', changes: { every: '10s', keep: '2m' } })
  mesh.run(15_000)
  const job = mesh.move('aa-1', 'web', 'aa-2')
  mesh.until('the move ends', () => mesh.job('aa-1', job)?.state === 'done')
  prune(false, true)
  t.true(causes().includes('schedule'))
  mesh.run(180_000)
  prune(false)
  t.true(causes().includes('schedule'))
  prune(false, true)
  t.false(causes().includes('schedule'))
})
