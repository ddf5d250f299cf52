/**
 * Processes queued commands (node/state/queue.ts). A site's leader carries out the commands for its site, one at a time
 * and in order. The mesh's leader ends the commands that have expired. Each step follows from the two logs, so a new
 * leader continues where the previous leader stopped.
 */
import { RULES } from '../../../protocols/error-rules.ts'
import type { Failure } from '../../../protocols/errors.ts'
import { must, refuse } from '../../../protocols/outcome.ts'
import { attemptIsolated, type Routine, routineOf } from '../../base/routine.ts'
import { msOfUlid } from '../../base/ulid.ts'
import { mayDrop } from '../../state/mesh-commands/queue.ts'
import { type Fault, openIn, type Queued, verdictOn } from '../../state/queue.ts'
import { memory } from '../../toolkit/feature.ts'
import { SETTLE_MS } from '../../toolkit/forwarding.ts'
import { recordEnd } from '../../toolkit/jobs/jobs.ts'
import { catchUp, proposeMesh, proposeSite } from '../../toolkit/logs.ts'
import type { Loop } from '../../toolkit/loops.ts'
import { showVm } from '../vms/list.ts'
import { dropQueued, faultOf, jobOf } from './jobs.ts'
import { carryOut, readOrder, vmNamed } from './orders.ts'
import type { Context } from './context.ts'

/**
 * The interval at which the mesh's and the site's Raft logs are checked while queued commands wait. A check sends and
 * writes nothing.
 */
const LOOK_MS = 500
/** The pause after a failure, which may mean that the mesh's log is unreachable again. */
const RETRY_MS = 5_000

/** The step of a queued command that this peer is working on, and the time at which it began. */
const currentStep = memory(() => ({ step: '', sinceMs: 0 }))

/**
 * The time on the monotonic clock at which this peer, as the mesh's leader, first saw each queued command that has not
 * ended.
 */
const firstSeen = memory(() => ({ byId: new Map<string, number>() }))

export const QUEUED_COMMANDS: Loop<Context> = {
  name: 'queued-commands',
  on: 'site-leader',
  due: (context) => nextOfSite(context) !== undefined,
  delayMs: LOOK_MS,
  retryMs: RETRY_MS,
  *run(context) {
    yield* advance(context, nextOfSite(context) as Queued)
  },
  end: (context) => void (currentStep(context).step = ''),
}

export const QUEUE_EXPIRY: Loop<Context> = {
  name: 'queue-expiry',
  on: 'mesh-leader',
  due: ({ agreement }) => openIn(agreement.mesh.state).length > 0,
  delayMs: LOOK_MS,
  retryMs: RETRY_MS,
  *run(context) {
    const { state } = context.agreement.mesh
    const nowMs = context.ports.clock.nowMs()
    const { confirmedMs } = context.observation.time()
    const seen = firstSeen(context)
    seen.byId = new Map(openIn(state).map(({ id }) => [id, seen.byId.get(id) ?? nowMs]))
    // A queued command has expired once this peer has seen it wait for its whole lifetime, whatever the wall clocks
    // show.
    const isLate = ({ expiresMs, id }: Queued): boolean =>
      expiresMs <= confirmedMs || expiresMs - msOfUlid(id) <= nowMs - (seen.byId.get(id) ?? nowMs)
    const late = openIn(state).find((each) => isLate(each) && mayDrop(state, each))
    if (late === undefined) return
    yield* dropQueued(context, late.id, { code: 'EXPIRED', site: state.sites[late.site]?.name ?? late.site })
  },
}

const nextOfSite = ({ agreement, config }: Context): Queued | undefined =>
  openIn(agreement.mesh.state).find(({ site }) => site === config.identity.site)

function* advance(context: Context, queued: Queued): Routine<unknown> {
  const { agreement } = context
  const { id } = queued
  if (!queued.isTaken) return yield* take(context, queued)
  const verdict = verdictOn(agreement.site.state, id)
  if (verdict === undefined) return yield* decide(context, queued)
  // The next command waits until this command has taken effect on the guest, so that a stop followed by a start
  // restarts the guest.
  const unmet = verdict.fault === undefined ? whyUnmet(context, queued) : undefined
  if (unmet !== undefined && hasTime(context, `effect ${id}`)) return undefined
  return yield* end(context, queued, unmet === undefined ? verdict.fault : faultOf(unmet))
}

