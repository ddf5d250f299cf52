/**
 * Handles the power commands on a host whose site has no majority. A VM that this host holds obeys a start or stop that
 * is stored only locally, called a wish (node/reconcile/wishes.ts). A VM that is armed for automatic takeover by its
 * standby waits until an operator forces it.
 */
import { elapsedMs } from '../../../protocols/dates.ts'
import { compareEpochs } from '../../../protocols/epoch.ts'
import type { Code, Failure } from '../../../protocols/errors.ts'
import { ulidOfVm } from '../../../protocols/ids.ts'
import { refuse } from '../../../protocols/outcome.ts'
import { attempt, poll, type Routine, waitFor } from '../../base/routine.ts'
import { msOfUlid } from '../../base/ulid.ts'
import { type Wish, wishTime } from '../../reconcile/wishes.ts'
import type { SiteVm } from '../../state/site.ts'
import { proposeSite } from '../../toolkit/logs.ts'
import { uniqueNameOf } from '../../toolkit/lookup.ts'
import type { Context } from './context.ts'

/** The failures that mean that no leader has answered a proposal. */
const UNANSWERED = new Set<Code>([
  'NO_LEADER',
  'NO_QUORUM',
  'NOT_LEADER',
  'OUTCOME_UNKNOWN',
  'PEER_UNREACHABLE',
])
/**
 * The time to wait until a VM's automatic takeover by its standby is turned off. With a majority that happens sooner,
 * even across an election.
 */
const DISARM_MS = 3_000
/** The timeout for unfreezing a guest. Lifting its fence and dropping its standby copy take less. */
const THAW_MS = 10_000

type Want = Pick<Wish, 'kill' | 'wanted'>

/**
 * Commits a VM's desired state. If no leader answers, the VM's own host stores that state locally (as a `wish`), and
 * obeys it.
 */
export function* recordWanted(
  context: Context,
  vm: SiteVm,
  want: Want & { readonly cancelling?: string },
): Routine {
  // An earlier local start or stop that has not reached the log is replaced locally too. Otherwise the two commands
  // would be ordered by the clocks of two different hosts.
  if (context.vms.grantOf(vm.id)?.wish !== undefined && mayWish(context, vm))
    return yield* wish(context, vm, want)
  const askedMs = requestMs(context, vm)
  const outcome = yield* attempt(proposeSite(context, { kind: 'vm-want', vm: vm.id, ...want, askedMs }))
  if (outcome.ok) return
  if (!UNANSWERED.has(outcome.failure.code)) refuse(outcome.failure)
  if (mayWish(context, vm)) return yield* wish(context, vm, want)
  refuse(context.pairs.leases.isWaiting(vm.id) ? waits(context, vm) : outcome.failure)
}

/**
 * Fails if the VM's standby may still take it over automatically, so that the VM keeps waiting for its site. With
 * `force` the operator ends that wait, which is unsafe.
 */
export function* waitUntilReleased(context: Context, vm: SiteVm, force = false): Routine {
  const { leases } = context.pairs
  if (!leases.isWaiting(vm.id)) return
  const isReleased = yield* poll(DISARM_MS, () => !leases.isWaiting(vm.id))
  if (!isReleased) {
    if (!force) refuse(waits(context, vm))
    yield* waitFor((done) => leases.force(vm.id, done))
  }
  const isThawed = yield* poll(THAW_MS, () => {
    const link = context.ports.drivers.pairing.links.of(vm.id)
    // A guest that has both kinds of lease keeps its fence while the other lease goes on.
    const isFenced = link?.isFenced === true && leases.leasedFrom(vm.id) === undefined
    const isFrozen = isFenced || context.vms.isFrozen(vm.id)
    return !isFrozen && link?.state !== 'broken'
  })
  const next = `godwit vm show ${vm.name}`
  if (!isThawed) refuse({ code: 'TIMEOUT', what: `the thaw of ${vm.name}`, afterMs: THAW_MS, next })
}

/**
 * Returns whether this host may start or stop a VM without a majority. It must hold the newest grant. No move, no
 * promise to give the VM up, and no standby's lease may be able to give the VM to another host.
 */
function mayWish(
  { agreement, config, moves, pairs, unconfirmedGrants, vms }: Context,
  { id }: SiteVm,
): boolean {
  const record = agreement.site.state.vms[id]
  const grant = vms.grantOf(id)
  if (record?.host !== config.identity.peer || grant === undefined || record.deleting) return false
  const isLeaving = (record.move ?? moves.activeMove(id) ?? vms.promisedTo(id)) !== undefined
  return (
    compareEpochs(record.epoch, grant.epoch) === 0 &&
    !isLeaving &&
    !vms.hasGivenUp(id, grant.epoch) &&
    pairs.leases.leasedFrom(id) === undefined &&
    (unconfirmedGrants.whyCatchingUp() ?? unconfirmedGrants.whyUnconfirmed(id)) === undefined
  )
}

/**
 * Returns the time by which a start or stop is ordered. A clock that no other peer confirms is ignored if it has jumped
 * since the VM's last command. The new command then beats only the commands that this host has seen.
 */
function requestMs({ observation }: Context, { askedMs, id }: SiteVm): number {
  const { confirmedMs, nowMs } = observation.time()
  const lastMs = askedMs ?? msOfUlid(ulidOfVm(id))
  return confirmedMs || lastMs + elapsedMs(lastMs, nowMs)
}

function* wish(context: Context, vm: SiteVm, { kill, wanted }: Want): Routine {
  const { agreement, vms } = context
  const grant = vms.grantOf(vm.id)
  if (grant === undefined) refuse({ code: 'NOT_GRANTED', vm: vm.name, why: 'this host holds no grant' })
  const atMs = wishTime(requestMs(context, vm), grant, agreement.site.state.vms[vm.id] ?? vm)
  yield* waitFor((done) => vms.wish(grant, { wanted, kill, atMs }, done))
}

function waits(context: Context, { id, name }: SiteVm): Failure {
  const standby = context.pairs.leases.leasedFrom(id)
  if (standby === undefined) return { code: 'VM_WAITS', vm: name, standby: 'its standby' }
  const isRemote = context.agreement.site.state.hosts[standby] === undefined
  const named = standby === '' ? 'another site' : uniqueNameOf(context, standby)
  return { code: 'VM_WAITS', vm: name, standby: named, ...(isRemote && { isRemote }) }
}
