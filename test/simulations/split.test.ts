import test from 'ava'
import { seedsHold } from './seeds.ts'

test('split: a few seeds hold, and the aimed cut meets its move', (t) => {
  const missing = seedsHold(t, { scenario: 'split', peers: 8, seeds: 4 })
  t.false(missing.includes('apart while a running VM is offered'))
})
