import test from 'ava'
import { BLANK } from '../../../../storage/images/blank.ts'
import { Mesh } from '../../mesh.ts'

test('a pull ends when it is cancelled between two downloads', (t) => {
  const mesh = new Mesh()
  const { pull } = mesh.host('aa-1').node!.context
  const images = [BLANK.image, 'a'.repeat(64)].map((image) => ({ image, bytes: 0 }))
  let outcome: unknown
  pull(
    { images },
    () => {},
    (ended) => (outcome = ended),
  ).cancel()
  mesh.run(1_000)
  t.like(outcome, { failure: { code: 'CANCELLED' } })
})
