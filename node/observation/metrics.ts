/**
 * Every metric of a peer, one row each, and their output in Prometheus' text format. docs/METRICS.md is printed from METRICS. Names follow
 * promtool's rules: base units, and `_total` for counters. node/api/metric-values.ts collects the values.
 */
import type { Registry } from 'prom-client'
import { type Done, failed, ok } from '../../protocols/outcome.ts'

type Metric = {
  readonly type: 'gauge' | 'counter'
  readonly unit: 'bytes' | 'seconds' | 'ratio' | ''
  readonly help: string
  readonly labels: readonly string[]
}

const rows = {
  godwit_build_info: {
    type: 'gauge',
    unit: '',
    help: 'Always 1. The label is the version of this peer.',
    labels: ['version'],
  },
  godwit_ready: { type: 'gauge', unit: '', help: '1 once this peer is ready to serve.', labels: [] },
  godwit_peer_up: {
    type: 'gauge',
    unit: '',
    help: '1 for each admitted peer that is alive as far as this peer can tell, else 0.',
    labels: ['peer', 'site'],
  },
  godwit_peers: {
    type: 'gauge',
    unit: '',
    help: 'Admitted peers by state of membership.',
    labels: ['state'],
  },
  godwit_peer_rtt_seconds: {
    type: 'gauge',
    unit: 'seconds',
    help: 'Smoothed round-trip time to each connected peer; `peer` is site/name where several sites have that name.',
    labels: ['peer'],
  },
  godwit_membership_health: {
    type: 'gauge',
    unit: '',
    help: 'Local health by Lifeguard: 0 while the probes of this peer can be trusted, more the less they can.',
    labels: [],
  },
  godwit_sites_cut_off: {
    type: 'gauge',
    unit: '',
    help: 'Sites of which this peer sees no peer alive.',
    labels: [],
  },
  godwit_vms: { type: 'gauge', unit: '', help: 'VMs placed on this peer by state.', labels: ['state'] },
  godwit_host_cpu_ratio: {
    type: 'gauge',
    unit: 'ratio',
    help: 'Busy share of the CPUs of a host in the last 10 s.',
    labels: ['host', 'site'],
  },
  godwit_host_steal_ratio: {
    type: 'gauge',
    unit: 'ratio',
    help: 'Share of its CPU time for which a host waited for its own hypervisor.',
    labels: ['host', 'site'],
  },
  godwit_host_memory_ratio: {
    type: 'gauge',
    unit: 'ratio',
    help: 'Used share of the memory of a host.',
    labels: ['host', 'site'],
  },
  godwit_host_disk_free_bytes: {
    type: 'gauge',
    unit: 'bytes',
    help: 'Free space on the file system of the data folder.',
    labels: ['host', 'site'],
  },
  godwit_host_disk_size_bytes: {
    type: 'gauge',
    unit: 'bytes',
    help: 'Size of that file system.',
    labels: ['host', 'site'],
  },
  godwit_host_age_seconds: {
    type: 'gauge',
    unit: 'seconds',
    help: 'Age of what is known of a host and its VMs.',
    labels: ['host', 'site'],
  },
  godwit_vm_up: {
    type: 'gauge',
    unit: '',
    help: '1 while the VM runs, else 0.',
    labels: ['vm', 'site', 'host'],
  },
  godwit_vm_cpu_ratio: {
    type: 'gauge',
    unit: 'ratio',
    help: 'Busy share of the CPUs of a VM in the last 10 s; above 1 when QEMU works besides it.',
    labels: ['vm', 'site', 'host'],
  },
  godwit_vm_steal_ratio: {
    type: 'gauge',
    unit: 'ratio',
    help: 'Share of its CPU time for which a VM waited for a CPU of the host.',
    labels: ['vm', 'site', 'host'],
  },
  godwit_vm_memory_ratio: {
    type: 'gauge',
    unit: 'ratio',
    help: 'Share of the memory of a VM that its host has given to it.',
    labels: ['vm', 'site', 'host'],
  },
  godwit_vm_cpu_seconds_total: {
    type: 'counter',
    unit: 'seconds',
    help: 'CPU time of a VM since it was started on its host.',
    labels: ['vm', 'site', 'host'],
  },
  godwit_vm_disk_read_bytes_total: {
    type: 'counter',
    unit: 'bytes',
    help: 'Data that a VM has read from its disks.',
    labels: ['vm', 'site', 'host'],
  },
  godwit_vm_disk_written_bytes_total: {
    type: 'counter',
    unit: 'bytes',
    help: 'Data that a VM has written to its disks.',
    labels: ['vm', 'site', 'host'],
  },
  godwit_vm_received_bytes_total: {
    type: 'counter',
    unit: 'bytes',
    help: 'Data that a VM has received over its bridges.',
    labels: ['vm', 'site', 'host'],
  },
  godwit_vm_sent_bytes_total: {
    type: 'counter',
    unit: 'bytes',
    help: 'Data that a VM has sent over its bridges.',
    labels: ['vm', 'site', 'host'],
  },
  godwit_host_memory_capacity_bytes: {
    type: 'gauge',
    unit: 'bytes',
    help: 'Memory of this host that VMs may use.',
    labels: [],
  },
  godwit_host_memory_committed_bytes: {
    type: 'gauge',
    unit: 'bytes',
    help: 'Memory of this host that is assigned to VMs.',
    labels: [],
  },
  godwit_jobs: {
    type: 'gauge',
    unit: '',
    help: 'Jobs of this peer, running and recent, by state.',
    labels: ['state'],
  },
  godwit_raft_term: { type: 'gauge', unit: '', help: 'Current Raft term of each group.', labels: ['group'] },
  godwit_raft_commit_index: {
    type: 'gauge',
    unit: '',
    help: 'Last committed entry of each group.',
    labels: ['group'],
  },
  godwit_raft_applied_index: {
    type: 'gauge',
    unit: '',
    help: 'Last applied entry of each group.',
    labels: ['group'],
  },
  godwit_raft_last_index: {
    type: 'gauge',
    unit: '',
    help: 'Last entry in the log of each group.',
    labels: ['group'],
  },
  godwit_raft_role: {
    type: 'gauge',
    unit: '',
    help: '1 for the role that this peer has in each group.',
    labels: ['group', 'role'],
  },
  godwit_raft_has_leader: {
    type: 'gauge',
    unit: '',
    help: '1 while this peer knows a leader of the group.',
    labels: ['group'],
  },
  godwit_raft_log_damaged: {
    type: 'gauge',
    unit: '',
    help: '1 while this peer keeps a quarantined log of the group, which was damaged or replaced.',
    labels: ['group'],
  },
  godwit_raft_log_unwritable: {
    type: 'gauge',
    unit: '',
    help: '1 while this peer cannot write the log of the group, because its disk is full or fails.',
    labels: ['group'],
  },
  godwit_raft_feature_level: {
    type: 'gauge',
    unit: '',
    help: 'Feature level of each group.',
    labels: ['group'],
  },
  godwit_raft_halted: {
    type: 'gauge',
    unit: '',
    help: '1 while this version of godwit cannot apply the log of the group: install a newer one.',
    labels: ['group'],
  },
  godwit_frames_bad_total: {
    type: 'counter',
    unit: '',
    help: 'Received frames that could not be decoded.',
    labels: ['protocol'],
  },
  godwit_images_used_bytes: {
    type: 'gauge',
    unit: 'bytes',
    help: 'Disk space that images and kept copies of moved VMs use on this peer.',
    labels: [],
  },
  godwit_images_kept_bytes: {
    type: 'gauge',
    unit: 'bytes',
    help: 'The part of that space that kept copies of moved VMs use.',
    labels: [],
  },
  godwit_images_quota_bytes: {
    type: 'gauge',
    unit: 'bytes',
    help: 'Quota for images and kept copies; +Inf without one.',
    labels: [],
  },
  godwit_images_pinned: { type: 'gauge', unit: '', help: 'Images that are pinned on this peer.', labels: [] },
  godwit_store_scrubbed_bytes_total: {
    type: 'counter',
    unit: 'bytes',
    help: 'Stored data that was read again to find damage by the disk.',
    labels: [],
  },
  godwit_store_damaged_chunks_total: {
    type: 'counter',
    unit: '',
    help: 'Chunks that the disk has damaged. They are fetched again from other peers.',
    labels: [],
  },
  godwit_store_collected_bytes_total: {
    type: 'counter',
    unit: 'bytes',
    help: 'Disk space freed by deleting chunks that no image uses.',
    labels: [],
  },
  godwit_gossip_messages_total: {
    type: 'counter',
    unit: '',
    help: 'Samples and digests received, by verdict: accept, ignore or reject.',
    labels: ['topic', 'verdict'],
  },
  godwit_event_loop_delay_seconds: {
    type: 'gauge',
    unit: 'seconds',
    help: 'Delay of the event loop since the last scrape: mean, p99 and max.',
    labels: ['stat'],
  },
  process_resident_memory_bytes: {
    type: 'gauge',
    unit: 'bytes',
    help: 'Resident memory of this process.',
    labels: [],
  },
  process_cpu_seconds_total: {
    type: 'counter',
    unit: 'seconds',
    help: 'CPU time that this process has used.',
    labels: [],
  },
  process_start_time_seconds: {
    type: 'gauge',
    unit: 'seconds',
    help: 'When this process started, since 1970.',
    labels: [],
  },
} as const satisfies Record<string, Metric>

