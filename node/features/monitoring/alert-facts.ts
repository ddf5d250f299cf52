/**
 * Collects the facts for alerts, and decides which of them this peer sends:
 *
 *   a condition of                   is sent by
 *   a site with alert targets        the reachable peer of that site with the lowest id that has targets
 *   any other site, or the mesh      that peer of the watching site: the reachable site with targets that has the lowest id
 *
 * A limited site watches only while it reaches no trusted site with targets, and never reports for another site.
 */
import {
  type Condition,
  conditionsOf,
  isLost,
  isOfVm,
  sourceOf,
} from '../../observation/alerts/conditions.ts'
import type { Duty } from '../../observation/alerts/schedule.ts'
import type { VmView } from '../../rpc/views.ts'
import { peersOfSite, siteNamed } from '../../state/mesh.ts'
import { isLimited } from '../../state/access/site-rights.ts'
import { showMetering } from '../mesh/metering.ts'
import { showFleets } from '../fleets/views.ts'
import { showPeers } from '../mesh/show.ts'
import { showVms, vmViewer } from '../vms/list.ts'
import type { Context } from './context.ts'

const HOUR_MS = 3_600_000

const isHeard = ({ hostState }: VmView): boolean => hostState === 'alive' || hostState === 'suspect'

/** Counts the starts of VMs from the events of all hosts. */
export class VmStarts {
  readonly #starts = new Map<string, { name: string; peer: string; times: readonly number[] }>()

  follow(context: Context): void {
    context.history.follow(({ entry: { atMs, code, params, subject }, peer }) => {
      if (code !== 'vm-started') return
      const times = [...(this.#starts.get(subject)?.times ?? []), atMs].slice(-100)
      this.#starts.set(subject, { name: String(params?.['name'] ?? subject), peer, times })
    })
  }

  since(ms: number, isNear: (peer: string) => boolean): { name: string; count: number }[] {
    for (const [vm, start] of this.#starts) {
      start.times = start.times.filter((at) => at >= ms)
      if (start.times.length === 0) this.#starts.delete(vm)
    }
    return [...this.#starts.values()].flatMap(({ name, peer, times }) =>
      isNear(peer) ? [{ name, count: times.length }] : [],
    )
  }
}

export function alertConditions(context: Context, starts: VmStarts): Condition[] {
  const { agreement, config, observation, ports } = context
  if (config.alerts === undefined) return []
  const { peer: self, site, siteName } = config.identity
  const nowMs = ports.clock.wallMs()
  const ownAheadMs = observation.clockAheadMs()
  const near = new Set(peersOfSite(agreement.mesh.state, site))
  const aheadOf = (peer: string): number | undefined => {
    if (peer === self || ownAheadMs === undefined) return ownAheadMs
    const seen = observation.sample(peer)
    if (seen?.sample.wallMs === undefined) return undefined
    return ownAheadMs + seen.sample.wallMs + seen.ageMs - nowMs
  }
  const sites = coveredSites(context)
  const isFar = ({ site: name }: VmView): boolean =>
    name !== siteName && sites.some((each) => each.name === name)
  const own = Object.values(agreement.site.state.vms).map(vmViewer(context))
  const far = sites.length > 1 ? showVms(context).filter(isFar) : []
  return conditionsOf(
    {
      nowMs,
      site: siteName,
      peers: showPeers(context).map((peer) => ({ ...peer, clockAheadMs: aheadOf(peer.id) })),
      starts: starts.since(nowMs - HOUR_MS, (peer) => near.has(peer)),
      vms: [...own, ...far].filter(isHeard),
      sites: sites.map(({ id, name }) => ({ name, ...showMetering(context, id) })),
      unsavedVolumes: context.backupTurns.volumeFaults(),
      fleets: showFleets(context),
    },
    config.alerts,
  )
}

/** Returns this site and, if it is trusted, the sites without alert targets. */
function coveredSites({ agreement: { mesh }, config, observation }: Context): { id: string; name: string }[] {
  const { site: own } = config.identity
  return Object.values(mesh.state.sites).filter(
    ({ id }) => id === own || (!isLimited(mesh.state, own) && observation.digest(id)?.digest.alerts !== true),
  )
}

/** Returns what this peer does about each condition at present. */
export function alertDuties(context: Context): (condition: Condition) => Duty {
  const { agreement, config, observation } = context
  const isReporter = isSiteReporter(context)
  const isWatcher = isReporter && watchesSites(context)
  const covered = new Set(coveredSites(context).map(({ name }) => name))
  const peers = Map.groupBy(showPeers(context), ({ site }) => site)
  const isSilent = (name: string): boolean =>
    peers.get(name)?.every(isLost) === true ||
    (peers.has(name) && observation.digest(siteNamed(agreement.mesh.state, name)?.id ?? '') === undefined)
  let vms: VmView[] | undefined
  const isUnheard = (address: string): boolean =>
    (vms ??= showVms(context)).some((vm) => `${vm.site}/${vm.name}` === address && !isHeard(vm))
  return (condition) => {
    if (isOfVm(condition) && isUnheard(condition.subject)) return 'unknown'
    const source = sourceOf(condition)
    const isOfFleet = condition.rule === 'fleet-site-behind'
    if (source === config.identity.siteName)
      return (isOfFleet ? isWatcher : isReporter) ? 'reporter' : 'standby'
    if (source !== undefined && isSilent(source)) return 'unknown'
    // The alerts of a site that was removed are resolved by the peer that has sent them.
    const isCovered = source === undefined || isOfFleet || covered.has(source) || !peers.has(source)
    return isWatcher && isCovered ? 'reporter' : 'standby'
  }
}

function isSiteReporter({ agreement, config, observation }: Context): boolean {
  const { peer: self, site } = config.identity
  return peersOfSite(agreement.mesh.state, site).every(
    (peer) =>
      peer >= self ||
      !observation.liveness.reachability(peer).reachable ||
      observation.sample(peer)?.sample.alerts !== true,
  )
}

function watchesSites({ agreement, config, observation }: Context): boolean {
  const { state } = agreement.mesh
  const { site: own } = config.identity
  const rankOf = (site: string): string => `${Number(isLimited(state, site))} ${site}`
  const canWatch = (site: string): boolean =>
    observation.digest(site)?.digest.alerts === true &&
    peersOfSite(state, site).some((peer) => observation.liveness.reachability(peer).reachable)
  return Object.keys(state.sites).every((site) => rankOf(site) >= rankOf(own) || !canWatch(site))
}
