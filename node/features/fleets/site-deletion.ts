/** At a site's leader: drops the record of a fleet that the mesh has deleted, once its VMs are gone. */
import { LAST_COPIES } from '../../../protocols/features.ts'
import { FLEETS_MAX } from '../../../protocols/limits.ts'
import { placedIn } from '../../state/fleet-vms.ts'
import { fleetNamed } from '../../state/mesh-fleets.ts'
import type { SiteFleet } from '../../state/site-fleets.ts'
import { catchUp, proposeSite } from '../../toolkit/logs.ts'
import type { Loop } from '../../toolkit/loops.ts'
import type { Context } from './context.ts'

export const DELETED_FLEETS: Loop<Context> = {
  name: 'deleted-fleets',
  on: 'site-leader',
  level: LAST_COPIES,
  due: (context) => findDeleted(context) !== undefined,
  delayMs: 1_000,
  *run(context) {
    // A copy of the mesh's log that is behind lacks new fleets too.
    yield* catchUp(context, 'mesh')
    const fleet = findDeleted(context)
    if (fleet === undefined) return
    yield* proposeSite(context, { kind: 'fleet-forget', name: fleet.name, version: fleet.version })
    context.observation.publishSoon()
  },
}

/** A site with signers keeps its records until it needs the room: they bar old signed revisions, and a deletion has no signature. */
function findDeleted({ agreement: { mesh, site }, config }: Context): SiteFleet | undefined {
  const all = Object.values(site.state.fleets ?? {})
  if (config.signers?.length && all.length < FLEETS_MAX) return undefined
  return all.find((fleet) => !fleetNamed(mesh.state, fleet.name) && placedIn(site.state, fleet).length === 0)
}
