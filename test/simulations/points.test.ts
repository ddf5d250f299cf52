import test from 'ava'
import { seedsReachAll } from './seeds.ts'

test('points: seeds hold, and reach every moment', (t) => {
  seedsReachAll(t, { scenario: 'points', peers: 4, seeds: 12 })
})
