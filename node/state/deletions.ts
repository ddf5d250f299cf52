/**
 * The deleted VMs of a site. The host of a deleted VM leaves its disks where they are, so an undelete is one log entry
 * (node/features/deletions/). State machines read this file, so it is frozen.
 *
 *   in `vms` ──vm-delete──▶ deleting ──vm-gone──▶ in `deletedVms` ──vm-purge──▶ purged
 *      ▲                       │                        │                        ▲
 *      └───────────────────────┼──────vm-undelete───────┘                        │
 *                              └─────────────────with --purge────────────────────┘
 *
 * Invariants: a VM of `deletedVms` has a tombstone and no record, and holds no name, quota, capacity, address or volume.
 * It returns only under a higher epoch. A forced deletion without --purge is in neither state, and its data stays.
 */
import type { VmId } from '../../protocols/ids.ts'
import { DELETED_MAX, TOMBSTONES_MAX } from '../../protocols/limits.ts'
import { recordOf } from '../../protocols/vm-record.ts'
import { withheldText } from '../vm/user-data/withheld-user-data.ts'
import { projectOf } from './access/projects.ts'
import { devicesOf, vmsAt, whyHeld } from './devices.ts'
import { type DeletedVm, type SiteState, type SiteVm, type Tombstone, tombstoneOf } from './site.ts'
import { agreedSpec } from './vm-spec.ts'
import { isTaken, recordNamed, renamedIn, volumesOf } from './volumes.ts'

export const deletedVm = ({ deletedVms }: SiteState, id: VmId): DeletedVm | undefined =>
  deletedVms?.find((each) => each.id === id)

/** Whether the log has neither a VM nor its deletion, as after a recovery from before the VM was created. */
export const isUnheardOf = (state: SiteState, id: VmId): boolean =>
  (state.vms[id] ?? tombstoneOf(state, id) ?? deletedVm(state, id)) === undefined

/** Whether a VM's spec forbids its deletion. The validation of log entries does not cover this key. */
export const isLocked = (vm: { readonly spec: string }): boolean =>
  Reflect.get(agreedSpec(vm), 'deletionLock') === true

/**
 * Replaces the VM's record by a tombstone. If the list is full, the oldest tombstone is dropped. Tombstones of VMs that
 * a lost host may still have are dropped last.
 */
export function bury(state: SiteState, tombstone: Tombstone): void {
  delete state.vms[tombstone.vm]
  const all = [...(state.tombstones ?? []), tombstone]
  const oldest = all.findIndex((each) => each.name === undefined)
  state.tombstones = all.length > TOMBSTONES_MAX ? all.toSpliced(Math.max(0, oldest), 1) : all
}

/** Keeps the last record of a VM whose host has ended its guest and kept its disks. */
export function keepDeleted(state: SiteState, vm: SiteVm, atMs: number): void {
  const { deletion, disks, epoch, host, id, origin, version } = vm
  // The volumes have left the spec during the deletion. Any other change of that time stays.
  const { disks: named, removedDisks } = JSON.parse(deletion?.spec ?? vm.spec) as Record<string, unknown>
  const spec = JSON.stringify({ ...(JSON.parse(vm.spec) as object), disks: named, removedDisks })
  const record = { ...recordOf(vm), spec: withheldText(spec) }
  listDeleted(state, {
    ...record,
    id,
    disks,
    host,
    epoch,
    ...(origin && { origin }),
    ...(version && { version }),
    atMs,
  })
}

/** Lists a VM as one that can be undeleted. If the list is full, its oldest VM is purged. */
export function listDeleted(state: SiteState, deleted: DeletedVm): void {
  const earlier = state.deletedVms ?? []
  state.deletedVms = [...earlier, deleted]
  if (earlier.length === DELETED_MAX) purge(state, earlier[0] as DeletedVm)
}

export function purge(state: SiteState, { epoch, id }: DeletedVm): void {
  forgetDeletion(state, id)
  bury(state, { vm: id, epoch, isPurged: true })
}

/** Forgets that a VM was deleted. Call it when the VM gets a record again, so that no host purges its snapshots. */
export function forgetDeletion(state: SiteState, id: VmId): void {
  state.deletedVms &&= state.deletedVms.filter((each) => each.id !== id)
  state.tombstones &&= state.tombstones.filter(({ vm }) => vm !== id)
}

/**
 * Returns the spec with which a deleted VM comes back, and the volumes and devices that are not free for it any more.
 * The disk of such a volume stays, as an ordinary disk with the data from before the deletion.
 */
export function undeleted(
  state: SiteState,
  vm: DeletedVm,
): { spec: string; volumes: string[]; devices: string[] } {
  const isFree = (name: string): boolean => {
    const record = recordNamed(state, name)
    const isHeld = isTaken({ ...state, volumes: [] }, name)
    return record?.freedBy === vm.id && record.project === projectOf(vm) && !isHeld
  }
  const ordinary = volumesOf(vm).filter(({ isRemoved, volume }) => isRemoved || !isFree(volume))
  const text = ordinary.reduce((spec, { volume }) => renamedIn({ spec }, volume, undefined), vm.spec)
  const devices = devicesOf(vm).filter((device) => whyHeld(device, vmsAt(state, vm.host)) !== undefined)
  const left = devicesOf(vm).filter((device) => !devices.includes(device))
  const changed = {
    name: vm.name,
    ...(devices.length > 0 && { devices: left.length > 0 ? left : undefined }),
  }
  return {
    spec: JSON.stringify({ ...(JSON.parse(text) as object), ...changed }),
    volumes: ordinary.flatMap(({ isRemoved, volume }) => (isRemoved ? [] : volume)),
    devices,
  }
}
