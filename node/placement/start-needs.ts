/**
 * Lists what the next start of a VM needs of a host besides capacity. The destination of a move and the standby of a VM
 * are checked against the same list.
 */
import type { DiskState } from '../../protocols/disk-state.ts'
import type { PeerId, VmId } from '../../protocols/ids.ts'
import type { Words } from '../../protocols/wording/phrases.ts'
import type { Abilities } from '../../protocols/telemetry/messages.ts'
import type { SiteVm } from '../state/site.ts'
import { changesFor, imagesFor, isGap } from '../vm/disk-slots.ts'
import { specOf } from '../vm/spec/stored-spec.ts'
import { whyUnready } from './devices.ts'
import { placedVms } from './hosts.ts'
import { whyUnable } from './needs.ts'
import type { Logs } from './request.ts'
import { portsOf, whyPortTaken } from './taken-ports.ts'
import type { Reason } from '../../protocols/causes.ts'
import { refusalOf } from '../base/reasons.ts'

/**
 * Returns why the VM could not start on the host. It uses only the Raft logs and the host's published abilities, so any
 * peer of the site can call it.
 */
export function whyNoStart(
  vm: { readonly id: VmId; readonly spec: string },
  host: PeerId,
  has: Abilities | undefined,
  { mesh, site }: Logs,
): Reason<Words> | undefined {
  const lacks = (has && whyUnable(vm.spec, has, mesh)) ?? whyUnready(specOf(vm).devices ?? [], has)
  if (lacks !== undefined) return refusalOf(lacks, 'host-lacks')
  return portsOf(vm).length === 0 ? undefined : whyPortTaken(vm, host, placedVms(site))
}

/** The images that a start from these disks fetches first: of new disks, discs and volumes, and of a fleet's update. */
export function imagesToStart(vm: SiteVm, disks: DiskState): DiskState {
  const spec = specOf(vm)
  return [...imagesFor(changesFor(disks, spec), spec), ...(vm.renewal?.disks ?? [])]
    .map(({ bytes, image }) => ({ image, bytes }))
    .filter((each) => !isGap(each))
}
