/** Synchronous copies and failover on this peer (docs/DESIGN.md, Failover): for its own VMs, and for those of other hosts. */
import type { Copies } from '../drivers/pairing.ts'
import type { PairHost } from './host.ts'
import type { Standby } from './standby.ts'

export type Pairs = { readonly host: PairHost; readonly standby: Standby; readonly copies: Copies }
