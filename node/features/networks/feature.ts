/**
 * Provides private networks whose VMs keep their addresses at any site. Start with networks.ts; addresses.ts issues the
 * addresses, rules.ts edits the firewall, and ways.ts opens ingress. On each host, routing/ plans the routers and
 * tunnels/ connects them.
 */
import type { Feature } from '../../toolkit/feature.ts'
import { ADDRESS_POOL } from './address-pool.ts'
import { NETWORK_CHANGES } from './changes.ts'
import { NETWORK_CHECK } from './check.ts'
import { ENTRY_HOSTS } from './entry-hosts.ts'
import { NETWORK_HANDLERS } from './networks.ts'
import { NETWORK_PROBES } from './probes.ts'
import { NETWORK_RULES } from './rules.ts'
import { NETWORK_DETAIL } from './show.ts'
import { TUNNEL_HANDLERS } from './tunnels.ts'
import { NETWORK_WAYS } from './ways.ts'
import type { Context } from './context.ts'

export const FEATURE = {
  handlers: {
    ...TUNNEL_HANDLERS,
    ...NETWORK_CHANGES,
    ...NETWORK_CHECK,
    ...ENTRY_HOSTS,
    ...NETWORK_PROBES,
    ...NETWORK_RULES,
    ...NETWORK_DETAIL,
    ...NETWORK_WAYS,
    ...NETWORK_HANDLERS,
  },
  loops: [ADDRESS_POOL],
} satisfies Feature<Context>
