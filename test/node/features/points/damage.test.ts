/** What operators are told of a damaged chunk that no other peer has. Real bad sectors: test/drills/disks/bad-sectors.test.ts. */
import test from 'ava'
import { SkippedParts, skippedIn } from '../../../../node/rpc/skipped-parts.ts'
import type { StatusView } from '../../../../node/rpc/views.ts'
import { must } from '../../../../protocols/outcome.ts'
import { chunkAt, nextContent } from '../../../../storage/images/manifest.ts'
import { PointMesh } from './support.ts'

test('status names a damaged snapshot at every peer and after a reboot, until it is deleted', (t) => {
  const mesh = new PointMesh()
  mesh.running('web', 'aa-2')
  const { chunks } = mesh.host('aa-2')
  const before = chunks.held()
  mesh.run(5_000)
  mesh.done('aa-2', 'vm.snapshot', { name: 'web', snapshot: 'monday' })
  for (const id of chunks.held().difference(before)) chunks.damage(id)
  const textAt = (peer: string): string | undefined =>
    mesh.value<StatusView>(peer, 'status', {}).problems.find(({ kind }) => kind.startsWith('damaged'))?.text

  const exported = { name: 'web', point: 'monday', slot: 0, path: 'web.raw', format: 'raw' }
  t.is(mesh.ended('aa-2', 'point.export', exported).code, 'DISK_DAMAGED')
  t.is(mesh.ended('aa-2', 'vm.restore', { name: 'web', point: 'monday' }).code, 'DISK_DAMAGED')
  mesh.run(30_000)
  for (const peer of ['aa-1', 'aa-2', 'bb-1']) t.regex(textAt(peer) ?? '', /point monday of web/, peer)
  mesh.reboot('aa-2')
  mesh.run(10_000)
  t.regex(textAt('aa-2') ?? '', /point monday of web/)
  t.true(mesh.typed('aa-2', 'vm.snapshot.delete', { name: 'web', point: 'monday' }).ok)
  mesh.run(30_000)
  for (const peer of ['aa-2', 'bb-1']) t.is(textAt(peer), undefined, peer)
})

test('a VM moves once its guest has overwritten the damaged chunk of its image', (t) => {
  const mesh = new PointMesh()
  const id = mesh.running('web', 'aa-1')
  const { chunks, disks, manifests } = mesh.host('aa-1')
  const [image = ''] = disks.madeFrom(id) ?? []
  let index = 0
  manifests.get(image, (found) => {
    index = nextContent(must(found), 1)
    chunks.damage(chunkAt(must(found), index) ?? '')
  })
  const kinds = (): string[] => mesh.value<StatusView>('aa-1', 'status', {}).problems.map(({ kind }) => kind)
  mesh.run(70_000)
  t.true(kinds().includes('damaged-vm'))
  for (const method of ['vm.forecast', 'vm.move'])
    t.like(mesh.answer('aa-1', method, { name: 'web', to: 'bb-1', mode: 'cold' }), {
      failure: { code: 'MOVE_REFUSED', why: 'its disk has damaged blocks that no other peer has supplied' },
    })

  disks.writeChunk(id, index, Buffer.alloc(disks.chunkLength(id, index), 7))
  mesh.done('aa-1', 'vm.snapshot', { name: 'web' })
  t.deepEqual(
    kinds().filter((kind) => kind.startsWith('damaged')),
    ['damaged-data'],
  )
  mesh.done('aa-1', 'vm.move', { name: 'web', to: 'bb-1' })
  t.false(mesh.host('bb-1').manifests.has(image))
})

test('skipped blocks are joined, and a list that is cut still covers all of them', (t) => {
  const few = new SkippedParts()
  for (const start of [8_192, 0, 4_096, 20_480]) few.add({ start, length: 4_096 })
  t.deepEqual(skippedIn({ result: few.asResult() }), [
    { offset: 0, length: 12_288 },
    { offset: 20_480, length: 4_096 },
  ])
  const many = new SkippedParts()
  for (let block = 5_000; block > 0; block--) many.add({ start: block * 8_192, length: 4_096 })
  const parts = skippedIn({ result: many.asResult() })
  t.is(parts.length, 1_000)
  t.deepEqual(parts.at(-1), { offset: 1_000 * 8_192, length: 4_000 * 8_192 + 4_096 })
})
