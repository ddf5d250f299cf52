/** TODO: what this feature is, and which file to read first. */
import type { Feature } from '../../toolkit/feature.ts'
import { fromCallbacks } from '../../toolkit/old/bridge.ts'
import { FLEET_PUBLISHING } from './publish.ts'
import { ROLLOUT_HANDLERS } from './rollouts.ts'
import { FLEET_HOST_WORK } from './host-work.ts'
import { FLEET_ORDERS } from './site-orders.ts'

export const FLEETS_FEATURE = {
  handlers: {
    ...fromCallbacks(FLEET_PUBLISHING),
    ...fromCallbacks(ROLLOUT_HANDLERS),
    ...fromCallbacks(FLEET_HOST_WORK),
    ...fromCallbacks(FLEET_ORDERS),
  },
} satisfies Feature
