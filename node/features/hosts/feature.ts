/** TODO: what this feature is, and which file to read first. */
import type { Feature } from '../../toolkit/feature.ts'
import { fromCallbacks } from '../../toolkit/old/bridge.ts'
import { DRAIN_AND_REMOVE } from './drain-and-remove.ts'
import { SITE_REMOVAL } from './remove-site.ts'

export const HOSTS_FEATURE = {
  handlers: {
    ...fromCallbacks(DRAIN_AND_REMOVE),
    ...fromCallbacks(SITE_REMOVAL),
  },
} satisfies Feature
