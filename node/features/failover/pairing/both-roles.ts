/**
 * Combines a peer's two roles in synchronous copies and failover (docs/internals/design.md, Failover): host of its own
 * VMs, and standby for the VMs of other hosts.
 */
import type { VmId } from '../../../../protocols/ids.ts'
import { all } from '../../../base/tasks.ts'
import type { Copies } from '../../../drivers/pairing.ts'
import type { CopyMark } from '../../../vm/vm-marks.ts'
import type { PairHost } from './host.ts'
import type { Standby } from './standby.ts'

export type Pairs = {
  readonly host: PairHost
  readonly standby: Standby
  readonly copies: Copies
  markOf(vm: VmId): CopyMark | undefined
}

/**
 * Turns off automatic takeover before the peer stops, both for its own VMs and for the VMs whose standby it is. Calls
 * `done` once the peer neither holds nor renews a lease, or after DISARM_STOP_MS.
 */
export const disarm = ({ host, standby }: Pick<Pairs, 'host' | 'standby'>, done: () => void): void =>
  all([host, standby], (half, next) => half.disarm(next), done)
