/** Plans the log entries for the orders that an operator can give to a fleet at one site. The functions are pure. */
import { failed, ok, type Outcome } from '../../../../protocols/outcome.ts'
import { projectOf } from '../../../state/access/projects.ts'
import { fleetOfVm, type SiteFleet } from '../../../state/fleets/site-fleets.ts'
import { deletedUnder, type SiteState } from '../../../state/site.ts'
import { specOf } from '../../../vm/spec/stored-spec.ts'
import { isLasting } from './local-changes.ts'
import {
  adopted,
  changesOf,
  type Entry,
  isRestored,
  nameOf,
  newMember,
  reset,
  settled,
  takenBack,
  targetOf,
} from './members.ts'
import { placedIn } from '../../../state/fleets/fleet-vms.ts'

/**
 * Returns the next log entry of an operator's order to a fleet at one site, or `undefined` when the order is complete.
 * `isFirst` is true if the order has produced no entry yet.
 */
export type Order = (
  site: SiteState,
  fleet: SiteFleet,
  newVm: string,
  isFirst?: boolean,
) => Outcome<Entry | undefined>

const recreate: Order = (site, fleet, newVm) => {
  const target = targetOf(fleet.head)
  const gone = fleet.members.find(
    ({ phase, vm }) => !site.vms[vm] && (phase !== 'creating' || deletedUnder(site, vm)),
  )
  return ok(
    gone && target && { member: newMember(target, gone.index, newVm, gone.index >= fleet.head.count) },
  )
}

const adopting =
  (join: typeof adopted): Order =>
  (site, fleet) => {
    const target = targetOf(fleet.head)
    const taken = placedIn(site, fleet).map(({ member }) => member.index)
    if (target === undefined) return ok(undefined)
    for (let index = 0; index < target.count.max; index++) {
      const known = fleet.members.find((each) => each.index === index && site.vms[each.vm])
      const vm =
        site.vms[known?.vm ?? ''] ??
        Object.values(site.vms).find(({ name }) => name === nameOf(fleet.name, index))
      if (vm === undefined || vm.deleting || taken.includes(index) || fleetOfVm(site, vm.id)) continue
      if (specOf(vm).project !== target.spec.project)
        return failed({
          code: 'USAGE',
          why: `${vm.name} is of project ${projectOf(vm)}, and fleet ${fleet.name} is not`,
        })
      return ok(known ? { member: { ...known, phase: 'done' } } : join(target, index, vm))
    }
    return ok(undefined)
  }

export const ORDERS = {
  hold: (_, { head }) => ok(head.isHeld ? undefined : { head: { ...head, isHeld: true } }),

  resume(site, fleet, _?: string, isFirst = false) {
    const { failed: last, ...head } = fleet.head
    // A VM is stuck if it fails its checks even after a rollback. A stuck VM with other system disks would only fail
    // its checks again. An empty digest makes the fleet update it.
    const { member } =
      placedIn(site, fleet).find((each) => each.member.phase === 'stuck' && isRestored(each)) ?? {}
    if (member !== undefined) return ok({ member: { ...member, has: { ...member.has, digest: '' } } })
    const stuck = fleet.members.find(({ has, phase }) => phase === 'stuck' && has.digest === last?.digest)
    if (stuck !== undefined) return ok({ member: { ...stuck, phase: 'checking' } })
    if (head.isHeld || last) return ok({ head: { ...head, isHeld: false } })
    // As the last resort, a VM that fails its checks even after its rollback gets new system disks. Its rollback may
    // have led to a broken system, for example when a recovered log has lost an update.
    const broken = fleet.members.find(({ has, phase }) => phase === 'stuck' && has.digest !== '')
    if (!isFirst || broken === undefined) return ok(undefined)
    return ok({ member: { ...broken, has: { ...broken.has, digest: '', userDataDigest: '' } } })
  },

  reset(site, fleet, newVm) {
    const changed = placedIn(site, fleet).find(
      (each) => isRestored(each) || changesOf(each).some(({ key }) => !isLasting(key)),
    )
    return changed === undefined ? recreate(site, fleet, newVm) : reset(changed)
  },

  recreate,

  adopt: adopting(adopted),

  'take-back': adopting(takenBack),

  release(site, fleet) {
    const all = placedIn(site, fleet)
    const busy = all.find(({ vm }) => vm.renewal !== undefined)
    if (busy !== undefined) return failed({ code: 'BUSY', vm: busy.vm.name, by: 'its update' })
    return ok(all[0] && settled(all[0].member, 'released'))
  },
} as const satisfies Record<string, Order>
