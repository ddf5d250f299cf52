/**
 * Checks the moves of a `together` group: one member goes ahead, and the other members follow. A member may go ahead
 * only of members that the same plan moves later, and only to a destination with room for all of them. If one of their
 * moves fails, the rule is reported as broken.
 */
import { refuse, refuseIf } from '../../../protocols/outcome.ts'
import { firstDefined } from '../../base/collections.ts'
import type { Routine } from '../../base/routine.ts'
import { refusedMove, whyPinned } from './host/remedies.ts'
import { boundTo, type Follower } from '../../placement/groups.ts'
import { isOver } from '../../state/plans.ts'
import { demandOf } from '../../state/capacity.ts'
import { homeOf } from '../../state/mesh.ts'
import type { SiteState, SiteVm } from '../../state/site.ts'
import {
  fellowsIn,
  fellowsOf,
  groupsOfMesh,
  groupsOfSite,
  isBySite,
  tiesOf,
  whyBroken,
} from '../../state/ties.ts'
import { wayBackTo } from '../../state/returning-vms.ts'
import { findVm } from '../../toolkit/lookup.ts'
import { tryToCatchUp } from '../../toolkit/logs.ts'
import type { Context } from './context.ts'

/**
 * Returns the members of the VM's `together` groups that will follow it. Runs at the VM's host. It refuses a move to
 * another site that would leave members behind. For a move inside the site, the leader makes that check.
 *
 * @param along The other VMs of a dry run, which has no plan.
 */
export function* followersOf(
  context: Context,
  vm: SiteVm,
  to: string,
  along: readonly string[],
): Routine<Required<Follower>[]> {
  if (!tiesOf(vm).some(({ kind }) => kind === 'together')) return []
  // This peer first catches up with the site's log, because the plan that moves the other VMs of the `together` group
  // may have been committed a moment ago.
  yield* tryToCatchUp(context, 'site')
  const mesh = context.agreement.mesh.state
  const site = context.agreement.site.state
  const leaves = to !== context.config.identity.site
  const named = along
    .map((name) => findVm(context, name))
    .flatMap((found) => (found.ok ? [found.value.id] : []))
  const coming = new Set([...named, ...plannedWith(site, vm)])
  const followers = boundTo(vm, Object.values(site.vms), (tie) => leaves || !isBySite(tie)).filter(
    ({ id, move }) => coming.has(id) && move === undefined,
  )
  const groups = new Map([
    ...groupsOfSite(site, fellowsOf([vm], Object.values(site.vms))),
    ...groupsOfMesh(mesh),
  ])
  const why = firstDefined(leaves ? tiesOf(vm) : [], (tie) => {
    const others = fellowsIn(groups, tie, vm.id)
      .filter(({ id }) => !followers.some((each) => each.id === id))
      .map((each) => ({ ...each, at: homeOf(mesh, each.id).site, to: site.vms[each.id]?.move?.to }))
    return tie.kind === 'together' ? whyBroken(tie, others, to, 'joins') : undefined
  })
  if (why !== undefined) refuse(refusedMove(vm.name, { host: mesh.sites[to]?.name ?? to, why }))
  refuseIf(firstDefined(followers, (each) => whyPinned(each, wayBackTo(mesh, each.id, to) !== undefined)))
  return followers.map((each) => ({
    id: each.id,
    name: each.name,
    spec: each.spec,
    bytes: demandOf(each).diskBytes,
  }))
}

/**
 * Returns the VMs that this VM's plans still have to move. A VM that has just arrived is left out, although its step
 * ends only a moment later.
 */
const plannedWith = ({ plans = {}, vms }: SiteState, { id }: SiteVm): string[] =>
  Object.values(plans)
    .map(({ steps }) => steps.filter((step) => !isOver(step) && vms[step.subject]?.ended?.m !== step.job))
    .map((steps) => steps.map(({ subject }) => subject))
    .filter((subjects) => subjects.includes(id))
    .flat()
