/** TODO: what this feature is, and which file to read first. */
import type { Feature } from '../../toolkit/feature.ts'
import { fromCallbacks } from '../../toolkit/old/bridge.ts'
import { SLEEP_ORDERS } from './orders.ts'

export const SLEEP_FEATURE = {
  handlers: {
    ...fromCallbacks(SLEEP_ORDERS),
  },
} satisfies Feature
