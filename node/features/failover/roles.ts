/**
 * Combines a peer's roles in automatic failover (docs/internals/design.md, Failover). Inside its site it is the host of
 * its own VMs, and the standby for the VMs of other hosts. Between sites it is their host too, and the holder for the
 * VMs of other sites.
 */
import type { PeerId, VmId } from '../../../protocols/ids.ts'
import type { Done } from '../../../protocols/outcome.ts'
import { all } from '../../base/tasks.ts'
import type { Copies } from '../../drivers/pairing.ts'
import type { VmMarks } from '../../vm/vm-marks.ts'
import type { Reference } from '../images/store/references.ts'
import type { Holder } from './between-sites/holder.ts'
import type { SiteHost } from './between-sites/host.ts'
import type { PairHost } from './pairing/host.ts'
import type { Standby } from './pairing/standby.ts'

/** What commands on a VM of this host need to know of its leases. */
type HostLeases = Pick<PairHost, 'force' | 'isWaiting' | 'leasedFrom'>

export type Pairs = {
  readonly host: PairHost
  readonly standby: Standby
  readonly siteHost: SiteHost
  readonly holder: Holder
  /** Both kinds of lease together. */
  readonly leases: HostLeases
  readonly copies: Copies
  marksOf(vm: VmId): VmMarks
  /** Returns the images that the synchronous copies on this host need. */
  references(): Reference[]
}

/** Answers for both leases of a VM. If the VM waits for only one of them, `leasedFrom` names the lessor of that one. */
export const bothLeases = (inSite: HostLeases, betweenSites: HostLeases): HostLeases => ({
  leasedFrom: (vm): PeerId | undefined =>
    inSite.isWaiting(vm) ? inSite.leasedFrom(vm) : (betweenSites.leasedFrom(vm) ?? inSite.leasedFrom(vm)),
  isWaiting: (vm) => inSite.isWaiting(vm) || betweenSites.isWaiting(vm),
  force: (vm, done: Done<void>) =>
    inSite.force(vm, (outcome) => (outcome.ok ? betweenSites.force(vm, done) : done(outcome))),
})

/**
 * Turns off automatic takeover before the peer stops, both for its own VMs and for the VMs that it could take over.
 * Calls `done` once the peer neither holds nor renews a lease, or after DISARM_STOP_MS.
 */
export const disarm = ({ holder, host, siteHost, standby }: Pairs, done: () => void): void =>
  all([host, standby, siteHost, holder], (role, next) => role.disarm(next), done)
