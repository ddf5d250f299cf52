/**
 * Builds the list of this site's hosts for placement, and adds what this peer has observed of them, such as their
 * reachability.
 */
import type { PeerId, VmId } from '../../../protocols/ids.ts'
import type { Host } from '../../placement/filters.ts'
import { hostsOf, logsOf } from '../../placement/hosts.ts'
import { portsOf, whyPortTaken } from '../../placement/taken-ports.ts'
import { refusesVms } from '../../state/mesh.ts'
import type { AbilitiesByHost } from './host-abilities.ts'
import { rttMsOf } from './round-trips.ts'
import { whyResting, abilitiesAsleep } from '../../state/sleep.ts'
import { DISK_ALARMS, hasLessFree } from '../../observation/history/disk-trend.ts'
import { withSiteArchs } from '../../placement/architectures.ts'
import type { Context } from './context.ts'
import { whyNotServing } from '../../observation/host-status.ts'
import { excessIn, excessOf, withExcess } from '../../placement/memory-use.ts'

/**
 * Returns the site's hosts, with unreachable hosts marked as unavailable. `vm` is the VM that is being placed, as in
 * `hostsOf`.
 */
export const reachableHosts = (
  context: Context,
  learnt?: AbilitiesByHost,
  vm?: VmId,
  site = context.agreement.site.state,
): Host[] => asSeen(context, hostsOf({ ...logsOf(context.agreement), site }, vm), learnt)

/**
 * Returns the site's hosts with no committed resources and no `vms`. That is enough for checking placement rules, and
 * avoids summing over all VMs.
 */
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
      const isDiskFull = hasLessFree(sample, DISK_ALARMS.fullBytes)
      const cannotWrite = sample?.writeFault !== undefined
      const lacksFolder = sample?.unknownDisksFolder !== undefined
      const criticalCheck = sample?.failedChecks?.find(({ state }) => state === 'critical')?.name
      const abilities =
        learnt?.get(host.id) ?? sample?.abilities ?? abilitiesAsleep(context.agreement.site.state, host.id)
      const rttMs = (site: string): number | undefined => rttMsOf(context, host.id, site)
      const { state } = context.agreement.site
      const use = {
        excessMiB: excessIn(state, sample),
        excessOf: (vm: VmId) => excessOf(state, vm, (peer) => context.observation.sample(peer)?.sample),
      }
      const published = { abilities, cannotWrite, criticalCheck, isDiskFull, lacksFolder, rttMs, ...use }
      return withExcess({ ...host, published, available: why === '', why })
    }),
  )

/** Marks a host as unavailable if another VM there uses a port that `vm` forwards, because `vm` would not start there. */
export const withFreePorts = (
  { agreement }: Pick<Context, 'agreement'>,
  hosts: readonly Host[],
  vm: { readonly id?: VmId; readonly spec: string },
  site = agreement.site.state,
): Host[] => {
  if (portsOf(vm).length === 0) return [...hosts]
  const placed = Map.groupBy(Object.values(site.vms), ({ host }) => host)
  return hosts.map((host) => {
    const taken = host.available ? whyPortTaken(vm, host.id, placed.get(host.id) ?? []) : undefined
    return taken === undefined ? host : { ...host, available: false, ...taken }
  })
}

/** Returns the hosts as they would be after the drain of one of them has ended, for a dry run. */
export const afterDrain = (context: Context, hosts: readonly Host[], drained: PeerId | null): Host[] =>
  hosts.map((host) => {
    if (host.id !== drained) return host
    const why = unavailable(context, host.id, '')
    return { ...host, available: why === '', why }
  })

function unavailable(
  context: Context,
  host: PeerId,
  whyClosed = refusesVms(context.agreement.mesh.state, host),
): string {
  const { agreement, config, unconfirmedGrants, succession } = context
  const refusal = whyClosed || whyResting(agreement.site.state, host)
  if (host === config.identity.peer) {
    // A peer whose data folder was replaced gets no new VM until it has caught up with its logs. Until then it accepts
    // no grant, and its log may yet be replaced by a log that lacks the VM.
    return unconfirmedGrants.whyCatchingUp() === undefined
      ? refusal
      : 'was replaced, and waits for the logs of its groups'
  }
  // This peer recovered the group from a backup. The other hosts follow it only if the group that they know has no leader.
  if (!succession.isSettled(agreement.site.name)) return 'does not follow the recovered group yet'
  return refusal || (whyNotServing(context, host) ?? '')
}
