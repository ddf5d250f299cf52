/** How the pair in a VM's record (protocols/pairs.ts) is read. Part of the state machine: a change needs a feature level. */
import { compareEpochs } from '../../protocols/epoch.ts'
import type { PeerId } from '../../protocols/ids.ts'
import type { Pair } from '../../protocols/pairs.ts'
import { generationOf, type Recovering } from './recovery.ts'
import type { SiteVm } from './site.ts'

/** The terms that the VM's present host has set. */
export const pairOf = ({ epoch, pair }: SiteVm): Pair | undefined =>
  pair !== undefined && compareEpochs(pair.epoch, epoch) === 0 ? pair : undefined

/** Also from an earlier epoch: its room stays reserved until the VM's new host has set terms. */
export const standbyOf = ({ host, pair }: SiteVm): PeerId | undefined =>
  pair?.standby === host ? undefined : pair?.standby

/** The standby that keeps memory free for the VM. */
export const reservedAt = (vm: SiteVm): PeerId | undefined =>
  vm.pair?.reserves === true && standbyOf(vm) !== vm.move?.host ? standbyOf(vm) : undefined

/**
 * Whether the standby may take the VM once its lease has ended. Not during a move, which may have given it to another host. Not after a
 * recovery, which may have lost the entry that disarmed it.
 */
export function isArmed(state: Recovering, vm: SiteVm): boolean {
  const pair = pairOf(vm)
  return pair?.state === 'armed' && pair.generation === generationOf(state) && !vm.move && !vm.deleting
}
