/** The VMs that drains took from a host, as its site's log has them (node/state/drained.ts). */
import { PLACEMENT } from '../../../protocols/features.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { must, refuseIf } from '../../../protocols/outcome.ts'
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
    refuseIf(agreement.site.lacks(PLACEMENT))
    const { state } = agreement.site
    const vms = (state.drained ?? [])
      .filter(
        ({ from, vm }) => from === id && state.vms[vm]?.host !== id && deletedUnder(state, vm) === undefined,
      )
      .map((each) => ({ id: each.vm, name: each.name, hostId: each.at }))
    const drains = Object.values(state.plans ?? {}).filter((plan) => plan.drains === id)
    // The log learns of a take at another site a moment after the job has ended.
    const isMoving = drains.some(
      ({ endedMs, steps }) =>
        endedMs === undefined || steps.some(({ job, subject }) => state.vms[subject]?.move?.m === job),
    )
    return { vms, isMoving }
  },
} satisfies Handlers

/** A move to a host may follow the end of its drain at once, before this peer's copy of the mesh's log has that. */
export function* catchUpIfDraining(context: Context, host: PeerId | null | undefined): Routine {
  if (context.agreement.mesh.state.peers[host ?? '']?.draining === true) yield* tryToCatchUp(context, 'mesh')
}
