/** The pairs of tables.ts on simulated peers: a mesh for each action. test/drills/pairs.test.ts has the same with QEMU. */
import test from 'ava'
import { coveringCases } from './cases.ts'
import { play } from './play.ts'
import { simulated } from './simulated.ts'
import { longSerial } from '../tier.ts'

/** Variants of actions that stay in `npm test`. */
const LONG_ONLY = /^(warm|auto) move|^(cold|cancelled) move inside|^batch|^drain./

for (const [action, cases] of Map.groupBy(coveringCases(), (each) => each.action))
  (LONG_ONLY.test(action) ? longSerial : test.serial)(action, async (t) => {
    const faults = await simulated((stage) => play(stage, cases))
    t.is(faults.length, 0, faults.join('\n'))
  })
