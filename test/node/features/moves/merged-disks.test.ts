/** A VM whose disks were merged no longer needs the images that it was made from. */
import test from 'ava'
import { Mesh } from '../../mesh.ts'

test('a VM with merged disks moves live, and its destination gets no image that it has outgrown', (t) => {
  const mesh = new Mesh()
  const id = mesh.running('web', 'aa-1')
  const { disks } = mesh.host('aa-1')
  disks.shelf.mergeMs = 1_000
  disks.writeChunk(id, 3, Buffer.alloc(disks.chunkLength(id, 3), 7))
  mesh.until('its disk is merged', () => disks.hasMovedOn(id))
  const [outgrown = ''] = disks.outgrown(id)
  const { job } = mesh.value<{ job: string }>('aa-1', 'vm.move', { name: 'web', to: 'bb-1', mode: 'live' })
  mesh.until('the move has ended', () => mesh.job('aa-1', job)?.state !== 'running')
  t.like(mesh.job('aa-1', job), { state: 'done', error: '' })
  t.false(mesh.host('bb-1').manifests.has(outgrown))
})
