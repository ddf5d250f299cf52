/**
 * Chooses a host or a site for a VM. The rules are pure functions in node/placement/; this folder collects their input: reachable hosts,
 * their abilities, labels, devices and load. Start with reachable-hosts.ts, then choice.ts.
 */
import type { Feature } from '../../toolkit/feature.ts'
import { DEVICE_HANDLERS } from './devices.ts'
import { DRAINED } from './drained.ts'
import { HOST_ABILITIES } from './host-abilities.ts'
import { HOST_LABELS } from './labels.ts'
import { SITE_OFFERS } from './offers.ts'
import { PLACEMENT_QUOTA } from './placement-quota.ts'
import type { Context } from './context.ts'

export const FEATURE = {
  handlers: {
    ...DRAINED,
    ...SITE_OFFERS,
    ...HOST_ABILITIES,
    ...PLACEMENT_QUOTA,
    ...HOST_LABELS,
    ...DEVICE_HANDLERS,
  },
} satisfies Feature<Context>
