/** Finds the VMs that would be lost with their hosts. They are a note of `status`, because their owner has asked for no more. */
import type { StatusView, VmView } from '../../../rpc/views.ts'
import { isLost, placeOf } from './row.ts'

/** The most VMs that the note names. `vm list` has the others. */
const NAMED_MAX = 100

export function withoutCopyOf(vms: readonly VmView[]): Pick<StatusView, 'withoutCopy'> {
  // A VM whose host is lost, or whose backups have a fault, is a problem already.
  const found = vms.filter(
    (vm) =>
      vm.loss?.host.kind === 'whole' && !vm.expendable && !vm.backupFault && !vm.deleting && !isLost(vm),
  )
  return found.length === 0
    ? {}
    : { withoutCopy: { count: found.length, vms: found.slice(0, NAMED_MAX).map(placeOf) } }
}
