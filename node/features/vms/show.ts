/** Handles `vm show`, which returns the details of one VM. */
import type { VmRecord } from '../../../protocols/vm-record.ts'
import type { Answer } from '../../rpc/operations.ts'
import type { VmView } from '../../rpc/views.ts'
import type { SiteImage, SiteVm } from '../../state/site.ts'
import { arrivingVms } from '../../toolkit/arriving-vms.ts'
import { atSite } from '../../toolkit/forwarding.ts'
import { find, reportedVms } from '../../toolkit/lookup.ts'
import { MIB, slotted, withoutDiskHistory } from '../../vm/disk-slots.ts'
import type { VmSpec } from '../../vm/spec/spec.ts'
import { namedSpecOf, specOf } from '../../vm/spec/stored-spec.ts'
import { shortDigestOf } from '../../vm/spec/spec-digest.ts'
import { withoutUserData } from '../../vm/user-data/withheld-user-data.ts'
import { networksIn } from '../networks/addresses.ts'
import { breachOf } from '../placement/rule-checks.ts'
import { showArriving, showVm } from './list.ts'
import { findUnmadeDisk } from './unmade-disk.ts'
import type { Context, Handlers } from './context.ts'

export const VM_DETAIL = {
  *'vm.show'(context, call) {
    const arriving = findArriving(context, call.params.name)
    if (arriving !== undefined) return arriving
    const vm = yield* atSite(context, call)
    const spec = shownSpec(context.agreement.site.state.images, vm)
    const view = showVm(context, vm)
    const unmadeDisk = findUnmadeDisk(context, vm, view)
    const breach = breachOf(context, vm)
    const work = context.ports.drivers.workOn(vm.id)
    return {
      vm: view,
      ...(work && { work }),
      spec,
      digest: shortDigestOf(spec),
      protect: context.points.ruleOf(vm),
      diskSizesMiB: diskSizesOf(vm),
      ...networksOf(vm),
      ...(unmadeDisk && { unmadeDisk }),
      ...(breach && { brokenRule: breach.why }),
    }
  },
} satisfies Handlers

function networksOf(vm: VmRecord): Pick<Answer<'vm.show'>, 'networks'> {
  const held = (vm.addresses ?? []).filter(({ name }) => networksIn(vm).includes(name))
  return held.length === 0 ? {} : { networks: held.map(({ address, name }) => ({ network: name, address })) }
}

export const diskSizesOf = (vm: SiteVm): number[] =>
  slotted(specOf(vm)).map(
    ({ sizeMiB, slot, source }) => sizeMiB ?? Math.ceil(((source ?? vm.disks[slot])?.bytes ?? 0) / MIB),
  )

/** Finds a VM that has moved, and that no site reports yet. */
function findArriving(context: Context, name: string): { vm: VmView; spec: VmSpec } | undefined {
  const known = reportedVms(context)
  const reported = find('vm', name, known, context.config.identity.siteName)
  if (reported.ok || reported.failure.code !== 'NOT_FOUND') return undefined
  const all = arrivingVms(context, (vm) => known.some(({ id }) => id === vm)).map((each) => ({
    ...showArriving(context, each),
    move: each.move,
  }))
  const found = find('vm', name, all, context.config.identity.siteName)
  if (!found.ok) return undefined
  const { move, ...vm } = found.value
  return { vm, spec: withoutUserData(withoutDiskHistory(specOf(move))), ...networksOf(move) }
}

/**
 * Returns a VM's spec as operators see it. Renamed images appear under their current names, so that another VM can be
 * created from the spec.
 */
export function shownSpec(images: Readonly<Record<string, SiteImage>>, vm: SiteVm): VmSpec {
  const spec = namedSpecOf(vm)
  const disks = slotted(spec).map((disk) => {
    if (disk.image === undefined || Object.hasOwn(images, disk.image)) return disk
    const now = Object.values(images).find(
      ({ image }) => image === (disk.source ?? vm.disks[disk.slot])?.image,
    )
    return now === undefined ? disk : { ...disk, image: now.name }
  })
  return withoutUserData(withoutDiskHistory({ ...spec, disks }))
}
