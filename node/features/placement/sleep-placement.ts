/** Asks the planner whether a host can be spared, and whether one that sleeps is needed. */
import type { PeerId } from '../../../protocols/ids.ts'
import type { Host, PlaceRequest } from '../../placement/filters.ts'
import { planning } from '../../placement/planner/plan.ts'
import { DEFAULT_POLICY } from '../../placement/planner/policy.ts'
import type { HostState, SnapshotHost } from '../../placement/planner/snapshot.ts'
import { type Plan, reasonText } from '../../placement/planner/steps.ts'
import { inSlices } from '../../placement/slices.ts'
import type { Context } from '../../toolkit/context.ts'
import { snapshotting } from './site-snapshot.ts'
import type { Failure } from '../../../protocols/errors.ts'
import { type Circumstances, placeMember } from '../../placement/groups.ts'
import { isResting, sleepStateOf, whyResting } from '../../state/sleep.ts'
import { hostAsleep } from '../../toolkit/lookup.ts'
import type { Done } from '../../../protocols/outcome.ts'
import { until } from '../../base/tasks.ts'
import { showSleepJobs } from '../sleep/records.ts'
import { LOOK_MS } from '../sleep/signals.ts'
import { waitFor, type Routine } from '../../base/routine.ts'
import { suspending, runForCallback } from '../../toolkit/old/bridge.ts'

/** The largest sleep.timeoutSeconds. A wake fails by that of its host. */
const WAKE_MS = 3_600_000

/** Why the VMs of a host do not fit on the others that are awake. */
export function whyNoRoomCb(context: Context, host: PeerId, done: (why: string | undefined) => void): void {
  const stateOf = ({ id, state }: SnapshotHost): HostState =>
    id === host ? 'draining' : state === 'awake' ? state : 'closed'
  planHosts(context, stateOf, ({ unmet: [first] }) => done(first && reasonText(first.reason)))
}

/** A host that sleeps, and that the VMs of these lost ones need. */
export function findStandInCb(
  context: Context,
  lost: readonly PeerId[],
  done: (host: PeerId | undefined) => void,
): void {
  planHosts(
    context,
    ({ id, state }) => (lost.includes(id) ? 'lost' : state),
    ({ steps: [first] }) => done(first?.kind === 'wake' ? first.host : undefined),
  )
}

function planHosts(
  context: Context,
  stateOf: (host: SnapshotHost) => HostState,
  done: (plan: Plan) => void,
): void {
  const { clock } = context.ports
  inSlices(clock, snapshotting(context), (snapshot) => {
    const hosts = snapshot.hosts.map((host) => ({ ...host, state: stateOf(host) }))
    inSlices(clock, planning({ ...snapshot, hosts }, { ...DEFAULT_POLICY, goals: ['hosts'] }), done)
  })
}

/**
 * For a VM that none of these hosts takes now: HOST_ASLEEP if one would once it is awake. The command or the plan that gets this answer
 * wakes the host, so a dry run does not.
 */
export function sleeperFor(
  ...[context, request, hosts, given]: Parameters<typeof findSleeper>
): Failure | undefined {
  const host = findSleeper(context, request, hosts, given)
  return host === undefined ? undefined : hostAsleep(context, host, request.vm)
}

export function findSleeper(
  context: Context,
  request: PlaceRequest,
  hosts: readonly Host[],
  given: Circumstances = {},
): PeerId | undefined {
  const { state } = context.agreement.site
  const resting = hosts.filter(({ id, why }) => isResting(state, id) && why === whyResting(state, id))
  if (resting.length === 0) return undefined
  const woken = hosts.map((host) => (resting.includes(host) ? { ...host, available: true, why: '' } : host))
  const placed = placeMember(request, woken, {
    ...given,
    allows: (id) => isResting(state, id) && given.allows?.(id) !== false,
    preferred: resting.flatMap(({ id }) => (sleepStateOf(state, id) === 'waking' ? [id] : [])),
  })
  return placed.ok ? placed.host : undefined
}

/** For a request of a job, which has no command that would wake the host. */
export function withWakeCb<T>(context: Context, ask: (done: Done<T>) => void, done: Done<T>): void {
  ask((outcome) => {
    if (outcome.ok || outcome.failure.code !== 'HOST_ASLEEP') return done(outcome)
    const { peer, vm } = outcome.failure
    context.rpc.callLocal('peer.wake', { name: peer, why: `${vm} needs it`, dryRun: false }, (begun) => {
      if (!begun.ok) return done(begun)
      const hasEnded = (): boolean =>
        !showSleepJobs(context).some(({ id, state }) => id === begun.value.job && state === 'running')
      until(context.ports.clock, WAKE_MS, hasEnded, () => ask(done), LOOK_MS)
    })
  })
}

export const findStandIn = suspending(findStandInCb)

export const whyNoRoom = suspending(whyNoRoomCb)

export const withWake = <T>(context: Context, ask: () => Routine<T>) =>
  waitFor<T>((done) => withWakeCb<T>(context, (end) => runForCallback(context, ask(), end), done))
