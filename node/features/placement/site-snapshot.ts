/** This site as the planner reads it, without load. */
import type { Host } from '../../placement/filters.ts'
import type { Snapshot } from '../../placement/planner/snapshot.ts'
import { finish } from '../../placement/planner/work.ts'
import { snapshotOf } from '../../placement/snapshots.ts'
import { reachableHosts } from './reachable-hosts.ts'
import { withSleep } from './sleep-snapshot.ts'
import type { Context } from './context.ts'

/** A host that takes no VMs is `closed`, or `draining` while a plan empties it. `added`: hosts that the site does not have. */
export function* snapshotting(context: Context, added: readonly Host[] = []): Generator<void, Snapshot> {
  const { state } = context.agreement.site
  const open = Object.values(state.plans ?? {}).filter(({ endedMs }) => endedMs === undefined)
  const drained = new Set(open.map(({ drains }) => drains))
  // A host without a sample is not taken for one of an older version: each move asks its destination.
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

/** In one go. The first one parses all specs, which holds the event loop of a large site. */
export const siteSnapshot = (context: Context): Snapshot => finish(snapshotting(context))
