/** The pairs of test/pairs/tables.ts with real peers, QEMU and the real command line: a mesh for each action. */
import test from 'ava'
import { type Case, coveringCases } from '../../pairs/cases.ts'
import { play } from '../../pairs/play.ts'
import { real } from '../../pairs/real.ts'

/**
 * An armed VM stays on its host only if its peer is back within 5 s. An election, a command and the start of a real peer may take
 * longer, and the takeover is then right. So that action gets a copy without automatic failover here; the simulated pairs have both.
 */
const forRealTime = (each: Case): Case =>
  each.action === 'start and stop while its peer is down'
    ? { ...each, traits: each.traits.map((trait) => (trait === 'armed' ? 'a synchronous copy' : trait)) }
    : each

for (const [action, cases] of Map.groupBy(coveringCases().map(forRealTime), (each) => each.action))
  test.serial(action, async (t) => {
    t.timeout(1_800_000)
    const faults = await real((stage) => play(stage, cases))
    t.is(faults.length, 0, faults.join('\n'))
  })
