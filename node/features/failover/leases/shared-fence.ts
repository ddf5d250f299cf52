/**
 * Lets both kinds of lease use the one fence that a guest has.
 *
 * Invariant: the fence is never later than the end of either lease.
 */
import type { VmId } from '../../../../protocols/ids.ts'
import { failed, ok } from '../../../../protocols/outcome.ts'
import type { Links } from '../../../drivers/pairing.ts'

export type FenceUser = {
  /** Returns the time until which this kind of lease lets the guest run, as `Leases.endOf` does. */
  leaseEnd(vm: VmId): number | undefined
  /** Whether the guest's fence may belong to this kind of lease. */
  usesFence(vm: VmId): boolean
}

/**
 * Returns the driver's links as one kind of lease sees them. Its fence is cut short by the lease of the `other` kind,
 * and it does not take the fence of that lease for a leftover of its own.
 */
export const besideOtherLease = (links: Links, other: () => FenceUser): Links => ({
  ...links,
  of(vm) {
    const link = links.of(vm)
    return link?.isFenced === true && other().usesFence(vm) ? { ...link, isFenced: false } : link
  },
  fence(vm, untilMs, done) {
    const endMs = other().leaseEnd(vm)
    if (endMs === undefined) return links.fence(vm, untilMs, done)
    if (endMs > -Infinity) return links.fence(vm, Math.min(endMs, untilMs ?? Infinity), done)
    // The fence stays where an earlier process has put it. The other lease moves it when it is renewed or has ended.
    done(untilMs === undefined ? ok(undefined) : failed({ code: 'BUSY', vm, by: 'its other lease' }))
  },
})
