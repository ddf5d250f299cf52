import test from 'ava'
import { seedsHold } from './seeds.ts'

test('split: a few seeds hold', (t) => {
  seedsHold(t, { scenario: 'split', peers: 8, seeds: 4 })
})
