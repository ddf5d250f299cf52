import test from 'ava'
import { seedsReachAll } from './seeds.ts'

// Without `isUncertain` of node/state/recovery.ts seed 8 fails: a VM runs twice.
test('role/recover-from-minority: seeds hold, and reach every moment', (t) => {
  seedsReachAll(t, { scenario: 'role/recover-from-minority', peers: 8, seeds: 10, kept: [8] })
})
