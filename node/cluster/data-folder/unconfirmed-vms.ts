/**
 * Finds the VMs that an operator must confirm when `raft recover` runs on a replaced data folder. The group starts
 * again from this folder alone, so no log can tell whether a VM has moved to another host since the folder was saved.
 * The operator can: `raft recover` asks for each of these VMs, and a confirmed VM may start here.
 */
import { compareEpochs } from '../../../protocols/epoch.ts'
import type { PeerId, VmId } from '../../../protocols/ids.ts'
import { key } from '../../../storage/keyspace.ts'
import {
  unconfirmedIn,
  grant as grantRecord,
  holderPromise,
  confirmedOp,
  replacedIn,
} from '../../../storage/records.ts'
import type { Op, Store } from '../../../storage/store.ts'
import type { SiteState, SiteVm } from '../../state/site.ts'
import { newGrant } from '../../vm/record.ts'

type Records = Pick<Store, 'recovered'>

/**
 * Returns the VMs that need the operator's confirmation.
 * @param state The state from which the group starts again.
 */
export function vmsToConfirm(store: Records, self: PeerId, state: SiteState): SiteVm[] {
  if (replacedIn(store) === undefined) return []
  const unconfirmed = new Set(unconfirmedIn(store))
  return Object.values(state.vms).filter((vm) => {
    // A moving VM needs no confirmation, because its move is decided by the Raft log that records it, or by `job cancel
    // --force`.
    if (vm.host !== self || vm.deleting || vm.move !== undefined || isPromised(store, vm)) return false
    return unconfirmed.has(vm.id) || !isGranted(store, vm)
  })
}

/**
 * Returns the store writes that entitle this host to run the VMs that an operator has confirmed, under the ownership
 * epochs that they have in the Raft group's state.
 */
export const confirmOps = (store: Records, vms: readonly SiteVm[]): Op[] =>
  vms.flatMap((vm): Op[] => {
    if (isGranted(store, vm)) return [confirmedOp(vm.id)]
    const value = grantRecord.encode(newGrant(vm.id, vm))
    return [confirmedOp(vm.id), { kind: 'put', key: key('grant', vm.id), value }]
  })

function recordOf(store: Records, space: 'grant' | 'promise', vm: VmId): Uint8Array | undefined {
  const at = key(space, vm)
  return store.recovered(at).find(([found]) => found === at)?.[1]
}

function isGranted(store: Records, { id, epoch }: SiteVm): boolean {
  const value = recordOf(store, 'grant', id)
  return value !== undefined && compareEpochs(grantRecord.decode(value).epoch, epoch) === 0
}

/** Whether this host has promised not to run the VM under this epoch any more. */
function isPromised(store: Records, { id, epoch }: SiteVm): boolean {
  const value = recordOf(store, 'promise', id)
  return value !== undefined && compareEpochs(holderPromise.decode(value).epoch, epoch) >= 0
}
