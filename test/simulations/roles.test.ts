import { runBatch } from '../../simulator/batch.ts'
import { PEERS } from '../../simulator/peers.ts'
import { LONG, longUnless } from '../tier.ts'

// Goal: voters are chosen, spread, replaced and handed over automatically, and clients do not notice a planned stop.
// Method: the `role/` scenarios on whole peers, one of them in the integration tier. `npm run test:voters` runs many seeds of each.
for (const [name, peers, isKept] of [
  ['voter-lost-promote-standby', 8, true],
  ['site-lost-2-of-5-voters', 9, false],
  ['no-two-voters-same-site', 12, false],
  ['handover-rolling-restart', 9, false],
  ['flap-does-not-churn', 7, false],
  ['join-storm-200', 200, false],
] as const) {
  longUnless(isKept)(`role/${name}`, async (t) => {
    t.timeout(1_200_000)
    const seeds = LONG && peers < 100 ? 20 : 1
    const failures: string[] = []
    await runBatch(
      PEERS,
      { scenario: `role/${name}`, peers, firstSeed: 1, seeds },
      ({ ok, seed, why, trace }) => {
        if (!ok) failures.push(`seed ${seed}: ${why}\n${trace.join('\n')}`)
      },
    )
    t.deepEqual(failures, [])
  })
}
