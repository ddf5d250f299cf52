/** Asks the planner whether a host can be spared, and whether a sleeping host is needed. */
import type { Failure } from '../../../protocols/errors.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { must } from '../../../protocols/outcome.ts'
import { attempt, poll, type Routine } from '../../base/routine.ts'
import type { Host, PlaceRequest } from '../../placement/filters.ts'
import { type Circumstances, placeMember } from '../../placement/groups.ts'
import { planning } from '../../placement/planner/plan.ts'
import { DEFAULT_POLICY } from '../../placement/planner/policy.ts'
import type { HostState, SnapshotHost } from '../../placement/planner/snapshot.ts'
import { type Plan, reasonText } from '../../placement/planner/steps.ts'
import { isResting, openJobs, sleepStateOf, whyResting } from '../../state/sleep.ts'
import { askHere } from '../../toolkit/ask.ts'
import { hostAsleep } from '../../toolkit/lookup.ts'
import { runSearch } from './search.ts'
import { snapshotting } from './site-snapshot.ts'
import type { Context } from './context.ts'

/**
 * The longest wait for a wake, which is the largest allowed `sleep.timeoutSeconds`. The wake itself fails earlier, at
 * the timeout of its host.
 */
const WAKE_MS = 3_600_000
const LOOK_MS = 500

/** Returns why the VMs of a host would not fit on the other awake hosts, or `undefined` if they would fit. */
export function* whyNoRoom(context: Context, host: PeerId): Routine<string | undefined> {
  const { unmet } = yield* planHosts(context, ({ id, state }) => {
    if (id === host) return 'draining'
    return state === 'awake' ? state : 'closed'
  })
  return unmet[0] && reasonText(unmet[0].reason)
}

/** Finds a sleeping host that the VMs of the lost hosts need. */
export function* findStandIn(context: Context, lost: readonly PeerId[]): Routine<PeerId | undefined> {
  const { steps } = yield* planHosts(context, ({ id, state }) => (lost.includes(id) ? 'lost' : state))
  return steps[0]?.kind === 'wake' ? steps[0].host : undefined
}

function* planHosts(context: Context, stateOf: (host: SnapshotHost) => HostState): Routine<Plan> {
  const snapshot = yield* runSearch(snapshotting(context))
  const hosts = snapshot.hosts.map((host) => ({ ...host, state: stateOf(host) }))
  return yield* runSearch(planning({ ...snapshot, hosts }, { ...DEFAULT_POLICY, goals: ['hosts'] }))
}

/**
 * Returns HOST_ASLEEP if a sleeping host could take a VM that no awake host takes. The command or plan that gets this
 * failure wakes the host, so a dry run wakes nothing.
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

/**
 * Runs `request`. After HOST_ASLEEP it wakes that host and repeats the request, because inside a job no command line is
 * there to do so.
 */
export function* withWake<T>(context: Context, request: () => Routine<T>): Routine<T> {
  const outcome = yield* attempt(request())
  if (outcome.ok || outcome.failure.code !== 'HOST_ASLEEP') return must(outcome)
  const { peer, vm } = outcome.failure
  const { job } = yield* askHere(context, 'peer.wake', { name: peer, why: `${vm} needs it`, dryRun: false })
  const hasEnded = (): boolean =>
    !Object.values(context.agreement.site.state.sleep ?? {})
      .flatMap(openJobs)
      .some(({ id }) => id === job)
  yield* poll(WAKE_MS, hasEnded, LOOK_MS)
  return yield* request()
}
