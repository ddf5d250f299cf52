/** The images that fleets need on this peer. They follow from the logs, so they are safe from pruning before fleets/ is loaded. */
import { type DiskState, imagesOf } from '../../../protocols/disk-state.ts'
import { placedIn } from '../../state/fleet-vms.ts'
import { fleetsOf } from '../../state/mesh-fleets.ts'
import type { SiteState } from '../../state/site.ts'
import type { Context } from './context.ts'
import type { Reference } from './store/references.ts'

/** The stable revisions whose images stay for a rollback, with the present one. */
const STABLE_IMAGES_KEPT = 3

export const fleetReferences = (context: Context): Reference[] => [
  ...ofRevisions(context),
  ...ofMembers(context.agreement.site.state),
]

const ofRevisions = ({ agreement, config }: Context): Reference[] =>
  fleetsOf(agreement.mesh.state).map(({ name, revisions }): Reference => {
    const stable = revisions.filter(({ end }) => end === 'stable').slice(-STABLE_IMAGES_KEPT)
    const kept = revisions.filter(
      (each) =>
        (each.end === undefined || stable.includes(each)) && each.keepers.includes(config.identity.peer),
    )
    return {
      kind: 'fleet',
      name,
      images: [...revisions.map(({ file }) => file.image), ...kept.flatMap(({ images }) => images)],
    }
  })

/** Every host of a site keeps the images of the target, and those for a rollback. */
const ofMembers = (site: SiteState): Reference[] =>
  Object.values(site.fleets ?? {}).flatMap((fleet) => {
    const { images = [] } = JSON.parse(fleet.head.target?.terms ?? '{}') as { images?: DiskState }
    return placedIn(site, fleet).map(({ member }): Reference => ({
      kind: 'fleet',
      name: fleet.name,
      images: imagesOf([...images, ...(member.before?.disks ?? [])]),
    }))
  })
