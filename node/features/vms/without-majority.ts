/**
 * What the power commands do on a host whose site has no majority: a held VM obeys a wish (node/reconcile/wishes.ts), and an armed one
 * waits until an operator forces it.
 */
import { compareEpochs } from '../../../protocols/epoch.ts'
import type { Code, Failure } from '../../../protocols/errors.ts'
import { PAIRS } from '../../../protocols/features.ts'
import { refuse } from '../../../protocols/outcome.ts'
import { attempt, poll, type Routine, waitFor } from '../../base/routine.ts'
import { type Wish, wishTime } from '../../reconcile/wishes.ts'
import type { SiteVm } from '../../state/site.ts'
import { proposeSite } from '../../toolkit/logs.ts'
import { uniqueNameOf } from '../../toolkit/lookup.ts'
import type { Context } from './context.ts'

/** Failures of a proposal that no leader has answered. */
const UNANSWERED = new Set<Code>([
  'NO_LEADER',
  'NO_QUORUM',
  'NOT_LEADER',
  'OUTCOME_UNKNOWN',
  'PEER_UNREACHABLE',
])
/** With a majority a VM is disarmed sooner, also across an election. */
const DISARM_MS = 3_000
/** Lifting a fence and dropping a standby copy take less. */
const THAW_MS = 10_000

type Want = Pick<Wish, 'kill' | 'wanted'>

/** Commits the wanted state. If no leader answers, the VM's own host keeps it as a wish. */
export function* recordWanted(
  context: Context,
  vm: SiteVm,
  want: Want & { readonly cancelling?: string },
): Routine {
  // An earlier wish that is still to be reported would compete with this command by the clocks of two hosts.
  if (context.vms.grantOf(vm.id)?.wish !== undefined && mayWish(context, vm))
    return yield* wish(context, vm, want)
  const { agreement, ports } = context
  const asked = agreement.site.level >= PAIRS && { askedMs: Math.round(ports.clock.wallMs()) }
  const outcome = yield* attempt(proposeSite(context, { kind: 'vm-want', vm: vm.id, ...want, ...asked }))
  if (outcome.ok) return
  if (!UNANSWERED.has(outcome.failure.code)) refuse(outcome.failure)
  if (mayWish(context, vm)) return yield* wish(context, vm, want)
  refuse(context.pairs.host.isWaiting(vm.id) ? waits(context, vm) : outcome.failure)
}

/** Fails if the VM is armed and keeps waiting for its site. With `force` the operator ends that wait, which is unsafe. */
export function* waitUntilReleased(context: Context, vm: SiteVm, force = false): Routine {
  const { host } = context.pairs
  if (!host.isWaiting(vm.id)) return
  const isReleased = yield* poll(DISARM_MS, () => !host.isWaiting(vm.id))
  if (!isReleased) {
    if (!force) refuse(waits(context, vm))
    yield* waitFor((done) => host.force(vm.id, done))
  }
  const isThawed = yield* poll(THAW_MS, () => {
    const link = context.ports.drivers.pairing.links.of(vm.id)
    const isFrozen = link?.isFenced === true || context.vms.isFrozen(vm.id)
    return !isFrozen && link?.state !== 'broken'
  })
  const next = `godwit vm show ${vm.name}`
  if (!isThawed) refuse({ code: 'TIMEOUT', what: `the thaw of ${vm.name}`, afterMs: THAW_MS, next })
}

/** Only under the newest grant, and while no move, promise or lease may give the VM to another host. */
function mayWish(
  { agreement, config, moves, pairs, unconfirmedGrants, vms }: Context,
  { id }: SiteVm,
): boolean {
  const [record, grant] = [agreement.site.state.vms[id], vms.grantOf(id)]
  if (record?.host !== config.identity.peer || grant === undefined || record.deleting) return false
  const isLeaving = (record.move ?? moves.activeMove(id) ?? vms.promisedTo(id)) !== undefined
  return (
    agreement.site.level >= PAIRS &&
    compareEpochs(record.epoch, grant.epoch) === 0 &&
    !isLeaving &&
    !vms.hasGivenUp(id, grant.epoch) &&
    pairs.host.leasedFrom(id) === undefined &&
    (unconfirmedGrants.whyCatchingUp() ?? unconfirmedGrants.whyUnconfirmed(id)) === undefined
  )
}

function* wish({ agreement, ports, vms }: Context, vm: SiteVm, { kill, wanted }: Want): Routine {
  const grant = vms.grantOf(vm.id)
  if (grant === undefined) refuse({ code: 'NOT_GRANTED', vm: vm.name, why: 'this host holds no grant' })
  const atMs = wishTime(ports.clock.wallMs(), grant, agreement.site.state.vms[vm.id] ?? vm)
  yield* waitFor((done) => vms.wish(grant, { wanted, kill, atMs }, done))
}

function waits(context: Context, { id, name }: SiteVm): Failure {
  const standby = context.pairs.host.leasedFrom(id)
  return { code: 'VM_WAITS', vm: name, standby: standby ? uniqueNameOf(context, standby) : 'its standby' }
}
