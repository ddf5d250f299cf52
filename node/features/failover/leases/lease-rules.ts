/**
 * The rules that both kinds of lease share. A guest runs under a lease from a *lessor*, the only peer that can take the
 * VM over automatically: its standby (../pairing/), or the holder of its replica at another site (../between-sites/).
 * The code is pure.
 *
 * Invariant: a lessor proposes a takeover only `takeMs` after the last renewal that it confirmed, and after it has
 * synced a *bar*, a record that makes it refuse further renewals.
 */
import { compareEpochs } from '../../../../protocols/epoch.ts'
import { type Arming, compareArmings } from '../../../../protocols/pairs.ts'
import type { StandbyNote } from '../../../../storage/pair-records.ts'

export const isBarred = (bar: Arming | undefined, arming: Arming): boolean =>
  bar !== undefined && compareArmings(arming, bar) <= 0

/**
 * Returns whether a lessor may confirm a lease renewal. It needs a local record for that epoch, because otherwise it may
 * have taken the VM long ago.
 */
export const mayRenew = (note: StandbyNote | undefined, arming: Arming): boolean =>
  note !== undefined && compareEpochs(note.epoch, arming.epoch) === 0 && !isBarred(note.bar, arming)

/**
 * Returns whether a lessor may take the VM once this lease has ended. It may not if it has waived the lease. Its own bar
 * from an earlier attempt at the same takeover is no obstacle.
 */
export function mayTake(note: StandbyNote | undefined, arming: Arming): boolean {
  const bar = note?.bar
  const isOwnBar = bar?.takes !== undefined && bar.isWaived !== true && compareArmings(bar, arming) === 0
  return isOwnBar || mayRenew(note, arming)
}
