/**
 * Every metric of a peer, one row each, and their output in Prometheus' text format. docs/reference/metrics.md is printed from METRICS. Names follow
 * promtool's rules: base units, and `_total` for counters. node/features/monitoring/metric-values.ts collects the values.
 */
import { type Done, failed, ok } from '../../protocols/outcome.ts'

type Metric<L = string> = {
  readonly type: 'gauge' | 'counter'
  readonly unit: 'bytes' | 'seconds' | 'ratio' | ''
  readonly labels: readonly L[]
  readonly help: string
}

const metric =
  (type: Metric['type']) =>
  <const L extends string = never>(
    unit: Metric['unit'],
    labels: readonly L[],
    help: string,
  ): Metric<NoInfer<L>> => ({ type, unit, labels, help })
const gauge = metric('gauge')
const counter = metric('counter')

const OF_HOST = ['host', 'site'] as const
const OF_VM = ['vm', 'site', 'host'] as const

const rows = {
  godwit_build_info: gauge('', ['version'], 'Always 1. The label is the version of this peer.'),
  godwit_ready: gauge('', [], '1 once this peer is ready to serve.'),
  godwit_peer_up: gauge(
    '',
    ['peer', 'site'],
    '1 for each admitted peer that is alive as far as this peer can tell, else 0. Absent while it is asleep.',
  ),
  godwit_peer_asleep: gauge('', ['peer', 'site'], '1 for each peer that is asleep.'),
  godwit_peers: gauge('', ['state'], 'Admitted peers by state of membership.'),
  godwit_peer_rtt_seconds: gauge(
    'seconds',
    ['peer'],
    'Smoothed round-trip time to each connected peer; `peer` is site/name where several sites have that name.',
  ),
  godwit_tunnel_path: gauge(
    '',
    ['peer', 'site', 'path'],
    '1 for the path of each tunnel of this host: direct, relayed, mesh or down.',
  ),
  godwit_tunnel_rtt_seconds: gauge('seconds', ['peer', 'site'], 'Last round-trip time through a tunnel.'),
  godwit_tunnel_sent_bytes_total: counter(
    'bytes',
    ['peer', 'site'],
    'Packets of guests that were sent through a tunnel.',
  ),
  godwit_tunnel_received_bytes_total: counter(
    'bytes',
    ['peer', 'site'],
    'Packets of guests that were received through a tunnel.',
  ),
  godwit_tunnel_udp_bytes_total: counter(
    'bytes',
    ['peer', 'site'],
    'WireGuard traffic directly to and from a host, with what is relayed.',
  ),
  godwit_membership_health: gauge(
    '',
    [],
    'Local health by Lifeguard: 0 while the probes of this peer can be trusted, more the less they can.',
  ),
  godwit_sites_cut_off: gauge('', [], 'Sites of which this peer sees no peer alive.'),
  godwit_traffic_month_bytes: gauge(
    'bytes',
    ['purpose'],
    'IP bytes that this peer has sent to other sites and received from them in this month (UTC).',
  ),
  godwit_site_traffic_month_bytes: gauge(
    'bytes',
    ['purpose'],
    'IP bytes that all peers of this site have exchanged with other sites in this month (UTC).',
  ),
  godwit_site_traffic_forecast_bytes: gauge(
    'bytes',
    [],
    'What the traffic of this site will come to by the end of the month; in the first minutes of a host, the bytes so far.',
  ),
  godwit_vms: gauge('', ['state'], 'VMs placed on this peer by state.'),
  godwit_host_cpu_ratio: gauge('ratio', OF_HOST, 'Busy share of the CPUs of a host in the last 10 s.'),
  godwit_host_steal_ratio: gauge(
    'ratio',
    OF_HOST,
    'Share of its CPU time for which a host waited for its own hypervisor.',
  ),
  godwit_host_memory_ratio: gauge('ratio', OF_HOST, 'Used share of the memory of a host.'),
  godwit_host_disk_free_bytes: gauge('bytes', OF_HOST, 'Free space on the file system of the data folder.'),
  godwit_host_disk_size_bytes: gauge('bytes', OF_HOST, 'Size of that file system.'),
  godwit_host_age_seconds: gauge('seconds', OF_HOST, 'Age of what is known of a host and its VMs.'),
  godwit_vm_up: gauge('', OF_VM, '1 while the VM runs, else 0.'),
  godwit_vm_healthy: gauge(
    '',
    OF_VM,
    '1 while the health checks of a VM succeed, 0 while it starts or is unhealthy.',
  ),
  godwit_vm_host_loss_seconds: gauge(
    'seconds',
    OF_VM,
    'Writes that a VM would lose with its host. +Inf means the whole VM, and no value means unknown.',
  ),
  godwit_vm_site_loss_seconds: gauge('seconds', OF_VM, 'The same for the loss of its site.'),
  godwit_vm_replica_age_seconds: gauge(
    'seconds',
    OF_VM,
    'Age of the newest recovery point of a VM that another peer holds.',
  ),
  godwit_vm_backup_age_seconds: gauge(
    'seconds',
    OF_VM,
    'Age of the newest backup of a VM in the repositories of its schedules. +Inf while they fail and have no usable backup.',
  ),
  godwit_vm_drill_age_seconds: gauge(
    'seconds',
    OF_VM,
    'Age of the newest drill of a VM in those repositories. +Inf after a failed drill, and no value before the first.',
  ),
  godwit_vm_unprotected: gauge(
    '',
    OF_VM,
    '1 while a replica of the VM is late, or its recovery points are not made, else 0.',
  ),
  godwit_vm_copy_in_sync: gauge(
    '',
    OF_VM,
    'Of a VM with rpo 0: 1 while its synchronous copy is in sync, else 0.',
  ),
  godwit_vm_armed: gauge('', OF_VM, 'Of a VM with automatic failover: 1 while it is armed, else 0.'),
  godwit_vm_site_armed: gauge(
    '',
    OF_VM,
    'Of a VM with failover to another site: 1 while it is armed, else 0.',
  ),
  godwit_vm_cpu_ratio: gauge(
    'ratio',
    OF_VM,
    'Busy share of the CPUs of a VM in the last 10 s; above 1 when QEMU works besides it.',
  ),
  godwit_vm_steal_ratio: gauge(
    'ratio',
    OF_VM,
    'Share of its CPU time for which a VM waited for a CPU of the host.',
  ),
  godwit_vm_memory_ratio: gauge('ratio', OF_VM, 'Share of the memory of a VM that its host has given to it.'),
  godwit_vm_cpu_seconds_total: counter(
    'seconds',
    OF_VM,
    'CPU time of a VM since it was started on its host.',
  ),
  godwit_vm_disk_read_bytes_total: counter('bytes', OF_VM, 'Data that a VM has read from its disks.'),
  godwit_vm_disk_written_bytes_total: counter('bytes', OF_VM, 'Data that a VM has written to its disks.'),
  godwit_vm_received_bytes_total: counter(
    'bytes',
    OF_VM,
    'Data that a VM has received over its bridges and networks.',
  ),
  godwit_vm_sent_bytes_total: counter(
    'bytes',
    OF_VM,
    'Data that a VM has sent over its bridges and networks.',
  ),
  godwit_host_memory_capacity_bytes: gauge('bytes', [], 'Memory of this host that VMs may use.'),
  godwit_host_memory_committed_bytes: gauge('bytes', [], 'Memory of this host that is assigned to VMs.'),
  godwit_jobs: gauge('', ['state'], 'Jobs of this peer, running and recent, by state.'),
  godwit_loop_failing: gauge(
    '',
    ['loop'],
    '1 while a background loop of this peer has work at which it last failed. `godwit doctor` shows why.',
  ),
  godwit_loop_failures_total: counter(
    '',
    ['loop'],
    'Failures of each background loop that this peer has loaded.',
  ),
  godwit_raft_term: gauge('', ['group'], 'Current Raft term of each group.'),
  godwit_raft_commit_index: gauge('', ['group'], 'Last committed entry of each group.'),
  godwit_raft_applied_index: gauge('', ['group'], 'Last applied entry of each group.'),
  godwit_raft_last_index: gauge('', ['group'], 'Last entry in the log of each group.'),
  godwit_raft_role: gauge('', ['group', 'role'], '1 for the role that this peer has in each group.'),
  godwit_raft_has_leader: gauge('', ['group'], '1 while this peer knows a leader of the group.'),
  godwit_raft_log_damaged: gauge(
    '',
    ['group'],
    '1 while this peer keeps a log of the group that it has quarantined for damage.',
  ),
  godwit_raft_log_unwritable: gauge(
    '',
    ['group'],
    '1 while this peer cannot write the log of the group, because its disk is full or fails.',
  ),
  godwit_raft_feature_level: gauge('', ['group'], 'Feature level of each group.'),
  godwit_raft_halted: gauge(
    '',
    ['group'],
    '1 while this version of godwit cannot apply the log of the group: install a newer one.',
  ),
  godwit_fleet_state: gauge('', ['fleet', 'state'], "1 for the state of each fleet's newest revision."),
  godwit_fleet_stable_revision: gauge('', ['fleet'], 'Number of the stable revision; 0 without one.'),
  godwit_fleet_wave: gauge('', ['fleet'], 'The newest open wave; 0 while nothing is rolled out.'),
  godwit_fleet_sites_updated: gauge(
    '',
    ['fleet'],
    'Sites that run the candidate, or without one the stable revision.',
  ),
  godwit_fleet_sites: gauge(
    '',
    ['fleet', 'state'],
    'Sites by their state, or by their contact unless that is `reachable`.',
  ),
  godwit_frames_bad_total: counter('', ['protocol'], 'Received frames that could not be decoded.'),
  godwit_images_used_bytes: gauge(
    'bytes',
    [],
    'Disk space that images and kept disks of moved VMs use on this peer.',
  ),
  godwit_images_kept_bytes: gauge('bytes', [], 'The part of that space that kept disks of moved VMs use.'),
  godwit_images_quota_bytes: gauge('bytes', [], 'Quota for images and kept disks; +Inf without one.'),
  godwit_images_pinned: gauge('', [], 'Images that are pinned on this peer.'),
  godwit_store_scrubbed_bytes_total: counter(
    'bytes',
    [],
    'Stored data that was read again to find damage by the disk.',
  ),
  godwit_store_damaged_chunks_total: counter(
    '',
    [],
    'Chunks that the disk has damaged. They are fetched again from other peers.',
  ),
  godwit_store_collected_bytes_total: counter(
    'bytes',
    [],
    'Disk space freed by deleting chunks that no image uses.',
  ),
  godwit_gossip_messages_total: counter(
    '',
    ['topic', 'verdict'],
    'Samples and digests received, by verdict: accept, ignore or reject.',
  ),
  godwit_event_loop_longest_turn_seconds: gauge(
    'seconds',
    [],
    'Longest time in the last five minutes for which the peer could not answer or renew a lease. A stop of the whole process may show up to 0.25 s shorter.',
  ),
  godwit_event_loop_delay_seconds: gauge(
    'seconds',
    ['stat'],
    'Delay of the event loop since the last scrape, from the longest turn or the lateness of a timer in each quarter second: mean, p99 and max.',
  ),
  process_resident_memory_bytes: gauge('bytes', [], 'Resident memory of this process.'),
  process_cpu_seconds_total: counter('seconds', [], 'CPU time that this process has used.'),
  process_start_time_seconds: gauge('seconds', [], 'When this process started, since 1970.'),
} as const

