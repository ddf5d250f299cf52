/**
 * Lists the VMs that `site recover` has brought to their present site, according to the mesh's log. The log forgets a
 * recovery when the VM moves to another site.
 */
import { peersOfSite } from '../../../state/mesh.ts'
import { wayBackTo } from '../../../state/returning-vms.ts'
import { movesHome } from '../../../toolkit/arriving-vms.ts'
import type { Context } from '../context.ts'

export function recoveredVms(context: Context): RecoveredVm[] {
  const { mesh } = context.agreement
  const nameOf = (site: string): string => mesh.state.sites[site]?.name ?? 'a removed site'
  return movesHome(mesh.state).flatMap(({ from, host, name, recovered, to, vm: id, wanted }) => {
    if (recovered === undefined) return []
    const { atMs, lease, lostMs, was } = recovered
    return [
      {
        id,
        name,
        was,
        from: nameOf(from),
        to: nameOf(to),
        host,
        start: wanted === 'running',
        atMs,
        lostMs,
        isAutomatic: lease !== undefined,
        backMs: backSince(context, from),
        isAway: wayBackTo(mesh.state, id, from) !== undefined,
      },
    ]
  })
}

/** Returns since when a site has answered this peer without a break, or undefined if it does not answer. */
function backSince(
  { agreement, config, observation, ports, startedMs }: Context,
  site: string,
): number | undefined {
  const times = peersOfSite(agreement.mesh.state, site).flatMap((peer) => {
    if (peer === config.identity.peer) return ports.clock.nowMs() - startedMs
    const { forMs, reachable } = observation.liveness.reachability(peer)
    return reachable ? forMs : []
  })
  return times.length === 0 ? undefined : ports.clock.wallMs() - Math.max(...times)
}

/** A recovered VM. `from` and `to` are site names, and `was` is the name that the VM had at `from`. */
export type RecoveredVm = {
  readonly id: string
  readonly name: string
  readonly was: string
  readonly from: string
  readonly to: string
  readonly host: string
  readonly start: boolean
  readonly atMs: number
  readonly lostMs: number
  /** Whether the VM was taken over after its lease had ended, so that it cannot run at `from` too. */
  readonly isAutomatic: boolean
  /** The time since which `from` has answered again. */
  readonly backMs?: number | undefined
  /** Whether `site return` would take it to `from`. It would not if this recovery has brought the VM home. */
  readonly isAway: boolean
}
