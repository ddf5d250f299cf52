/**
 * Lists the images that fleets and pins with `--copies` need on this peer. The list is derived from the logs alone, so
 * these images are safe from pruning even before their features are loaded.
 */
import { type DiskState, imagesOf } from '../../../protocols/disk-state.ts'
import { placedIn } from '../../state/fleets/fleet-vms.ts'
import { fleetsOf } from '../../state/fleets/mesh-fleets.ts'
import { pinsKeptBy } from '../../state/mesh-pins.ts'
import type { SiteState } from '../../state/site.ts'
import type { Context } from './context.ts'
import type { Reference } from './store/references.ts'

/** The number of stable revisions whose images are kept for a rollback, including the current revision. */
const STABLE_IMAGES_KEPT = 3

export const meshReferences = (context: Context): Reference[] => [
  ofPins(context),
  ...ofRevisions(context),
  ...ofMembers(context.agreement.site.state),
]

const ofPins = ({ agreement, config }: Context): Reference => ({
  kind: 'pin',
  images: pinsKeptBy(agreement.mesh.state, config.identity.peer).map(({ image }) => image),
})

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

/** Returns the images that every host of a site keeps: the images of the target revision, and the disks for a rollback. */
const ofMembers = (site: SiteState): Reference[] =>
  Object.values(site.fleets ?? {}).flatMap((fleet) => {
    const { images = [] } = JSON.parse(fleet.head.target?.terms ?? '{}') as { images?: DiskState }
    return placedIn(site, fleet).map(({ member }): Reference => ({
      kind: 'fleet',
      name: fleet.name,
      images: imagesOf([...images, ...(member.before?.disks ?? [])]),
    }))
  })
