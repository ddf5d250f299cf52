import test from 'ava'
import { long } from '../tier.ts'
import { seedsHold, seedsReachAll } from './seeds.ts'

test('leases: seeds hold, and reach every moment', (t) => {
  // 4753: a take by force in a log that gives way. 23454: a waiver after a take by force that was lost.
  // 85029: such a take after a waiver. 25, 36: a replaced peer joins a later generation.
  // 1748: a restored folder and a recovered log have both lost a take.
  const kept = [...Array.from({ length: 20 }, (_, index) => index + 1), 25, 36, 1_748, 4_753, 23_454, 85_029]
  seedsReachAll(t, { scenario: 'leases', peers: 3, seeds: 2_000, kept })
})

long('leases: a month without the failure of a host freezes no guest', (t) => {
  t.deepEqual(seedsHold(t, { scenario: 'leases-month', peers: 3, seeds: 5 }), [])
})

test('failover: seeds hold, and reach every moment', (t) => {
  // 47: two rival recoveries meet. 75: a folder is restored with a lease and a grant of an earlier epoch.
  seedsReachAll(t, { scenario: 'failover', peers: 3, seeds: 80, kept: [1, 75] })
})

test('site-failover: seeds hold, and reach every moment', (t) => {
  // 1: a takeover from a late replica. 5: a recovery of the mesh has lost the takeover.
  seedsReachAll(t, { scenario: 'site-failover', peers: 5, seeds: 150, kept: [1, 5] })
})
