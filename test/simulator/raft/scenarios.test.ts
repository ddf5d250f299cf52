/** One seed of each named scenario of the Raft cores; `npm run simulate -- raft --scenario NAME --seeds K` runs more. */
import test from 'ava'
import { runSetup } from '../../../simulator/raft/run.ts'
import { SCENARIOS, setupOf } from '../../../simulator/raft/scenarios.ts'
import { longUnless } from '../../tier.ts'

for (const { name, summary, isLong } of SCENARIOS) {
  if (isLong === true) continue
  // Those of `wan/` differ in their links, and run for the longest.
  longUnless(!name.startsWith('wan/') || name === 'wan/us-5')(`${name}: ${summary}`, (t) => {
    const { report } = runSetup(setupOf(name, 1, undefined), () => 0)
    t.is(report.why, '')
    t.true((report.counts['ok'] ?? 0) > 100, 'clients were served')
  })
}

test('no two scenarios have one name', (t) => {
  t.is(new Set(SCENARIOS.map(({ name }) => name)).size, SCENARIOS.length)
})
