import test from 'ava'
import { runHere } from '../../simulator/batch.ts'
import { PEERS } from '../../simulator/peers.ts'
import { seedsReachAll } from './seeds.ts'

// Goal and method: simulator/scenarios/follow.ts.
test('follow: seeds of up to fourteen peers hold', (t) => {
  seedsReachAll(t, { scenario: 'follow', peers: 14, seeds: 120 })
})

test('follow: one seed always gives the same history', (t) => {
  const batch = { scenario: 'follow', peers: 14, firstSeed: 5, seeds: 1 }
  const first = runHere(PEERS, batch, 5)
  const again = runHere(PEERS, batch, 5)
  t.is(first.hash, again.hash)
})
