/** Asks the planner whether a host can be spared, and whether one that sleeps is needed. */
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

/** The largest sleep.timeoutSeconds. A wake fails by that of its host. */
const WAKE_MS = 3_600_000
const LOOK_MS = 500

/** Why the VMs of a host do not fit on the others that are awake. */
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

/** Wakes the host that `request` needs, and repeats it. A job has no command that would do so. */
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
