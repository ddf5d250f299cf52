/** Drops the site's record of a fleet that the mesh has deleted, once the fleet's VMs are gone. Runs at a site's leader. */
import { FLEETS_MAX } from '../../../protocols/limits.ts'
import { placedIn } from '../../state/fleets/fleet-vms.ts'
import { fleetNamed } from '../../state/fleets/mesh-fleets.ts'
import type { SiteFleet } from '../../state/fleets/site-fleets.ts'
import { catchUp, proposeSite } from '../../toolkit/logs.ts'
import type { Loop } from '../../toolkit/loops.ts'
import type { Context } from './context.ts'

export const DELETED_FLEETS: Loop<Context> = {
  name: 'deleted-fleets',
  on: 'site-leader',
  due: (context) => findDeleted(context) !== undefined,
  delayMs: 1_000,
  *run(context) {
    // This peer catches up first, because a new fleet would look deleted in a stale copy of the mesh's log.
    yield* catchUp(context, 'mesh')
    const fleet = findDeleted(context)
    if (fleet === undefined) return
    yield* proposeSite(context, { kind: 'fleet-forget', name: fleet.name, version: fleet.version })
    context.observation.publishSoon()
  },
}

/**
 * Finds a deleted fleet whose record can be dropped. A site with signers keeps its records until it has `FLEETS_MAX` of
 * them, because they prevent the replay of old signed revisions, and a deletion is not signed.
 */
function findDeleted({ agreement: { mesh, site }, config }: Context): SiteFleet | undefined {
  const all = Object.values(site.state.fleets ?? {})
  if (config.signers?.length && all.length < FLEETS_MAX) return undefined
  return all.find((fleet) => !fleetNamed(mesh.state, fleet.name) && placedIn(site.state, fleet).length === 0)
}
