/** The pairs of tables.ts on simulated peers: a mesh for each action. test/drills/pairs.test.ts has the same with QEMU. */
import test from 'ava'
import { coveringCases } from './cases.ts'
import { play } from './play.ts'
import { simulated } from './simulated.ts'
import { longSerial } from '../tier.ts'

/** Moves take most of the time, so one stands for the others in the integration tier. CI runs all, as `test:pairs`. */
const isLongOnly = (action: string): boolean =>
  /\bmove|^drain./.test(action) && !action.startsWith('live move to another site')

for (const [action, cases] of Map.groupBy(coveringCases(), (each) => each.action))
  (isLongOnly(action) ? longSerial : test.serial)(action, async (t) => {
    const faults = await simulated((stage) => play(stage, cases))
    t.is(faults.length, 0, faults.join('\n'))
  })
