import test from 'ava'
import { seedsHold } from './seeds.ts'

test('restore: four seeds hold, and restore voters as well as hosts with guests', (t) => {
  t.deepEqual(seedsHold(t, { scenario: 'restore', peers: 8, firstSeed: 8, seeds: 4 }), [])
})

// With planted bug B2 the VM of this seed runs at the destination of its move and at its source.
test('restore: a replaced host doubts its grant of a VM that it had offered', (t) => {
  seedsHold(t, { scenario: 'restore', peers: 8, firstSeed: 20, seeds: 1 })
})
