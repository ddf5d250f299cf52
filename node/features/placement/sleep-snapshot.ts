/** Adds the sleep state of the hosts to the planner's snapshot. */
import type { Snapshot, SnapshotHost } from '../../placement/planner/snapshot.ts'
import { awakeMin } from '../../placement/needed-hosts.ts'
import { refusesVms } from '../../state/mesh.ts'
import { isWitness } from '../../state/site.ts'
import { needsOf, whyStaysAwake } from './site-needs.ts'
import type { Context } from './context.ts'

export function withSleep(context: Context, snapshot: Snapshot): Snapshot {
  const { observation, ports } = context
  const { mesh, site } = context.agreement
  const { hosts, sleep } = site.state
  if (sleep === undefined) return snapshot
  const needs = needsOf(context)
  const whyStays = whyStaysAwake(context, needs)
  const isUpgraded = observation.versions().length === 1
  const completed = (host: SnapshotHost): SnapshotHost => {
    const record = sleep[host.id]
    if (record === undefined || isWitness(hosts[host.id]) || refusesVms(mesh.state, host.id) !== '')
      return host
    // A host that is being woken counts as asleep. If it counted as closed to new VMs, the planner's next run would
    // wake a second host.
    if (record.state === 'asleep' || record.state === 'waking') return { ...host, state: 'asleep' }
    return {
      ...host,
      maySleep: record.isTested && isUpgraded && whyStays(host.id) === undefined,
      // A host's time awake also restarts after an attempt to sleep was undone, so that the sleep is not tried again at
      // once.
      awakeMs: Math.max(0, ports.clock.wallMs() - record.sinceMs),
    }
  }
  // The planner counts a witness as a host, so the witnesses are added to the minimum of awake hosts.
  const witnesses = snapshot.hosts.filter(({ id, state }) => state === 'awake' && isWitness(hosts[id]))
  return { ...snapshot, hosts: snapshot.hosts.map(completed), awakeMin: awakeMin(needs) + witnesses.length }
}
