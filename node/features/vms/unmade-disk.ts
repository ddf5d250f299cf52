/** Finds a disk that a VM has yet to get, and whose data its host cannot download. */
import { printEpoch } from '../../../protocols/epoch.ts'
import type { UnmadeDisk } from '../../rpc/operations/vms.ts'
import type { VmView } from '../../rpc/views.ts'
import { isRemoved } from '../../state/mesh.ts'
import type { SiteVm } from '../../state/site.ts'
import { recordNamed } from '../../state/volumes.ts'
import { diskIn, slotted } from '../../vm/disk-slots.ts'
import { isContainer, isImageOf } from '../../vm/runtimes.ts'
import { specOf } from '../../vm/spec/stored-spec.ts'
import type { Context } from './context.ts'

export function findUnmadeDisk(
  { agreement: { mesh, site } }: Context,
  vm: SiteVm,
  view: VmView,
): UnmadeDisk | undefined {
  // A VM in a fleet update is skipped, because the fleet rolls back an update whose images are missing.
  if (vm.deleting || vm.renewal !== undefined) return undefined
  const spec = specOf(vm)
  const missing = missingImageOf(view)
  const isNew = printEpoch(vm.epoch) === '1.1' && vm.origin === undefined && view.state !== 'running'
  for (const disk of [...slotted(spec), ...slotted({ disks: spec.removedDisks ?? [] })]) {
    const { media, slot, source, volume } = disk
    const image = (source ?? vm.disks[slot])?.image
    const host = recordNamed(site.state, volume ?? '')?.host
    const isHostRemoved = host !== undefined && isRemoved(mesh.state, host)
    if (image === undefined || !(isHostRemoved || (missing && image.startsWith(missing)))) continue
    const found = { slot, image, isHostRemoved, ...(volume && { volume }) }
    // A host makes the disks in the VM's record before it applies any change, so it needs their images even after those
    // disks were removed from the spec.
    if (image === vm.disks[slot]?.image) return { ...found, kind: isNew ? 'initial' : 'essential' }
    if (diskIn(spec, slot) === undefined) continue
    const isEssential = isImageOf(spec, disk) || (isContainer(spec) && media === 'cdrom')
    return { ...found, kind: isEssential ? 'essential' : 'added' }
  }
  return undefined
}

/** Returns the id of an image that the VM's host or standby has failed to download. */
export const missingImageOf = ({ cause, copy }: VmView): string | undefined =>
  [cause, copy?.cause].find((each) => each?.code === 'no-image')?.image
