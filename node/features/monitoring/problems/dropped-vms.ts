/** Defines the problem of VMs that are in no log since a spare has replaced their host. */
import type { MeshState } from '../../../state/mesh.ts'
import type { DroppedVm } from '../../../state/spares.ts'
import { isSameMachine, standsFor } from '../../../vm/twins.ts'
import { type Known, namesOf, row } from './row.ts'

/** The time for which a dropped VM is reported, unless it comes back. No command gives up a VM that no log has. */
const REPORTED_MS = 7 * 86_400_000

export const droppedVms = ({ removed = {}, sites }: MeshState): DroppedVm[] =>
  Object.values(removed).flatMap(({ dropped, name: host, site: id }) => {
    const site = sites[id]?.name
    return dropped && site ? dropped.vms.map((vm) => ({ ...vm, site, host, atMs: dropped.atMs })) : []
  })

const isBack = (lost: DroppedVm, { vms }: Known): boolean =>
  vms.some((vm) => (vm.site === lost.site ? standsFor(vm, lost) : isSameMachine(vm.id, lost.id)))

export const DROPPED_VMS = {
  'dropped-vm': row<DroppedVm>({
    level: 'act',
    of: (known) =>
      (known.dropped ?? []).filter((vm) => known.nowMs - vm.atMs < REPORTED_MS && !isBack(vm, known)),
    title: (vms) => `${namesOf(vms)} did not come back with the spare for ${vms[0].site}/${vms[0].host}`,
    text: ([{ id, name, site }]) =>
      `The recovered log of ${site} has no record of ${name}. If it has a recovery point, godwit vm failover ${id} brings it back. Otherwise restore a backup.`,
    since: ({ atMs }) => atMs,
    next: ([{ id }]) => ['godwit', 'vm', 'points', id],
    does: () => 'see from what it can come back',
  }),
}
