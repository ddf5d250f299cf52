/** Checks whether a site accepts the placement rules of a VM, and finds the rules that are broken. */
import type { Failure } from '../../../protocols/errors.ts'
import type { VmId } from '../../../protocols/ids.ts'
import { refuse, refuseIf } from '../../../protocols/outcome.ts'
import type { Routine } from '../../base/routine.ts'
import { type Breach, findingBreaches, hasRules, whyHopeless } from '../../placement/breaches.ts'
import { vmsAround } from '../../placement/group-index.ts'
import { requestOf } from '../../placement/hosts.ts'
import { finish } from '../../placement/planner/work.ts'
import type { SiteVm } from '../../state/site.ts'
import { agreedSpec } from '../../state/vm-spec.ts'
import { contradiction, tiesIn } from '../../vm/placement-rules.ts'
import type { NewSpec } from '../../vm/spec/spec.ts'
import { specOf } from '../../vm/spec/stored-spec.ts'
import { hostsWithoutLoad } from './reachable-hosts.ts'
import { runSearch } from './search.ts'
import type { Context } from './context.ts'

/** Refuses `apart` and `together` rules that contradict the rules of the site's other VMs. */
export function refusesRules({ agreement }: Context, spec: NewSpec, id?: VmId): Failure | undefined {
  const ties = tiesIn(spec.placement)
  if (ties.length === 0) return undefined
  const near = vmsAround(agreement.site.state, ties).filter((vm) => vm.id !== id && !vm.deleting)
  // `agreedSpec` is enough here, because rules have no defaults. `specOf` is slow for a spec that it has not cached.
  const why = contradiction(
    spec,
    near.map((vm) => ({ ...agreedSpec(vm), name: vm.name })),
  )
  return why === undefined ? undefined : { code: 'USAGE', why: `placement: ${why}` }
}

/**
 * Checks the rules in a VM's changed spec, and returns warnings. A rule that the current host breaks is accepted with a
 * warning if a move could satisfy it.
 */
export function checkNewRules(context: Context, vm: SiteVm): string[] {
  refuseIf(refusesRules(context, specOf(vm), vm.id))
  const hosts = hostsWithoutLoad(context)
  const why = whyHopeless(requestOf(vm), hosts)
  if (why === undefined) return finish(findingBreaches([vm], hosts)).map(warningOf)
  const reasons = [{ host: context.config.identity.siteName, why }]
  refuse({ code: 'NO_HOST', vm: vm.name, reasons, next: 'godwit peer list -o wide' })
}

export const warningOf = ({ name, why }: Breach): string =>
  `${name} breaks a rule until it has moved: ${why}; see godwit vm explain ${name}`

export const breachOf = (context: Context, vm: SiteVm): Breach | undefined =>
  hasRules(vm) ? finish(findingBreaches([vm], hostsWithoutLoad(context)))[0] : undefined

/** Checks the rules of all VMs of this site. */
export function* findBreaches(context: Context): Routine<Breach[]> {
  const vms = Object.values(context.agreement.site.state.vms).filter(hasRules)
  if (vms.length === 0) return []
  return yield* runSearch(findingBreaches(vms, hostsWithoutLoad(context)))
}
