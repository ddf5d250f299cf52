/** Asks the planner whether a host can be spared, and whether one that sleeps is needed. */
import type { PeerId } from '../../../protocols/ids.ts'
import type { Host, PlaceRequest } from '../../placement/filters.ts'
import { planning } from '../../placement/planner/plan.ts'
import { DEFAULT_POLICY } from '../../placement/planner/policy.ts'
import type { HostState, SnapshotHost } from '../../placement/planner/snapshot.ts'
import { type Plan, reasonText } from '../../placement/planner/steps.ts'
import { inSlices } from '../../placement/slices.ts'
import type { Context } from '../context.ts'
import { snapshotting } from '../placement/site-snapshot.ts'
import type { Failure } from '../../../protocols/errors.ts'
import { place } from '../../placement/place.ts'
import { isResting, sleepStateOf, whyResting } from '../../state/sleep.ts'
import { uniqueNameOf } from '../lookup.ts'

/** Why the VMs of a host do not fit on the others that are awake. */
export function whyNoRoom(context: Context, host: PeerId, done: (why: string | undefined) => void): void {
  const stateOf = ({ id, state }: SnapshotHost): HostState =>
    id === host ? 'draining' : state === 'awake' ? state : 'closed'
  planHosts(context, stateOf, ({ unmet: [first] }) => done(first && reasonText(first.reason)))
}

/** A host that sleeps, and that the VMs of these lost ones need. */
export function findStandIn(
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
  context: Context,
  request: PlaceRequest,
  hosts: readonly Host[],
): Failure | undefined {
  const { state } = context.agreement.site
  const resting = hosts.flatMap((host) =>
    isResting(state, host.id) && host.why === whyResting(state, host.id)
      ? [{ ...host, available: true, why: '' }]
      : [],
  )
  // One that is being woken anyway comes first.
  for (const some of [resting.filter(({ id }) => sleepStateOf(state, id) === 'waking'), resting]) {
    const placed = some.length > 0 ? place(request, some) : undefined
    if (placed?.ok === true) return hostAsleep(context, placed.host, request.vm)
  }
  return undefined
}

export const hostAsleep = (context: Context, host: PeerId, vm: string): Failure => ({
  code: 'HOST_ASLEEP',
  peer: uniqueNameOf(context, host),
  vm,
})
