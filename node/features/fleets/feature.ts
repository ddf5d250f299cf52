/**
 * A fleet runs the same VMs at many sites, and updates them in waves. publish.ts commits a revision, rollout-leader.ts opens its waves,
 * and site-fleet.ts applies it at each site. Their decisions are the pure functions in rules/.
 *
 * The fleet of hosts shares revisions and waves. site-hosts.ts applies it at each site, and own-upgrade.ts on each host.
 */
import type { Feature } from '../../toolkit/feature.ts'
import { FLEET_HOST_WORK } from './host-work.ts'
import { OWN_UPGRADE } from './own-upgrade.ts'
import { FLEET_PUBLISHING } from './publish.ts'
import { ROLLOUTS } from './rollout-leader.ts'
import { ROLLOUT_HANDLERS } from './rollouts.ts'
import { DELETED_FLEETS } from './site-deletion.ts'
import { FLEET_STEPS } from './site-fleet.ts'
import { FLEET_ORDERS } from './site-orders.ts'
import type { Context } from './context.ts'

export const FEATURE = {
  handlers: {
    ...FLEET_PUBLISHING,
    ...ROLLOUT_HANDLERS,
    ...FLEET_HOST_WORK,
    ...FLEET_ORDERS,
    ...OWN_UPGRADE,
  },
  loops: [ROLLOUTS, FLEET_STEPS, DELETED_FLEETS],
} satisfies Feature<Context>
