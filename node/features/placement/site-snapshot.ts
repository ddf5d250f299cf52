/** Builds the planner's snapshot of this site, without load figures. */
import type { Host } from '../../placement/filters.ts'
import type { Snapshot } from '../../placement/planner/snapshot.ts'
import { snapshotOf } from '../../placement/snapshots.ts'
import { reachableHosts } from './reachable-hosts.ts'
import { withSleep } from './sleep-snapshot.ts'
import type { Context } from './context.ts'

/**
 * Builds the planner's view (snapshot) of this site, and yields between slices of the work. A host that takes no VMs is
 * `closed`, or `draining` while a plan empties it.
 * @param added Hypothetical hosts to add to the site.
 */
export function* snapshotting(context: Context, added: readonly Host[] = []): Generator<void, Snapshot> {
  const { state } = context.agreement.site
  const open = Object.values(state.plans ?? {}).filter(({ endedMs }) => endedMs === undefined)
  const drained = new Set(open.map(({ drains }) => drains))
  // A host whose status sample has not arrived gets no list of abilities (`published`), so that it is not refused for
  // lacking them. Each move checks its destination anyway.
  const all = reachableHosts(context).map(({ published, ...host }) =>
    published && (published.abilities ?? context.observation.sample(host.id)) ? { ...host, published } : host,
  )
  const { hosts, vms } = yield* snapshotOf(state, [...all, ...added])
  yield
  return withSleep(context, {
    vms,
    hosts: hosts.map((host) => (drained.has(host.id) ? { ...host, state: 'draining' } : host)),
  })
}
