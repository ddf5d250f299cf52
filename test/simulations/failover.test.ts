import test from 'ava'
import { PLOTS } from '../../simulator/scenarios/failover/plots.ts'
import { long } from '../tier.ts'
import { seedsReachAll } from './seeds.ts'

test('leases: seeds hold, and reach every moment', (t) => {
  // The first seeds play one plot each.
  const kept = Object.keys(PLOTS).map((_, at) => at + 1)
  seedsReachAll(t, { scenario: 'leases', peers: 3, seeds: 45, kept })
})

long('leases-day: days without the failure of a host freeze no guest', (t) => {
  seedsReachAll(t, { scenario: 'leases-day', peers: 3, seeds: 10 })
})

test('failover: seeds hold, and reach every moment', (t) => {
  // 47: two rival recoveries meet. 75: a folder is restored with a lease and a grant of an earlier epoch.
  seedsReachAll(t, { scenario: 'failover', peers: 3, seeds: 80, kept: [1, 75] })
})

test('site-failover: seeds hold, and reach every moment', (t) => {
  // 1: a takeover from a late replica. 5: a recovery of the mesh has lost the takeover.
  seedsReachAll(t, { scenario: 'site-failover', peers: 5, seeds: 150, kept: [1, 5] })
})
