/** TODO: what this feature is, and which file to read first. */
import type { Feature } from '../../toolkit/feature.ts'
import { fromCallbacks } from '../../toolkit/old/bridge.ts'
import { TUNNEL_HANDLERS } from './tunnels.ts'
import { NETWORK_CHANGES } from './changes.ts'
import { NETWORK_CHECK } from './check.ts'
import { ENTRY_HOSTS } from './entry-hosts.ts'
import { NETWORK_PROBES } from './probes.ts'
import { NETWORK_RULES } from './rules.ts'
import { NETWORK_DETAIL } from './show.ts'
import { NETWORK_WAYS } from './ways.ts'
import { NETWORK_HANDLERS } from './networks.ts'

export const NETWORKS_FEATURE = {
  handlers: {
    ...fromCallbacks(TUNNEL_HANDLERS),
    ...fromCallbacks(NETWORK_CHANGES),
    ...fromCallbacks(NETWORK_CHECK),
    ...fromCallbacks(ENTRY_HOSTS),
    ...fromCallbacks(NETWORK_PROBES),
    ...fromCallbacks(NETWORK_RULES),
    ...fromCallbacks(NETWORK_DETAIL),
    ...fromCallbacks(NETWORK_WAYS),
    ...fromCallbacks(NETWORK_HANDLERS),
  },
} satisfies Feature
