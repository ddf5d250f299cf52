import test from 'ava'
import { Mesh } from '../../mesh.ts'

test('the name constructor never reaches the catalog of images', (t) => {
  const mesh = new Mesh([1])
  const order = { name: 'constructor', path: 'next.raw', format: 'raw', replace: true }
  t.like(mesh.answer('aa-1', 'image.import', order), { failure: { code: 'USAGE' } })
})
