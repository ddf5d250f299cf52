/** Refuses the changes and moves that a VM's fleet forbids. */
import type { Failure } from '../../../protocols/errors.ts'
import type { VmId } from '../../../protocols/ids.ts'
import { fleetOfVm } from '../../state/fleets/site-fleets.ts'
import type { SiteState, SiteVm } from '../../state/site.ts'
import type { VmSpec } from '../../vm/spec/spec.ts'
import { specOf } from '../../vm/spec/stored-spec.ts'
import { isUnder, keysBetween } from '../../vm/spec/spec-paths.ts'

/**
 * Refuses a change to a key that the VM's fleet locks. `project` is always locked, because the operators of the fleet's
 * project decide what the VM runs. Setting `barred` is locked too, because a new revision would drop the key.
 */
export function whyLocked(site: SiteState, vm: SiteVm, next: VmSpec): Failure | undefined {
  const fleet = fleetOfVm(site, vm.id)
  if (fleet === undefined) return undefined
  const terms = JSON.parse(fleet.head.target?.terms ?? '{}') as { locked?: string[] }
  const locked = ['project', ...(next.barred === undefined ? [] : ['barred']), ...(terms.locked ?? [])]
  const key = keysBetween(specOf(vm), next).find((each) => isUnder(locked, each))
  const why = `fleet ${fleet.name} locks ${key} of ${vm.name}`
  return key === undefined
    ? undefined
    : { code: 'USAGE', why, next: `change its files, or \`godwit fleet release ${fleet.name}\` at its site` }
}

/** Refuses to move a fleet's VM to another site. */
export function whyBound(site: SiteState, { id, name }: SiteVm): Failure | undefined {
  const fleet = fleetOfVm(site, id)?.name
  const next = `\`godwit fleet release ${fleet}\` at its site`
  return fleet === undefined
    ? undefined
    : { code: 'MOVE_REFUSED', vm: name, why: `fleet ${fleet} keeps it at its site`, next }
}

/** Returns whether the VM has got other disks, which its fleet has yet to compare with its revision. */
export const awaitsFleet = (site: SiteState, id: VmId): boolean =>
  fleetOfVm(site, id)?.members.some(({ replaced, vm }) => vm === id && replaced !== undefined) === true
