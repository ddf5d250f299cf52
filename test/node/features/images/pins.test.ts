import test from 'ava'
import { Pins } from '../../../../node/features/images/store/pins.ts'
import { type Done, failed } from '../../../../protocols/outcome.ts'

test('a repeated pin does not succeed while no pin of its image is on disk', (t) => {
  const writes: Done<void>[] = []
  const pins = new Pins({ recovered: () => [], write: (_batch, _durable, done) => void writes.push(done) })
  const image = '0'.repeat(64)
  const outcomes: boolean[] = []
  for (const atMs of [1, 2]) pins.pin({ image, name: 'base', atMs }, ({ ok }) => outcomes.push(ok))
  t.true(pins.has(image))
  for (const done of writes) done(failed({ code: 'DISK_FULL', path: 'store' }))
  t.deepEqual(outcomes, [false, false])
  t.false(pins.has(image))
})
