import test from 'ava'
import { seedsHold } from './seeds.ts'

// Seed 2 shows why a replaced host must doubt its grants: a VM ran at the destination of its move and at its source.
test('restore: four seeds hold, and restore voters as well as hosts with guests', (t) => {
  t.deepEqual(seedsHold(t, { scenario: 'restore', peers: 8, firstSeed: 8, seeds: 4 }), [])
})
