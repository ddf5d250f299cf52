/**
 * Implements `vm failover` for a VM whose whole site is silent, as `site recover` for that one VM. Both steps run at the
 * site that gets the VM, because only its peers know its hosts.
 *
 * Invariant: the VM keeps its id, and changes its home by an entry in the mesh's log. So its old host stops the guest and
 * keeps the disks as soon as it reads that log. Without the mesh's majority nothing is started.
 */
import { refuse, refuseIf } from '../../../../protocols/outcome.ts'
import { attempt, type Routine } from '../../../base/routine.ts'
import type { Params } from '../../../rpc/operations.ts'
import { homeOf } from '../../../state/mesh.ts'
import { isResting } from '../../../state/sleep.ts'
import { findSite } from '../../../toolkit/ask-site.ts'
import { giveUpSite } from '../../../toolkit/invitations.ts'
import { catchUp } from '../../../toolkit/logs.ts'
import { hostAsleep } from '../../../toolkit/lookup.ts'
import { lacksRole } from '../../../toolkit/own-rights.ts'
import { hostAnswers } from '../failover-plan.ts'
import { type Plan, planRecovery, type Step } from './plan.ts'
import { startTake } from './recover.ts'
import type { Context, Handlers } from '../context.ts'

export const SINGLE_VM = {
  *'recovery.place'(context, { params }) {
    const { first, vm } = yield* planSingleVm(context, params)
    return { as: vm.as, host: vm.toId, start: vm.start, caveat: vm.why, lacksMajority: first !== undefined }
  },
} satisfies Handlers

/** Starts the job by which this host takes a VM from the silent site `from`. */
export function* recoverSingleVm(
  context: Context,
  { early, name, point }: Params<'failover.run'>,
  from: string,
): Routine<{ job: string }> {
  const { first, spec, vm } = yield* planSingleVm(context, {
    name,
    point,
    from,
    only: context.config.identity.peer,
  })
  refuseIf(first)
  yield* giveUpSite(context, from, name)
  return yield* startTake(context, {
    name,
    point,
    from,
    early,
    spec,
    start: vm.start,
    lostMs: vm.lostMs ?? 0,
  })
}

/** Plans the recovery. `first` is set if the mesh lacks its majority, so that a dry run still shows what would be lost. */
function* planSingleVm(
  context: Context,
  order: Params<'recovery.place'>,
): Routine<Step & Pick<Plan, 'first'>> {
  const { agreement, config } = context
  const site = findSite(context, order.from)
  refuseIf(lacksRole(context, 'vm failover without --as', 'operator', site.id))
  const single = { vm: order.name, point: order.point }
  const plan = yield* planRecovery(context, {
    site,
    host: order.only,
    bridges: undefined,
    drill: false,
    single,
  })
  const [step] = plan.steps
  if (step === undefined) refuse(plan.refusal ?? { code: 'NOT_FOUND', what: 'vm', name: order.name })
  const { name, toId } = step.vm
  const hasMajority = plan.first === undefined && (yield* attempt(catchUp(context, 'mesh'))).ok
  // The asking peer may not have heard yet that another command has brought the VM back.
  const move = agreement.mesh.state.moves[order.name]
  if (move !== undefined && homeOf(agreement.mesh.state, order.name).site !== site.id)
    refuse(hostAnswers(context, name, move.host))
  if (isResting(agreement.site.state, toId)) refuse(hostAsleep(context, toId, name))
  if (hasMajority) return step
  const vm = `${site.name}/${name}`
  return {
    ...step,
    first: { code: 'FAILOVER_NO_MAJORITY', vm, site: site.name, to: config.identity.siteName },
  }
}
