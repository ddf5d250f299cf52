/** The hosts of this site for placement, with what only this peer knows of them. */
import type { PeerId, VmId } from '../../../protocols/ids.ts'
import type { Host } from '../../placement/filters.ts'
import { hostsOf, logsOf } from '../../placement/hosts.ts'
import { portsOf, whyPortTaken } from '../../placement/taken-ports.ts'
import { refusesVms } from '../../state/mesh.ts'
import type { AbilitiesByHost } from './host-abilities.ts'
import { rttMsOf } from './round-trips.ts'
import { whyResting, abilitiesAsleep } from '../../state/sleep.ts'
import { DISK_ALARMS } from '../../observation/history/disk-trend.ts'
import { withSiteArchs } from '../../placement/architectures.ts'
import type { Context } from './context.ts'

/** Those that this peer cannot reach are marked as unavailable. `vm`: as for `hostsOf`. */
export const reachableHosts = (context: Context, learnt?: AbilitiesByHost, vm?: VmId): Host[] =>
  asSeen(context, hostsOf(logsOf(context.agreement), vm), learnt)

/** For a check of rules, which is spared the sums over all VMs: they have nothing committed, and no `vms`. */
export function hostsWithoutLoad(
  context: Context,
  learnt?: AbilitiesByHost,
  site = context.agreement.site.state,
): Host[] {
  const logs = { mesh: context.agreement.mesh.state, site }
  const empty = hostsOf({ ...logs, site: { ...site, vms: {}, reservations: {} } })
  return asSeen(
    context,
    empty.map((host) => ({ ...host, logs })),
    learnt,
  )
}

const asSeen = (context: Context, hosts: readonly Host[], learnt?: AbilitiesByHost): Host[] =>
  withSiteArchs(
    hosts.map((host) => {
      const why = unavailable(context, host.id)
      const sample = context.observation.sample(host.id)?.sample
      const isDiskFull =
        sample !== undefined && sample.diskTotalBytes > 0 && sample.diskFreeBytes < DISK_ALARMS.fullBytes
      const lacksFolder = sample?.unknownDisksFolder !== undefined
      const criticalCheck = sample?.failedChecks?.find(({ state }) => state === 'critical')?.name
      const abilities =
        sample?.abilities ?? learnt?.get(host.id) ?? abilitiesAsleep(context.agreement.site.state, host.id)
      const rttMs = (site: string): number | undefined => rttMsOf(context, host.id, site)
      const published = { abilities, criticalCheck, isDiskFull, lacksFolder, rttMs }
      return { ...host, published, available: why === '', why }
    }),
  )

/** Marks the hosts on which another VM has a port that this one forwards: it would not start there. */
export const withFreePorts = (
  { agreement }: Pick<Context, 'agreement'>,
  hosts: readonly Host[],
  vm: { readonly id?: VmId; readonly spec: string },
): Host[] => {
  if (portsOf(vm).length === 0) return [...hosts]
  const placed = Map.groupBy(Object.values(agreement.site.state.vms), ({ host }) => host)
  return hosts.map((host) => {
    const why = host.available ? whyPortTaken(vm, host.id, placed.get(host.id) ?? []) : undefined
    return why === undefined ? host : { ...host, available: false, why }
  })
}

function unavailable(
  { agreement, config, unconfirmedGrants, observation, succession }: Context,
  host: PeerId,
): string {
  const refusal = refusesVms(agreement.mesh.state, host) || whyResting(agreement.site.state, host)
  if (host === config.identity.peer) {
    // It takes no grant yet, and its log may give way to one that lacks the VM.
    return unconfirmedGrants.whyCatchingUp() === undefined
      ? refusal
      : 'was replaced, and waits for the logs of its groups'
  }
  // This peer recovered the group from a backup. The other hosts follow it only if the group that they know has no leader.
  if (!succession.isSettled(agreement.site.name)) return 'does not follow the recovered group yet'
  if (refusal !== '') return refusal
  const state = observation.liveness.stateOf(host)
  return state === 'alive' || state === 'suspect' ? '' : `is ${state}`
}