export const METRICS: Readonly<Record<MetricName, Metric>> = rows

export type MetricName = keyof typeof rows
type LabelOf<N extends MetricName> = (typeof rows)[N]['labels'][number]

/**
 * The values of all metrics. A metric without labels has a number, and any other has one value for each combination of
 * labels: `{ state: 'alive', value: 3 }`. All metrics are required, so that each documented metric exists.
 */
export type MetricValues = {
  readonly [N in MetricName]: [LabelOf<N>] extends [never]
    ? number
    : readonly ({ readonly [L in LabelOf<N>]: string } & { readonly value: number })[]
}

/** The most series of one metric; further series are left out. This bounds the size of a scrape in a large mesh. */
const SERIES_MAX = 1_024

export function render(values: Partial<MetricValues>, done: Done<string>): void {
  // The first scrape loads prom-client, which saves memory on peers that are never scraped.
  import('prom-client')
    .then(({ Counter, Gauge, Registry }) => {
      const registry = new Registry()
      for (const [name, { type, help, labels }] of Object.entries(METRICS)) {
        const given = values[name as MetricName]
        if (given === undefined) continue
        const terms = { name, help, labelNames: labels, registers: [registry] }
        const made = type === 'counter' ? new Counter(terms) : new Gauge(terms)
        const series = typeof given === 'number' ? [{ value: given }] : given.slice(0, SERIES_MAX)
        for (const { value, ...rest } of series) {
          if (Number.isNaN(value)) continue
          if (made instanceof Gauge) made.set(rest, value)
          // A counter made for one scrape is raised from zero to its value.
          else made.inc(rest, Math.max(0, value))
        }
      }
      return registry.metrics()
    })
    .then(
      (text) => done(ok(text)),
      (error: unknown) => done(failed({ code: 'INTERNAL', why: `metrics: ${String(error).slice(0, 200)}` })),
    )
}
