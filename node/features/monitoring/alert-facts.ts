/**
 * Collects the facts for alerts, and decides whether this peer sends the alerts of its site. The sender is the
 * reachable peer with the lowest id that has alerts configured. One site, which is chosen in the same way, also watches
 * the other sites.
 */
import { type Condition, conditionsOf } from '../../observation/alerts/conditions.ts'
import { peersOfSite } from '../../state/mesh.ts'
import { showMetering } from '../mesh/metering.ts'
import { showFleets } from '../fleets/views.ts'
import { showPeers } from '../mesh/show.ts'
import { vmViewer } from '../vms/list.ts'
import type { Context } from './context.ts'

const HOUR_MS = 3_600_000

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
  const isWatcher = watchesSites(context)
  return conditionsOf(
    {
      nowMs,
      site: siteName,
      peers: showPeers(context).map((peer) => ({ ...peer, clockAheadMs: aheadOf(peer.id) })),
      starts: starts.since(nowMs - HOUR_MS, (peer) => near.has(peer)),
      vms: Object.values(agreement.site.state.vms)
        .map(vmViewer(context))
        .filter(({ hostState }) => hostState === 'alive' || hostState === 'suspect'),
      sites: Object.values(agreement.mesh.state.sites)
        .filter(({ id }) => id === site || (isWatcher && observation.digest(id)?.digest.alerts !== true))
        .map(({ id, name }) => ({ name, ...showMetering(context, id) })),
      watchesSites: isWatcher,
      fleets: isWatcher ? showFleets(context) : [],
    },
    config.alerts,
  )
}

export function isAlertReporter({ agreement, config, observation }: Context): boolean {
  const { peer: self, site } = config.identity
  return peersOfSite(agreement.mesh.state, site).every(
    (peer) =>
      peer >= self ||
      !observation.liveness.reachability(peer).reachable ||
      observation.sample(peer)?.sample.alerts !== true,
  )
}

function watchesSites({ agreement, config, observation }: Context): boolean {
  const { mesh } = agreement
  const { site: own } = config.identity
  const isReachable = (site: string): boolean =>
    peersOfSite(mesh.state, site).some((peer) => observation.liveness.reachability(peer).reachable)
  return Object.keys(mesh.state.sites).every(
    (site) => site >= own || observation.digest(site)?.digest.alerts !== true || !isReachable(site),
  )
}
