import test from 'ava'
import { seedsHold, seedsReachAll } from './seeds.ts'
import { long } from '../tier.ts'

test('links: seeds of fifty peers hold', (t) => {
  seedsReachAll(t, { scenario: 'links', peers: 50, seeds: 10 })
})

long('links: more peers than each keeps a connection to', (t) => {
  seedsHold(t, { scenario: 'links', peers: 140, virtualMs: 40_000, seeds: 1 })
})
