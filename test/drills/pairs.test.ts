/** The pairs of test/pairs/tables.ts with real peers, QEMU and the real command line: a mesh for each action. */
import test from 'ava'
import { coveringCases } from '../pairs/cases.ts'
import { play } from '../pairs/play.ts'
import { real } from '../pairs/real.ts'

for (const [action, cases] of Map.groupBy(coveringCases(), (each) => each.action))
  test.serial(action, async (t) => {
    t.timeout(1_800_000)
    const faults = await real((stage) => play(stage, cases))
    t.is(faults.length, 0, faults.join('\n'))
  })
