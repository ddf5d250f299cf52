/**
 * Rebalances the VMs of a site by its policy. Start at survey.ts, which runs the planner (node/placement/planner/).
 * loop.ts does that regularly on the site's leader, and rebalance.ts when an operator asks.
 */
import type { Feature } from '../../toolkit/feature.ts'
import { BALANCING } from './loop.ts'
import { POLICY } from './policy.ts'
import { REBALANCE } from './rebalance.ts'
import { POLICY_TEST } from './replay.ts'
import type { Context } from './context.ts'

export const FEATURE = {
  handlers: {
    ...POLICY,
    ...REBALANCE,
    ...POLICY_TEST,
  },
  loops: [BALANCING],
} satisfies Feature<Context>
