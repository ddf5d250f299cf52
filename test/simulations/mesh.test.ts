import test from 'ava'
import { runHere } from '../../simulator/batch.ts'
import { PEERS } from '../../simulator/peers.ts'
import { long, LONG } from '../tier.ts'
import { seedsHold } from './seeds.ts'

// Goal: fifty peers make one mesh, place twenty VMs, survive a site that is cut off and comes back; no VM ever runs
// twice, no counter goes back, nothing acknowledged is lost. Method: sixty virtual seconds on the product's own code, and
// invariants after every event. test:long has two hundred seeds. With an odd seed one peer founds the mesh, with an even one three.
long('seeds of fifty peers hold', (t) => {
  seedsHold(t, { scenario: 'mesh', peers: 50, seeds: 2 })
})

// The same with four sites takes a quarter of the CPU. The rarest moments come in one seed of four: when some are
// missing, ten more seeds look for them.
test('seeds of twenty peers hold, and reach every moment', (t) => {
  const batch = { scenario: 'mesh', peers: 20, seeds: 10 }
  const missing = seedsHold(t, { ...batch, kept: [2] })
  if (!LONG) return
  const others = missing.length > 0 ? seedsHold(t, { ...batch, firstSeed: 11 }) : []
  t.deepEqual(
    missing.filter((moment) => others.includes(moment)),
    [],
  )
})

test('one seed always gives the same history', (t) => {
  const batch = { scenario: 'mesh', peers: LONG ? 12 : 6, firstSeed: 5, seeds: 1 }
  t.is(runHere(PEERS, batch, 5).hash, runHere(PEERS, batch, 5).hash)
})
