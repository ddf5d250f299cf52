/**
 * Computes the current values of a peer's metrics, mostly from the views that operators see. The metrics are declared
 * in observation/metrics.ts.
 */
import type { Done } from '../../../protocols/outcome.ts'
import { PURPOSES } from '../../../protocols/traffic.ts'
import { type Routine, waitFor } from '../../base/routine.ts'
import { type MetricValues, render } from '../../observation/metrics.ts'
import { countBy } from '../../observation/vm-facts.ts'
import { hostLoads } from '../../state/capacity.ts'
import { refreshReplicas } from '../../toolkit/fresh-load.ts'
import type { Context } from './context.ts'
import { type LoadMetric, loadMetrics } from './load-metrics.ts'
import { fleetMetrics } from '../fleets/views.ts'
import { uniqueNameOf } from '../../toolkit/lookup.ts'
import { tunnelMetrics } from '../networks/tunnels.ts'
import { showGroups, showPeers, showStatus } from '../mesh/show.ts'
import { loadOfMesh, ownLoad } from './load.ts'

/** Renders the metrics in Prometheus' text format. With `ofMesh`, they include the hosts and VMs of all peers. */
export const scrape = (context: Context, done: Done<string>, ofMesh = false): void =>
  context.bugs.runner('metrics').run(measure(context, ofMesh), done)

function* measure(context: Context, ofMesh: boolean): Routine<string> {
  if (ofMesh) yield* refreshReplicas(context)
  const loads = ofMesh ? yield* loadOfMesh(context) : ownLoad(context)
  const values = {
    ...metricValues(context),
    ...loadMetrics(context, loads),
  }
  return yield* waitFor((done) => render(values, done))
}

export function metricValues(context: Context): Omit<MetricValues, LoadMetric> {
  const { agreement, config, counts, jobs, ports, vms } = context
  const vitals = ports.vitals()
  const status = showStatus(context)
  const peers = showPeers(context)
  const groups = showGroups(context)
  const byGroup = (value: (group: (typeof groups)[number]) => number): { group: string; value: number }[] =>
    groups.map((group) => ({ group: group.group, value: value(group) }))
  const host = hostLoads(agreement.site.state).find(({ id }) => id === config.identity.peer)
  const { mean, p99, max } = vitals.loopDelaySeconds
  const loops = [...context.loops.failures()]
  const traffic = context.traffic.thisMonth()
  return {
    ...counts.values(),
    ...tunnelMetrics(context),
    ...fleetMetrics(context),
    godwit_build_info: [{ version: config.version, value: 1 }],
    godwit_ready: context.isReady() ? 1 : 0,
    godwit_peer_asleep: peers.flatMap(({ name, site, state }) =>
      state === 'asleep' ? [{ peer: name, site, value: 1 }] : [],
    ),
    godwit_peer_up: peers
      .filter(({ state }) => state !== 'asleep')
      .map(({ name, site, state }) => ({
        peer: name,
        site,
        value: state === 'alive' ? 1 : 0,
      })),
    godwit_peers: tally(peers.map(({ state }) => state)),
    godwit_peer_rtt_seconds: context.observation.liveness.reached().flatMap((peer) => {
      const rttMs = ports.transport.rttMs(peer)
      return rttMs === undefined ? [] : [{ peer: uniqueNameOf(context, peer), value: rttMs / 1_000 }]
    }),
    godwit_membership_health: context.observation.liveness.health,
    godwit_sites_cut_off: status.cutOffFrom.length,
    godwit_traffic_month_bytes: PURPOSES.map((purpose) => ({ purpose, value: traffic.ownBytes[purpose] })),
    godwit_site_traffic_month_bytes: PURPOSES.map((purpose) => ({ purpose, value: traffic.bytes[purpose] })),
    godwit_site_traffic_forecast_bytes: traffic.forecastBytes ?? traffic.totalBytes,
    godwit_vms: tally(vms.grants().map(({ vm }) => vms.view(vm)?.state ?? 'unknown')),
    godwit_images_used_bytes: status.room.usedBytes,
    godwit_images_kept_bytes: status.room.keptBytes,
    godwit_images_quota_bytes: status.room.quotaBytes ?? Infinity,
    godwit_images_pinned: context.retention.pins.list().length,
    godwit_host_memory_capacity_bytes: config.capacity.memoryMiB * 1024 ** 2,
    godwit_host_memory_committed_bytes: (host?.committed.memoryMiB ?? 0) * 1024 ** 2,
    godwit_jobs: tally(jobs.list().map(({ state }) => state)),
    godwit_loop_failing: loops.map(([loop, last]) => ({ loop, value: last?.isFailing ? 1 : 0 })),
    godwit_loop_failures_total: loops.map(([loop, last]) => ({ loop, value: last?.count ?? 0 })),
    godwit_raft_term: byGroup(({ term }) => term),
    godwit_raft_commit_index: byGroup(({ commit }) => commit),
    godwit_raft_applied_index: byGroup(({ applied }) => applied),
    godwit_raft_last_index: byGroup(({ lastIndex }) => lastIndex),
    godwit_raft_role: groups.map(({ group, role }) => ({ group, role, value: 1 })),
    godwit_raft_has_leader: byGroup(({ leader }) => (leader === '' ? 0 : 1)),
    godwit_raft_log_damaged: byGroup(({ damaged }) => (damaged === '' ? 0 : 1)),
    godwit_raft_log_unwritable: byGroup(({ unwritable }) => (unwritable === '' ? 0 : 1)),
    godwit_raft_feature_level: byGroup(({ level }) => level),
    godwit_raft_halted: byGroup(({ halted }) => (halted === '' ? 0 : 1)),
    godwit_event_loop_longest_turn_seconds: vitals.longestTurnSeconds,
    godwit_event_loop_delay_seconds: [
      { stat: 'mean', value: mean },
      { stat: 'p99', value: p99 },
      { stat: 'max', value: max },
    ],
    process_resident_memory_bytes: vitals.residentBytes,
    process_cpu_seconds_total: vitals.cpuSeconds,
    process_start_time_seconds: vitals.startSeconds,
  }
}

const tally = (states: readonly string[]): { state: string; value: number }[] =>
  [...countBy(states)].map(([state, value]) => ({ state, value }))
