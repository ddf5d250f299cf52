/**
 * Checks that a broken revision of the fleet does not spread beyond its first wave. Every revision has the same first
 * wave, so only one site may ever get a broken revision.
 */
import type { Flag } from '../orders.ts'
import { FLEET, type Shops } from '../shops.ts'

export class Rollouts {
  readonly #shops: Shops
  readonly #flag: Flag
  /** The sites at which a VM has first run a broken system, by the number of the newest revision at that time. */
  readonly #pilots = new Map<number, string>()
  readonly #broken = new Set<string>()

  constructor(shops: Shops, flag: Flag) {
    this.#shops = shops
    this.#flag = flag
  }

  look(): void {
    for (const { host, spec, vm } of this.#shops.guests()) {
      const isBroken = host.disks.isBroken(vm)
      if (!isBroken) this.#broken.delete(vm)
      if (spec.name !== FLEET || this.#broken.has(vm) || !isBroken) continue
      this.#broken.add(vm)
      // A VM that is restored from a recovery point may bring a broken system along, which is not the rollout's fault.
      if (host.disks.renewalOf(vm) === undefined) continue
      const { site } = host.terms
      const revision = host.node?.context.agreement.mesh.state.fleets?.[FLEET]?.revisions.at(-1)?.number ?? 0
      const pilot = this.#pilots.get(revision) ?? site
      this.#pilots.set(revision, pilot)
      if (pilot !== site)
        this.#flag(
          'broken revision spreads',
          `${site}/${FLEET}`,
          `revision ${revision} has failed at ${pilot} before`,
        )
    }
  }
}
