/**
 * Checks that what a host has applied is never undone. A recovered log may lose commands, but a command that has
 * reached the grant stays in effect until another command changes the same property.
 */
import { specOf } from '../../../node/vm/spec/stored-spec.ts'
import { compareEpochs } from '../../../protocols/epoch.ts'
import type { Grant } from '../../../storage/records.ts'
import type { SimHost } from '../../host.ts'
import { type Aspects, aspectsOf } from '../aspects.ts'
import type { Flag, Orders } from '../orders.ts'
import type { Shops } from '../shops.ts'
import { allows, isDrill } from './changes.ts'

/**
 * A grant with the VM's properties in it, and for each property the time at which the host applied its present value.
 */
type Seen = { readonly grant: Grant; readonly aspects: Aspects; readonly appliedMs: Map<string, number> }

export class Applied {
  readonly #shops: Shops
  readonly #orders: Orders
  readonly #flag: Flag
  readonly #seen = new Map<string, Seen>()
  /** The time at which each generation of a site's log first appeared on a host. */
  readonly #begunMs = new Map<number | undefined, number>()

  constructor(shops: Shops, orders: Orders, flag: Flag) {
    this.#shops = shops
    this.#orders = orders
    this.#flag = flag
  }

  look(): void {
    for (const host of this.#shops.cluster.hosts) {
      if (host.node === undefined) continue
      const { agreement, vms } = host.node.context
      if (!this.#begunMs.has(agreement.site.generation))
        this.#begunMs.set(agreement.site.generation, this.#shops.world.nowMs)
      for (const grant of vms.grants()) this.#check(host, grant)
    }
  }

  #check(host: SimHost, grant: Grant): void {
    const id = `${host.terms.name} ${grant.vm}`
    const before = this.#seen.get(id)
    if (before?.grant === grant || isDrill(grant)) return
    const aspects = aspectsOf({ host, record: grant, spec: specOf(grant) })
    const appliedMs = before?.appliedMs ?? new Map<string, number>()
    this.#seen.set(id, { grant, aspects, appliedMs })
    if (before === undefined) return
    const isOfAnotherLog =
      grant.generation !== before.grant.generation && compareEpochs(grant.epoch, before.grant.epoch) === 0
    for (const key of Object.keys({ ...before.aspects, ...aspects })) {
      const from = before.aspects[key] ?? ''
      const to = aspects[key] ?? ''
      if (from === to) continue
      // An operator's command that went into the recovered Raft log justifies a change, even if the host applied a
      // command of the old log later.
      const sinceMs = Math.min(appliedMs.get(key) ?? 0, this.#begunMs.get(grant.generation) ?? 0)
      const isAsked = (): boolean =>
        this.#orders.about(grant.vm, sinceMs).some((order) => allows(order, key, to))
      if (isOfAnotherLog && appliedMs.has(key) && !isAsked())
        this.#flag(
          'applied change undone',
          `${host.terms.site}/${grant.name}`,
          `${key} went from "${from}" back to "${to}"`,
        )
      appliedMs.set(key, this.#shops.world.nowMs)
    }
  }
}
