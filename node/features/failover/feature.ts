/**
 * Brings VMs back after their host or site is lost. Start with failover-plan.ts and failover.ts, which answer `vm failover`. lost-site/
 * does the same for a whole site, and spares/ for a box that replaces a host. pairing/ keeps the standby copies from which a VM fails
 * over without an operator, and between-sites/ lets another site take a VM over from its replica. Both use leases/.
 */
import type { Feature } from '../../toolkit/feature.ts'
import { START_CHECK } from './able-host.ts'
import { LEASE_REQUESTS, SITE_TAKEOVERS } from './between-sites/takeover.ts'
import { FAILOVER_PLAN } from './failover-plan.ts'
import { FAILOVER } from './failover.ts'
import { SITE_RECOVERY } from './lost-site/recover.ts'
import { REMAINS } from './lost-site/remains.ts'
import { SINGLE_VM } from './lost-site/single-vm.ts'
import { SPARES } from './spares/replacement.ts'
import { SPARE_SITE_LOG } from './spares/site-log.ts'
import { SPARE_TOKENS } from './spares/token.ts'
import { STANDBY } from './standby.ts'
import type { Context } from './context.ts'

export const FEATURE = {
  handlers: {
    ...SITE_RECOVERY,
    ...REMAINS,
    ...SINGLE_VM,
    ...FAILOVER_PLAN,
    ...FAILOVER,
    ...STANDBY,
    ...LEASE_REQUESTS,
    ...START_CHECK,
    ...SPARE_TOKENS,
    ...SPARE_SITE_LOG,
  },
  loops: [SPARES, SITE_TAKEOVERS],
} satisfies Feature<Context>
