/** TODO: what this feature is, and which file to read first. */
import type { Feature } from '../../toolkit/feature.ts'
import { fromCallbacks } from '../../toolkit/old/bridge.ts'
import { POLICY } from './policy.ts'
import { REBALANCE } from './rebalance.ts'
import { POLICY_TEST } from './replay.ts'

export const BALANCE_FEATURE = {
  handlers: {
    ...fromCallbacks(POLICY),
    ...fromCallbacks(REBALANCE),
    ...fromCallbacks(POLICY_TEST),
  },
} satisfies Feature
