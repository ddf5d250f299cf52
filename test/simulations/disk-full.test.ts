import test from 'ava'
import { seedsReachAll } from './seeds.ts'

// Goal and method: simulator/scenarios/disk-full.ts.
test('disk-full: seeds of six peers hold', (t) => {
  seedsReachAll(t, { scenario: 'disk-full', peers: 6, seeds: 20 })
})
