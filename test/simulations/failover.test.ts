import test from 'ava'
import { long } from '../tier.ts'
import { seedsReachAll } from './seeds.ts'

test('leases: seeds hold, and reach every moment', (t) => {
  // Seeds 1 to 15 play one plot each. These pin what the tables of test/node/features/failover/rules.test.ts cannot:
  // 7: a restored standby closes its copy. 11: a slow driver. 14: a waiver outlasts a forced takeover.
  // 15: a takeover that a restored folder and a recovered log have both lost.
  seedsReachAll(t, { scenario: 'leases', peers: 3, seeds: 45, kept: [7, 11, 14, 15] })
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
