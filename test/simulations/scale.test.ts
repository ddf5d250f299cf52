import { seedsReachAll } from './seeds.ts'
import { long } from '../tier.ts'

// Goal: a mesh in which peers keep connections to some of the others only, as they do beyond PEERS_KEPT_MAX, finds out that its
// backbone has failed, and becomes one again. `npm run simulate -- scale --peers 2048` is the same with more peers.
long('a hundred peers survive the failure of their backbone', (t) => {
  seedsReachAll(t, { scenario: 'scale', peers: 100, seeds: 1 })
})
