/** Images that a merge or a move has discarded while something still refers to them. */
import test from 'ava'
import { Mesh } from '../../mesh.ts'

/** Returns a peer with an image that has no name any more. */
function withUnnamedImage() {
  const mesh = new Mesh([1])
  const { ports, retention } = mesh.context('aa-1')
  const [image = ''] = ports.manifests.list()
  mesh.value('aa-1', 'image.remove', { name: 'base' })
  mesh.run(1_000)
  return { mesh, image, retention, isHeld: () => ports.manifests.has(image) }
}

test('an image that a job was reading when it was discarded is deleted after that job', (t) => {
  const { image, isHeld, mesh, retention } = withUnnamedImage()
  const use = retention.use(image)
  retention.discard([image])
  mesh.run(130_000)
  t.true(isHeld())
  use.release()
  mesh.run(130_000)
  t.false(isHeld())
})

test('an image that a job has read stays if nobody has discarded it', (t) => {
  const { image, isHeld, mesh, retention } = withUnnamedImage()
  retention.use(image).release()
  mesh.run(130_000)
  t.true(isHeld())
})
