/** Runs the fleets of a site while this peer leads it. Every host keeps the images that they need, for the way back too. */
import { imagesOf } from '../../../protocols/disk-state.ts'
import { FLEETS } from '../../../protocols/features.ts'
import { placedIn, targetOf } from '../../fleets/members.ts'
import type { Reference } from '../../images/references.ts'
import type { SiteState } from '../../state/site.ts'
import type { Context } from '../context.ts'
import { FleetAtSite } from './site-fleet.ts'

export class SiteFleets {
  readonly #context: Context
  readonly #fleets = new Map<string, FleetAtSite>()

  constructor(context: Context) {
    this.#context = context
    context.retention.register(() => referencesIn(context.agreement.site.state))
  }

  stop(): void {
    for (const fleet of this.#fleets.values()) fleet.stop()
    this.#fleets.clear()
  }

  update(): void {
    const { mesh, site } = this.#context.agreement
    if (site.role !== 'leader' || site.level < FLEETS || !this.#context.isReady()) return this.stop()
    for (const name of Object.keys({ ...mesh.state.fleets, ...site.state.fleets })) {
      const fleet = this.#fleets.get(name) ?? new FleetAtSite(this.#context, name)
      this.#fleets.set(name, fleet)
      fleet.update()
    }
  }
}

const referencesIn = (site: SiteState): Reference[] =>
  Object.values(site.fleets ?? {}).flatMap((fleet) =>
    placedIn(site, fleet).map(({ member }): Reference => ({
      kind: 'fleet',
      name: fleet.name,
      images: imagesOf([...(targetOf(fleet.head)?.images ?? []), ...(member.before?.disks ?? [])]),
    })),
  )
