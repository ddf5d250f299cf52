/**
 * Checks that finished moves have left nothing behind. Only the host with a VM's grant may have disks, a machine folder
 * or user data of that VM. Disks that a host has archived after the VM left do not count, and the disks
 * and user data of a deleted VM stay on its last host for as long as its site's log lists it.
 */
import type { SimHost } from '../host.ts'
import { Violation } from '../scenario.ts'

/** @throws Violation if a host has data of a VM without the grant that entitles it to run that VM. */
export function checkLeftovers(hosts: readonly SimHost[]): void {
  for (const { disks, hypervisor, node, terms, userData } of hosts) {
    if (node === undefined) continue
    const { deletedVms = [] } = node.context.agreement.site.state
    const isKept = (vm: string): boolean => deletedVms.some(({ host, id }) => id === vm && host === terms.id)
    const kinds = {
      disks: [...disks.shelf.vms.keys()].filter((vm) => !isKept(vm)),
      'a machine folder': hypervisor.host.folders,
      'user data': [...userData.keys()].filter((vm) => !isKept(vm)),
    }
    for (const [what, vms] of Object.entries(kinds))
      for (const vm of vms)
        if (node.context.vms.grantOf(vm) === undefined)
          throw new Violation('nothing left', `${terms.name} has ${what} of ${vm}, which is not its own`)
  }
}
