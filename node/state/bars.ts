/**
 * The mesh's memory of the VMs that are barred from starting (node/vm/barred.ts). Backups and replicas from before a
 * transfer lack the bar, and outlast the VM and its site. A VM that comes back from one of them gets its bar from here.
 */
import type { VmId } from '../../protocols/ids.ts'
import { BARRED_VMS_MAX } from '../../protocols/limits.ts'
import { specOf } from '../vm/spec/stored-spec.ts'
import { isCreatedAfter, isSameMachine } from '../vm/twins.ts'
import { homeOf, type MeshState } from './mesh.ts'
import { isLimited } from './access/site-rights.ts'
import type { SiteState } from './site.ts'

/**
 * Returns a spec from a VM's recovery point, with the bar of that VM or of a twin that has replaced it. The twin does not
 * count if it is at another site that is limited, because such a site could invent one.
 */
export function withBar<Spec extends object>(
  mesh: MeshState,
  vm: VmId,
  spec: Spec,
): Spec & { barred?: string } {
  const counts = (id: VmId): boolean => {
    const { site } = homeOf(mesh, id)
    return site === homeOf(mesh, vm).site || !isLimited(mesh, site)
  }
  const [, barred] =
    Object.entries(mesh.bars ?? {}).find(
      ([id]) => id === vm || (isSameMachine(id, vm) && isCreatedAfter(id, vm) && counts(id)),
    ) ?? []
  return barred === undefined ? spec : { ...spec, barred }
}

export const hasRoomForBar = ({ bars = {} }: MeshState, vm: VmId): boolean =>
  vm in bars || Object.keys(bars).length < BARRED_VMS_MAX

/** Returns the VMs of a site whose bar differs from the one that the mesh remembers. */
export const unrecordedBars = (mesh: MeshState, { vms }: SiteState, site: string): VmId[] =>
  Object.values(vms)
    .filter((vm) => specOf(vm).barred !== mesh.bars?.[vm.id])
    .filter(({ id }) => homeOf(mesh, id).site === site && hasRoomForBar(mesh, id))
    .map(({ id }) => id)