export const METRICS: Readonly<Record<MetricName, Metric>> = rows

export type MetricName = keyof typeof rows
type LabelOf<N extends MetricName> = (typeof rows)[N]['labels'][number]

/**
 * A number for a metric without labels, else one value for each combination of labels: `{ state: 'alive', value: 3 }`. All metrics are
 * required, so that each documented one exists.
 */
export type MetricValues = {
  readonly [N in MetricName]: [LabelOf<N>] extends [never]
    ? number
    : readonly ({ readonly [L in LabelOf<N>]: string } & { readonly value: number })[]
}

/** Series of one metric; the rest is left out. It bounds the size of a scrape in a large mesh. */
const SERIES_MAX = 1_024

export function render(values: Partial<MetricValues>, done: Done<string>): void {
  // Loaded by the first scrape, to save memory on peers without one.
  import('prom-client')
    .then(({ Counter, Gauge, Registry }) => {
      const registry: Registry = new Registry()
      for (const [name, { type, help, labels }] of Object.entries(METRICS)) {
        const given = values[name as MetricName]
        if (given === undefined) continue
        const terms = { name, help, labelNames: labels, registers: [registry] }
        const set = adder(type === 'counter' ? new Counter(terms) : new Gauge(terms))
        for (const { value, ...rest } of typeof given === 'number'
          ? [{ value: given }]
          : given.slice(0, SERIES_MAX)) {
          if (!Number.isNaN(value)) set(rest, value)
        }
      }
      return registry.metrics()
    })
    .then(
      (text) => done(ok(text)),
      (error: unknown) => done(failed({ code: 'INTERNAL', why: `metrics: ${String(error).slice(0, 200)}` })),
    )
}

type Labels = Readonly<Record<string, string>>

/** A counter made for one scrape is raised from zero to its value. */
function adder(
  metric: { inc(labels: Labels, value: number): void } & { set?(labels: Labels, value: number): void },
) {
  return (labels: Labels, value: number): void => {
    if (metric.set === undefined) metric.inc(labels, Math.max(0, value))
    else metric.set(labels, value)
  }
}
