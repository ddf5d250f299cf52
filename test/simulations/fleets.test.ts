import test from 'ava'
import { seedsReachAll } from './seeds.ts'

test('fleets: seeds hold, and reach every moment', (t) => {
  seedsReachAll(t, { scenario: 'fleets', peers: 6, seeds: 30 })
})
