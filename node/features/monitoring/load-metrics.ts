/** Builds the load metrics of hosts and VMs, either for this host alone or for all hosts that have answered. */
import type { MetricName, MetricValues } from '../../observation/metrics.ts'
import { type Loads, loadViews } from './load.ts'
import { showPeers } from '../mesh/show.ts'
import { listedVms } from '../vms/list.ts'
import { isInSync } from '../../vm/protection/copy-advice.ts'
import { type Loss, lostSeconds } from '../../vm/protection/loss.ts'
import type { Context } from './context.ts'

export type LoadMetric = Extract<
  MetricName,
  `godwit_vm_${string}` | `godwit_host_${'age' | 'cpu' | 'steal' | 'disk' | 'memory_ratio'}${string}`
>

export function loadMetrics(context: Context, loads: Loads): Pick<MetricValues, LoadMetric> {
  const peers = new Map(showPeers(context).map((peer) => [peer.id, peer]))
  const isOfMesh = loads.size !== 1 || !loads.has(context.config.identity.peer)
  const self = peers.get(context.config.identity.peer)
  const isShown = ({ host, site }: { readonly host: string; readonly site: string }): boolean =>
    isOfMesh || (host === self?.name && site === self.site)
  const ofSites = listedVms(context).filter(({ site }) => isOfMesh || site === self?.site)
  const listed = new Map(ofSites.map((vm) => [vm.id, vm.view()]))
  const views = loadViews(context, loads, [...listed.values()]).filter(isShown)
  const hosts = views.filter(({ kind }) => kind === 'host')
  const vms = views.filter(({ kind }) => kind === 'vm')
  const counters = new Map([...loads.values()].flatMap((load) => Object.entries(load.counters)))
  type View = (typeof views)[number]
  const ofHosts = (value: (host: View) => number | null | undefined) =>
    hosts.map((each) => ({ host: each.host, site: each.site, value: value(each) ?? Number.NaN }))
  const ofVms = (value: (vm: View) => number | null | undefined) =>
    vms.map((each) => ({ vm: each.name, site: each.site, host: each.host, value: value(each) ?? Number.NaN }))
  const ratio = (percent: number | null): number | null => (percent === null ? null : percent / 100)
  const lost = (loss: Loss | undefined): number | undefined =>
    loss && lostSeconds(loss, context.ports.clock.wallMs())
  const backupAge = (id: string, time: 'atMs' | 'drilledMs'): number | undefined => {
    const backups = (listed.get(id)?.copies ?? []).filter(({ kind }) => kind === 'backup')
    // A backup that its writer has not confirmed yet has the time 0.
    const newestMs = Math.max(0, ...backups.map((each) => each[time] ?? 0))
    return newestMs === 0 ? undefined : Math.max(0, context.ports.clock.wallMs() - newestMs) / 1_000
  }
  return {
    godwit_host_cpu_ratio: ofHosts(({ cpu }) => ratio(cpu)),
    godwit_host_steal_ratio: ofHosts(({ steal }) => ratio(steal)),
    godwit_host_memory_ratio: ofHosts(({ memory }) => ratio(memory)),
    godwit_host_disk_free_bytes: ofHosts(({ id }) => peers.get(id)?.diskFreeBytes),
    godwit_host_disk_size_bytes: ofHosts(({ id }) => peers.get(id)?.diskBytes),
    godwit_host_age_seconds: ofHosts(({ ageMs }) => ageMs / 1_000),
    godwit_vm_up: ofVms(({ state }) => Number(state === 'running')),
    godwit_vm_healthy: ofVms(({ id }) => {
      const health = listed.get(id)?.health
      return health && Number(health.state === 'healthy')
    }),
    godwit_vm_host_loss_seconds: ofVms(({ id }) => lost(listed.get(id)?.loss?.host)),
    godwit_vm_site_loss_seconds: ofVms(({ id }) => lost(listed.get(id)?.loss?.site)),
    godwit_vm_replica_age_seconds: ofVms(
      ({ id }) =>
        Math.max(0, context.ports.clock.wallMs() - Date.parse(listed.get(id)?.safeAt ?? '')) / 1_000,
    ),
    godwit_vm_backup_age_seconds: ofVms(
      ({ id }) => backupAge(id, 'atMs') ?? (listed.get(id)?.backupFault && Infinity),
    ),
    godwit_vm_drill_age_seconds: ofVms(({ id }) =>
      listed.get(id)?.backupFault?.kind === 'drill' ? Infinity : backupAge(id, 'drilledMs'),
    ),
    godwit_vm_unprotected: ofVms(({ id }) => Number(listed.get(id)?.unprotected !== undefined)),
    godwit_vm_copy_in_sync: ofVms(({ id }) => {
      const copy = listed.get(id)?.copy
      return copy && Number(isInSync(copy))
    }),
    godwit_vm_armed: ofVms(({ id }) => {
      const copy = listed.get(id)?.copy
      return copy?.isAutomatic === true ? Number(copy.state === 'armed') : undefined
    }),
    godwit_vm_site_armed: ofVms(({ id }) => {
      const mark = listed.get(id)?.siteFailover
      return mark && Number(mark.state === 'armed')
    }),
    godwit_vm_cpu_ratio: ofVms(({ cpu }) => ratio(cpu)),
    godwit_vm_steal_ratio: ofVms(({ steal }) => ratio(steal)),
    godwit_vm_memory_ratio: ofVms(({ memory }) => ratio(memory)),
    godwit_vm_cpu_seconds_total: ofVms(({ id }) => counters.get(id)?.cpuSeconds),
    godwit_vm_disk_read_bytes_total: ofVms(({ id }) => counters.get(id)?.diskReadBytes),
    godwit_vm_disk_written_bytes_total: ofVms(({ id }) => counters.get(id)?.diskWrittenBytes),
    godwit_vm_received_bytes_total: ofVms(({ id }) => counters.get(id)?.receivedBytes),
    godwit_vm_sent_bytes_total: ofVms(({ id }) => counters.get(id)?.sentBytes),
  }
}
