import { long } from '../tier.ts'
import { seedsReachAll } from './seeds.ts'

long('volumes: seeds hold, and reach every moment', (t) => {
  seedsReachAll(t, { scenario: 'volumes', peers: 4, seeds: 20 })
})
