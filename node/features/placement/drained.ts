/** Lists the VMs that drains have moved off a host, from the log of its site (node/state/drained.ts). */
import type { PeerId } from '../../../protocols/ids.ts'
import { must } from '../../../protocols/outcome.ts'
import type { Routine } from '../../base/routine.ts'
import { deletedUnder } from '../../state/site.ts'
import { askSite } from '../../toolkit/ask-site.ts'
import { tryToCatchUp } from '../../toolkit/logs.ts'
import { findPeer } from '../../toolkit/lookup.ts'
import type { Context, Handlers } from './context.ts'

export const DRAINED = {
  *'peer.drained'(context, { params: { name } }) {
    const { agreement, config } = context
    const { id, site, siteId } = must(findPeer(context, name === 'self' ? config.identity.peer : name))
    if (siteId !== config.identity.site)
      return yield* askSite(context, { id: siteId, name: site }, 'peer.drained', { name: id })
    yield* tryToCatchUp(context, 'site')
    const { state } = agreement.site
    const vms = (state.drained ?? [])
      .filter(
        ({ from, vm }) => from === id && state.vms[vm]?.host !== id && deletedUnder(state, vm) === undefined,
      )
      .map((each) => ({ id: each.vm, name: each.name, hostId: each.at }))
    const drains = Object.values(state.plans ?? {}).filter((plan) => plan.drains === id)
    // The VMs of ended drains are checked too, because the site's log learns that another site has taken a VM only a
    // moment after the job has ended.
    const isMoving = drains.some(
      ({ endedMs, steps }) =>
        endedMs === undefined || steps.some(({ job, subject }) => state.vms[subject]?.move?.m === job),
    )
    return { vms, isMoving }
  },
} satisfies Handlers

/**
 * Catches up with the mesh's log if a host appears to be drained. A move to the host may directly follow the end of its
 * drain, before the local copy of the log shows that end.
 */
export function* catchUpIfDraining(context: Context, host: PeerId | null | undefined): Routine {
  if (context.agreement.mesh.state.peers[host ?? '']?.draining === true) yield* tryToCatchUp(context, 'mesh')
}
