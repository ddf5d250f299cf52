/** TODO: what this feature is, and which file to read first. */
import type { Feature } from '../../toolkit/feature.ts'
import { fromCallbacks } from '../../toolkit/old/bridge.ts'
import { QUEUE_ORDERS } from './orders.ts'
import { LAST_SEEN } from './last-seen.ts'

export const QUEUE_FEATURE = {
  handlers: {
    ...fromCallbacks(QUEUE_ORDERS),
    ...fromCallbacks(LAST_SEEN),
  },
} satisfies Feature
