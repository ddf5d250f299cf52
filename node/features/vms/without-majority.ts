/**
 * What the power commands do on a host whose site has no majority: a held VM obeys a wish (node/reconcile/wishes.ts), and an armed one
 * waits until an operator forces it.
 */
import { compareEpochs } from '../../../protocols/epoch.ts'
import type { Code, Failure } from '../../../protocols/errors.ts'
import { PAIRS } from '../../../protocols/features.ts'
import { type Done, failed } from '../../../protocols/outcome.ts'
import { until } from '../../base/tasks.ts'
import { type Wish, wishTime } from '../../reconcile/wishes.ts'
import { answering } from '../../rpc/call.ts'
import type { SiteVm } from '../../state/site.ts'
import type { Context } from '../../toolkit/context.ts'
import { uniqueNameOf } from '../../toolkit/lookup.ts'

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
/** Lifting a fence and dropping a copy take less. */
const THAW_MS = 10_000

type Want = Pick<Wish, 'kill' | 'wanted'>

/** Commits the wanted state. If no leader answers, the VM's own host keeps it as a wish. */
export function recordWanted(
  context: Context,
  vm: SiteVm,
  want: Want & { readonly cancelling?: string },
  done: Done<unknown>,
): void {
  // An earlier wish that is still to be reported would compete with this command by the clocks of two hosts.
  if (context.vms.grantOf(vm.id)?.wish !== undefined && mayWish(context, vm))
    return wish(context, vm, want, done)
  const { agreement, ports } = context
  const asked = agreement.site.level >= PAIRS && { askedMs: Math.round(ports.clock.wallMs()) }
  agreement.proposeSite({ kind: 'vm-want', vm: vm.id, ...want, ...asked }, (outcome) => {
    if (outcome.ok || !UNANSWERED.has(outcome.failure.code)) return done(outcome)
    if (mayWish(context, vm)) return wish(context, vm, want, done)
    done(context.pairs.host.isWaiting(vm.id) ? failed(waits(context, vm)) : outcome)
  })
}

/** Runs `next` unless the VM is armed and waits for its site. With `force` the operator ends that wait, which is unsafe. */
export function unlessWaiting(
  context: Context,
  vm: SiteVm,
  force: boolean,
  done: Done<never>,
  next: () => void,
): void {
  const { clock, drivers } = context.ports
  const { host } = context.pairs
  if (!host.isWaiting(vm.id)) return next()
  const isThawed = (): boolean => {
    const link = drivers.pairing.links.of(vm.id)
    const isFrozen = link?.isFenced === true || context.vms.isFrozen(vm.id)
    return !isFrozen && link?.state !== 'broken'
  }
  const late = { code: 'TIMEOUT', what: `the thaw of ${vm.name}`, afterMs: THAW_MS } as const
  const released = (): void =>
    until(clock, THAW_MS, isThawed, (is) =>
      is ? answering(done, next) : done(failed({ ...late, next: `godwit vm show ${vm.name}` })),
    )
  const isReleased = (): boolean => !host.isWaiting(vm.id)
  until(clock, DISARM_MS, isReleased, (is) => {
    if (is) released()
    else if (force) host.force(vm.id, (forced) => (forced.ok ? released() : done(forced)))
    else done(failed(waits(context, vm)))
  })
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

function wish(
  { agreement, ports, vms }: Context,
  vm: SiteVm,
  { kill, wanted }: Want,
  done: Done<void>,
): void {
  const grant = vms.grantOf(vm.id)
  if (grant === undefined)
    return done(failed({ code: 'NOT_GRANTED', vm: vm.name, why: 'this host holds no grant' }))
  const atMs = wishTime(ports.clock.wallMs(), grant, agreement.site.state.vms[vm.id] ?? vm)
  vms.wish(grant, { wanted, kill, atMs }, done)
}

function waits(context: Context, { id, name }: SiteVm): Failure {
  const standby = context.pairs.host.leasedFrom(id)
  return { code: 'VM_WAITS', vm: name, standby: standby ? uniqueNameOf(context, standby) : 'its standby' }
}
