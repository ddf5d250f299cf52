import test from 'ava'
import { seedsReachAll } from './seeds.ts'

// With planted bug B2 seed 1 fails: a replaced host starts a VM that it had offered.
test('restore: seeds hold, and restore voters as well as hosts with guests', (t) => {
  seedsReachAll(t, { scenario: 'restore', peers: 8, firstSeed: 8, seeds: 4, kept: [1] })
})
