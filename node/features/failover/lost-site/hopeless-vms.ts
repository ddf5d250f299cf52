/** Decides which VMs fail a site recovery before it begins. The recovery's job and its dry run both ask here. */
import type { VmRecovery } from '../../../rpc/operations/lost-site.ts'

/**
 * Returns the VMs that cannot come back and so fail the recovery. A VM without a replica was not protected, so it fails
 * the recovery only if no VM can be recovered.
 */
export function hopelessVms(vms: readonly VmRecovery[]): VmRecovery[] {
  const impossible = vms.filter(({ state }) => state === 'impossible')
  return impossible.length === vms.length ? impossible : impossible.filter(({ point }) => point !== null)
}
