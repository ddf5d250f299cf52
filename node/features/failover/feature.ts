/** TODO: what this feature is, and which file to read first. */
import type { Feature } from '../../toolkit/feature.ts'
import { fromCallbacks } from '../../toolkit/old/bridge.ts'
import { SITE_RECOVERY } from './lost-site/recover.ts'
import { REMAINS } from './lost-site/remains.ts'
import { FAILOVER_PLAN } from './failover-plan.ts'
import { FAILOVER } from './failover.ts'
import { STANDBY } from './standby.ts'

export const FAILOVER_FEATURE = {
  handlers: {
    ...fromCallbacks(SITE_RECOVERY),
    ...fromCallbacks(REMAINS),
    ...fromCallbacks(FAILOVER_PLAN),
    ...fromCallbacks(FAILOVER),
    ...fromCallbacks(STANDBY),
  },
} satisfies Feature
