/** Runs the fleets of a site while this peer leads it. Every host keeps the images that they need, for the way back too. */
import { imagesOf } from '../../../protocols/disk-state.ts'
import { FLEETS, LAST_COPIES } from '../../../protocols/features.ts'
import { FLEETS_MAX } from '../../../protocols/limits.ts'
import { attempt, type Routine } from '../../base/routine.ts'
import { SingleFlight } from '../../base/single-flight.ts'
import { Tasks } from '../../base/tasks.ts'
import { fleetNamed } from '../../state/mesh-fleets.ts'
import type { SiteFleet } from '../../state/site-fleets.ts'
import type { SiteState } from '../../state/site.ts'
import { catchUp, proposeSite } from '../../toolkit/logs.ts'
import type { Reference } from '../images/store/references.ts'
import { targetOf } from './rules/members.ts'
import { FleetAtSite } from './site-fleet.ts'
import { placedIn } from '../../state/fleet-vms.ts'
import type { Context } from './context.ts'

/** Between two attempts to drop the record of a deleted fleet. */
const FORGET_MS = 1_000

export class SiteFleets {
  readonly #context: Context
  readonly #fleets = new Map<string, FleetAtSite>()
  readonly #work = new SingleFlight()
  #tasks: Tasks | undefined

  constructor(context: Context) {
    this.#context = context
    context.retention.register(() => referencesIn(context.agreement.site.state))
  }

  stop(): void {
    for (const fleet of this.#fleets.values()) fleet.stop()
    this.#fleets.clear()
    this.#tasks?.stop()
    this.#tasks = undefined
  }

  update(): void {
    const { mesh, site } = this.#context.agreement
    if (site.role !== 'leader' || site.level < FLEETS || !this.#context.isReady()) return this.stop()
    const names = Object.keys({ ...mesh.state.fleets, ...site.state.fleets })
    for (const [name, fleet] of this.#fleets) {
      if (names.includes(name)) continue
      fleet.stop()
      this.#fleets.delete(name)
    }
    for (const name of names) {
      const fleet = this.#fleets.get(name) ?? new FleetAtSite(this.#context, name)
      this.#fleets.set(name, fleet)
      fleet.update()
    }
    if (this.#deleted() === undefined) return
    this.#tasks ??= new Tasks(this.#context.ports.clock)
    this.#tasks.soon('forget', FORGET_MS, () => {
      const runner = this.#context.bugs.runner('the deletion of a fleet')
      this.#work.run('forget', (done) => runner.run(this.#forget(), done))
      this.update()
    })
  }

  /** A site with signers keeps its records until it needs the room: they bar old signed revisions, and a deletion has no signature. */
  #deleted(): SiteFleet | undefined {
    const {
      agreement: { mesh, site },
      config,
    } = this.#context
    const all = Object.values(site.state.fleets ?? {})
    if (site.level < LAST_COPIES || (config.signers?.length && all.length < FLEETS_MAX)) return undefined
    return all.find(
      (fleet) => !fleetNamed(mesh.state, fleet.name) && placedIn(site.state, fleet).length === 0,
    )
  }

  /** A copy of the mesh's log that is behind lacks new fleets too. */
  *#forget(): Routine {
    const context = this.#context
    yield* catchUp(context, 'mesh')
    const fleet = this.#deleted()
    if (fleet === undefined) return
    yield* attempt(proposeSite(context, { kind: 'fleet-forget', name: fleet.name, version: fleet.version }))
    context.observation.publishSoon()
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
