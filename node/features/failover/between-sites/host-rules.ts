/**
 * Decides what the host of a VM does next for the lease that lets another site take the VM over
 * (protocols/site-leases.ts). The code is pure, and host.ts performs the steps.
 *
 * Invariants:
 *   - A lease is in the site's log and in the host's grant, and the keeper has a fence, before the host arms the VM.
 *   - A lease binds until no takeover can follow from it. Until then the guest runs only while the holder renews the
 *     lease, and the VM is not started again, moved or deleted.
 */
import { compareEpochs, type Epoch } from '../../../../protocols/epoch.ts'
import type { PeerId } from '../../../../protocols/ids.ts'
import { compareArmings } from '../../../../protocols/pairs.ts'
import type { MeshArming, SiteLease } from '../../../../protocols/site-leases.ts'
import type { Armed } from '../../../state/site-leases.ts'

/** The records of a VM's lease that its host knows. */
export type Records = {
  /** The epoch of this host's grant, the record that entitles it to run the VM. */
  readonly epoch: Epoch
  /** The terms in the grant, which is on this host's disk. */
  readonly stored: SiteLease | undefined
  /** The terms in the site's log, as far as this host has applied it. */
  readonly logged: SiteLease | undefined
  readonly siteGeneration: number
  /** The VM's record in this host's copy of the mesh's log. `armed` is the same record, if it allows a takeover. */
  readonly arming: MeshArming | undefined
  readonly armed: Armed | undefined
  readonly meshGeneration: number
}

export type Sight = Records & {
  /** Whether the site's log places the VM on this host under the epoch of its grant. */
  readonly isPlaced: boolean
  /** Whether the VM's spec has `failover: site`. */
  readonly isWanted: boolean
  /** The peer for which the VM should be armed, or undefined if it should not be armed now. */
  readonly holder: PeerId | undefined
  /** Whether the holder, or an operator by force, has declared that no takeover follows from the lease. */
  readonly isWaived: boolean
  /** Whether the guest's keeper process freezes the guest when the lease ends. */
  readonly isFenced: boolean
  /** Whether this process has lifted the fence since a lease last bound the VM. */
  readonly isLifted: boolean
}

export type Step = 'lease' | 'arm' | 'disarm' | 'ask-waiver' | 'lift-fence' | 'release'

/** Returns the host's next steps, which may run in parallel. */
export function stepsOf(sight: Sight): Step[] {
  const lease = bindingLease(sight)
  if (lease === undefined) return stepsWithoutLease(sight)
  if (isKept(lease, sight)) return mayArm(lease, sight) ? ['arm'] : []
  // After a recovery of the mesh, the generation in which the VM was armed may live on elsewhere and commit a takeover.
  // So only the holder's waiver ends such a lease.
  return [
    ...(lease.meshGeneration === sight.meshGeneration ? (['disarm'] as const) : []),
    ...(lease.holder === undefined ? [] : (['ask-waiver'] as const)),
  ]
}

function stepsWithoutLease(sight: Sight): Step[] {
  // The fence is lifted before the site's log forgets the lease, so that a peer which restarts in between lifts it too.
  if (!sight.isLifted) return ['lift-fence']
  if (!sight.isPlaced) return []
  if (unreleasedLease(sight) !== undefined || !isStated(sight)) return ['release']
  return sight.holder === undefined ? [] : ['lease']
}

/**
 * Returns the newest lease of the VM, unless the site's log has recorded its end. The mesh's log counts too, because a
 * restored data folder may have neither the grant nor the site's log of the time when the VM was armed. Terms of a later
 * epoch belong to another host, and say nothing about this host's guest.
 */
export function unreleasedLease({ armed, epoch, logged, stored }: Records): SiteLease | undefined {
  const ofMesh =
    armed && ({ ...armed, state: 'leased', meshGeneration: armed.generation, siteGeneration: -1 } as const)
  const newest = [ofMesh, logged, stored]
    .filter((each): each is SiteLease => each !== undefined && compareEpochs(each.epoch, epoch) <= 0)
    .toSorted(compareArmings)
    .at(-1)
  return newest?.state === 'released' ? undefined : newest
}

/** Returns the lease from which a takeover may still follow. */
export function bindingLease(sight: Records & Pick<Sight, 'isWaived'>): SiteLease | undefined {
  const lease = unreleasedLease(sight)
  return lease === undefined || sight.isWaived || isDisarmed(lease, sight) ? undefined : lease
}

/**
 * Returns whether the mesh's log has ended a lease. That the log lacks the arming proves nothing, because the arming may
 * be in flight. A disarming with the lease's number or a higher one voids it.
 */
function isDisarmed(lease: SiteLease, { arming, epoch }: Records): boolean {
  if (arming === undefined || arming.holder !== undefined || compareArmings(arming, lease) < 0) return false
  return arming.generation === lease.meshGeneration && compareEpochs(arming.epoch, epoch) <= 0
}

/** Returns whether the host goes on with a lease. It ends a lease of an earlier host, or of an earlier generation of a log. */
export const isKept = (lease: SiteLease, sight: Sight): boolean =>
  sight.holder !== undefined &&
  lease.holder === sight.holder &&
  compareEpochs(lease.epoch, sight.epoch) === 0 &&
  lease.meshGeneration === sight.meshGeneration &&
  lease.siteGeneration === sight.siteGeneration

export const isArmed = (lease: SiteLease, { armed }: Records): boolean =>
  armed !== undefined && compareArmings(armed, lease) === 0

const mayArm = (lease: SiteLease, sight: Sight): boolean =>
  lease === sight.stored && sight.isFenced && !isArmed(lease, sight)

/**
 * Returns whether this generation of the site's log has the host's terms. Until it has, a takeover inside the site makes
 * the next host doubt the lease (node/state/site-leases.ts).
 */
function isStated({ isWanted, logged, siteGeneration, stored }: Sight): boolean {
  const hasTerms = isWanted || logged !== undefined || stored !== undefined
  return !hasTerms || (logged?.siteGeneration ?? 0) === siteGeneration
}

/** Returns the terms that follow all terms which this host knows of. */
export function nextTerms(records: Records, holder?: PeerId): SiteLease {
  const { arming, epoch, logged, meshGeneration, siteGeneration, stored } = records
  const n = Math.max(stored?.n ?? 0, logged?.n ?? 0, arming?.n ?? 0) + 1
  const terms = { epoch, n, meshGeneration, siteGeneration }
  return holder === undefined ? { ...terms, state: 'released' } : { ...terms, state: 'leased', holder }
}