/**
 * Records in the mesh's log that this site will run a queued command. While the hosts' clocks disagree on its expiry,
 * the command stays pending and can be cancelled.
 */
function* take(context: Context, { expiresMs, id }: Queued): Routine<unknown> {
  const { confirmedMs, latestMs } = context.observation.time()
  if (confirmedMs < expiresMs && expiresMs <= latestMs) {
    const why = `the hosts' clocks disagree on whether the queued command ${id} has expired`
    refuse({ code: 'USAGE', why, next: `timedatectl on each host, or godwit job cancel ${id}` })
  }
  return yield* proposeMesh(context, { kind: 'queue-take', id })
}

/**
 * Carries out a command, or records why it has failed. A bug fails the command too, because it would otherwise block
 * all later commands.
 */
function* decide(context: Context, queued: Queued): Routine<unknown> {
  const { agreement } = context
  const { id } = queued
  const hasVerdict = (): boolean => verdictOn(agreement.site.state, id) !== undefined
  // This peer catches up with the site's log first, because a new leader may not have applied the previous leader's
  // entries yet.
  yield* catchUp(context, 'site')
  const order = yield* attemptIsolated(routineOf(readOrder, context, queued))
  // An invalid or unsigned command is ended in the mesh's log only, so that it leaves nothing in the site's log.
  if (!order.ok && !hasVerdict()) return yield* end(context, queued, faultOf(order.failure))
  const outcome = yield* attemptIsolated(carryOut(context, must(order)))
  if (hasVerdict() || agreement.site.role !== 'leader') return must(outcome)
  // A temporary failure is retried for a while, because after a power cut the hosts of a site return one by one.
  if (!outcome.ok && mayPass(outcome.failure) && hasTime(context, `verdict ${id}`)) refuse(outcome.failure)
  const fault = !outcome.ok && { fault: faultOf(outcome.failure) }
  return yield* proposeSite(context, { kind: 'queue-settle', id, ...fault })
}

function* end(context: Context, queued: Queued, fault: Fault | undefined): Routine {
  const { clock, events } = context.ports
  const end = { atMs: Math.round(clock.wallMs()), ...(fault && { fault }) }
  yield* proposeMesh(context, { kind: 'queue-end', id: queued.id, ...end })
  recordEnd(events, jobOf(context, { ...queued, end }))
  yield* catchUp(context, 'mesh')
}

function hasTime(context: Context, step: string): boolean {
  const nowMs = context.ports.clock.nowMs()
  const current = currentStep(context)
  if (current.step !== step) Object.assign(current, { step, sinceMs: nowMs })
  return nowMs - current.sinceMs < SETTLE_MS
}

/**
 * Returns whether a failure may be temporary. That includes a missing project: a project that was created during the
 * outage reaches the site's log a moment after the site is back.
 */
const mayPass = (failure: Failure): boolean =>
  RULES[failure.code].retry ||
  failure.code === 'NO_HOST' ||
  (failure.code === 'NOT_FOUND' && failure.what === 'project')

/**
 * Returns why a command has not taken effect on the VM's host yet. A new VM is not waited for, because downloading its
 * image may take hours.
 */
function whyUnmet(context: Context, { method, vm: name }: Queued): Failure | undefined {
  const vm = vmNamed(context, name)
  if (vm === undefined || method === 'vm.create' || method === 'vm.set') return undefined
  const { state, why } = showVm(context, vm)
  if (method === 'vm.delete' ? !vm.deleting : state === vm.wanted) return undefined
  if (state === 'failed') return { code: 'HYPERVISOR', vm: name, why }
  return {
    code: 'TIMEOUT',
    what: `${method.replace('.', ' ')} ${name}, which is recorded and goes on,`,
    afterMs: SETTLE_MS,
  }
}
