/**
 * Checks that no creation or move of a VM breaks a hard `apart` rule. The checker reads each peer's copy of its site's
 * log, without the product's code for rules. It watches one group that VMs join only when they are created, because `vm
 * set` may add a rule that is broken already.
 */
import type { Rules } from '../../node/vm/placement-rules.ts'
import type { SimHost } from '../host.ts'
import { Violation } from '../scenario.ts'

export const WATCHED_GROUP = 'watched'

export class Apart {
  readonly #checkedAt = new Map<SimHost, number>()
  /** The most VMs of the checked anti-affinity group that any one site's log has had. */
  members = 0

  /**
   * Checks the placement of VMs in a host's copy of its site's log.
   * @throws Violation
   */
  check(host: SimHost): void {
    if (host.node === undefined) return
    const { mesh, site } = host.node.context.agreement
    // A recovered log is not checked, because it adopts VMs wherever its hosts run them.
    if (this.#checkedAt.get(host) === site.appliedIndex || site.generation > 0) return
    this.#checkedAt.set(host, site.appliedIndex)
    const taken = new Map<string, string>()
    for (const vm of Object.values(site.state.vms)) {
      const { placement } = JSON.parse(vm.spec) as { placement?: Rules }
      const rule = placement?.apart?.find(({ group }) => group === WATCHED_GROUP)
      if (rule === undefined || vm.deleting) continue
      // A moving VM is skipped, because a site's log learns late that another site has taken the VM.
      if (rule.by === 'site' && (vm.move !== undefined || mesh.generation > 0)) continue
      const place = rule.by === 'site' ? host.terms.site : vm.host
      const other = taken.get(place)
      if (other !== undefined)
        throw new Violation('apart', `${other} and ${vm.name} are at ${place}, as ${host.terms.name} has it`)
      taken.set(place, vm.name)
    }
    this.members = Math.max(this.members, taken.size)
  }
}
