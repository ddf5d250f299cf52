/**
 * Interprets the pair of host and standby in a VM's record (protocols/pairs.ts). This is part of the state machine, so
 * a change needs a feature level.
 */
import { compareEpochs } from '../../protocols/epoch.ts'
import type { PeerId } from '../../protocols/ids.ts'
import type { Pair } from '../../protocols/pairs.ts'
import { generationOf, type Recovering } from './recovery.ts'
import type { SiteVm } from './site.ts'

/**
 * Returns the VM's pair (the record of its standby and synchronous copy) if its present host has set it, under the
 * current epoch.
 */
export const pairOf = ({ epoch, pair }: SiteVm): Pair | undefined =>
  pair !== undefined && compareEpochs(pair.epoch, epoch) === 0 ? pair : undefined

/**
 * Returns the VM's standby host, even from an earlier ownership epoch, because the standby's capacity stays reserved
 * until the VM's new host pairs with a standby again.
 */
export const standbyOf = ({ host, pair }: SiteVm): PeerId | undefined =>
  pair?.standby === host ? undefined : pair?.standby

/** Returns the VM's standby if it keeps memory free for the VM. */
export const reservedAt = (vm: SiteVm): PeerId | undefined =>
  vm.pair?.reserves === true && standbyOf(vm) !== vm.move?.host ? standbyOf(vm) : undefined

/**
 * Whether the standby may take the VM over once the lease has ended. It may not during a move, which may have given the
 * VM to another host. Nor may it after a recovery of the site's log, which may have lost the entry that turned off the
 * VM's automatic takeover.
 */
export function isArmed(state: Recovering, vm: SiteVm): boolean {
  const pair = pairOf(vm)
  return pair?.state === 'armed' && pair.generation === generationOf(state) && !vm.move && !vm.deleting
}
