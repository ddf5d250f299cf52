/** What a move sends before it powers the guest off, and what it leaves behind. */
import test from 'ava'
import { noise } from '../../../noise.ts'
import { Mesh } from '../../mesh.ts'

const CHUNK_BYTES = 4096

test('what a guest has written is sent while it runs; only its last writes wait for the power-off', (t) => {
  const mesh = new Mesh()
  const id = mesh.running('web', 'aa-1')
  const { disks } = mesh.host('aa-1')
  for (let index = 30; index < 60; index++) disks.writeChunk(id, index, noise(CHUNK_BYTES, index))
  const job = mesh.move('aa-1', 'web', 'bb-1')
  mesh.phaseIs('aa-1', job, 'updating')
  t.deepEqual(mesh.whereRuns(id), ['aa-1'])
  mesh.phaseIs('aa-1', job, 'stopping')
  const sentBefore = mesh.job('aa-1', job)?.dedupBytes ?? 0
  t.true(sentBefore >= 30 * CHUNK_BYTES)
  mesh.until('it runs there', () => mesh.job('aa-1', job)?.state === 'done')
  t.is((mesh.job('aa-1', job)?.dedupBytes ?? 0) - sentBefore, CHUNK_BYTES, 'the count')

  mesh.run(5_000)
  const [captured] = mesh.vm('bb-1', id)?.disks ?? []
  for (const host of ['aa-1', 'bb-1']) {
    const images = mesh.host(host).manifests.list()
    t.true(images.includes(captured?.image ?? ''), host)
    t.is(images.length, 2, `${host} has the images that the disk began from and ended as`)
  }
})
