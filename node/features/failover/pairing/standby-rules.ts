/**
 * Decides what a standby may do for one VM. The code is pure, and standby.ts acts on the answers.
 *
 * The standby is the lessor of the VM's host (../leases/lease-rules.ts), and the site's log decides its takeover.
 */
import { compareEpochs, type Epoch } from '../../../../protocols/epoch.ts'
import type { PeerId } from '../../../../protocols/ids.ts'
import { TAKE_LED_MS, TAKE_MS } from '../../../../protocols/limits.ts'
import { type Arming, compareArmings } from '../../../../protocols/pairs.ts'
import type { StandbyNote } from '../../../../storage/pair-records.ts'
import { isArmed, pairOf } from '../../../state/pair-status.ts'
import { generationOf } from '../../../state/recovery.ts'
import type { SiteState, SiteVm } from '../../../state/site.ts'
import { isBarred, mayTake } from '../leases/lease-rules.ts'

export type Sight = {
  readonly self: PeerId
  readonly site: Pick<SiteState, 'recovery'>
  /** The index up to which this host has applied the site's log. */
  readonly index: number
  readonly record: SiteVm | undefined
  /** The standby's local record for the VM. A record from before the data folder was replaced counts as undefined. */
  readonly note: StandbyNote | undefined
  /** The id of this host's synchronous copy of the VM's disks. */
  readonly copy: string | undefined
  /** Whether this host has a grant of the VM (a stored right to run it), which the log may have lost. */
  readonly hasGrant: boolean
  /** The time since this standby last confirmed a renewal of the VM's lease, or else since its peer started. */
  readonly silentMs: number
  /** For how long the site's group has had a leader. */
  readonly ledMs: number
}

export function isTakeDue({ copy, ledMs, note, record, self, silentMs, site }: Sight): boolean {
  const pair = record && isArmed(site, record) ? record.pair : undefined
  if (pair?.standby !== self || note === undefined || copy === undefined || pair.copy !== copy) return false
  const isOfOtherCopy = isBarred(note.bar, pair) && note.bar?.takes !== copy
  return !isOfOtherCopy && mayTake(note, pair) && silentMs >= TAKE_MS && ledMs >= TAKE_LED_MS
}

/**
 * Returns whether this host can promise never to take the VM under the lease `arming`. A takeover that it has proposed
 * is void once it has left that generation of the log without a grant.
 *
 * @param highest The highest epoch of the VM in this host's log, grant and promise.
 * @param holds The epoch of the asking host's grant, which a restore may have raised since the lease. It is the bound
 * only if this host has no grant, because any takeover is then over.
 */
export function mayWaive(sight: Sight, arming: Arming, highest: Epoch | undefined, holds: Epoch): boolean {
  if (isTaking(sight, arming) && !isOnlyForced(sight)) return false
  return highest === undefined || compareEpochs(highest, sight.hasGrant ? arming.epoch : holds) <= 0
}

/**
 * Returns whether this standby may have proposed a takeover of the VM in the log's current generation, under the lease
 * `arming` or a later state of the host-standby pair.
 */
export const isTaking = ({ note, site }: Sight, arming: Arming): boolean =>
  note?.bar?.takes !== undefined && note.bar.generation === generationOf(site) && isBarred(note.bar, arming)

/**
 * Returns whether only a forced takeover can still succeed. That is so when the log has the pair state whose lease this
 * standby refuses to renew, or a later state, and that state allows no automatic takeover.
 */
function isOnlyForced({ note, record, site }: Sight): boolean {
  const bar = note?.bar
  const pair = record && pairOf(record)
  if (bar === undefined || pair === undefined || compareArmings(pair, bar) < 0) return false
  return pair.state !== 'armed' || pair.generation !== generationOf(site)
}

/**
 * Returns whether the standby may delete a VM's synchronous copy. It is not enough that the site's log lacks the VM or
 * its pairing with a standby, because a recovery may have lost those entries.
 * @param isGone Whether the VM was deleted, has left the site, or is on this host with its own disks.
 */
export function isNeedless(
  { hasGrant, index, ledMs, note, record, self, site }: Sight,
  isGone: boolean,
): boolean {
  if (ledMs < TAKE_LED_MS || (note?.generation === generationOf(site) && index < note.index)) return false
  if (isGone || record === undefined || record.host === self || hasGrant) return isGone
  const pair = pairOf(record)
  return (
    pair !== undefined && pair.standby !== self && (pair.standby === undefined || pair.state !== 'behind')
  )
}
