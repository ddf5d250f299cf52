/** No address is given twice: a second VM gets one only after the first was deleted. The checker reads every copy of every site's log. */
import type { IssuedAddress } from '../../protocols/networks.ts'
import type { SimHost } from '../host.ts'
import { Violation } from '../scenario.ts'

export class Addresses {
  readonly #checkedAt = new Map<SimHost, string>()
  /** By network and address, then by serial. */
  readonly #holders = new Map<string, Map<number, string>>()
  readonly #buried = new Set<string>()

  /** How many have had more than one holder. */
  get reused(): number {
    return [...this.#holders.values()].filter(({ size }) => size > 1).length
  }

  /** @throws Violation */
  check(host: SimHost): void {
    const site = host.node?.context.agreement.site
    if (site?.state.pool === undefined) return
    const at = `${site.generation} ${site.appliedIndex}`
    if (this.#checkedAt.get(host) === at) return
    this.#checkedAt.set(host, at)
    // One with a name was deleted by force, and may still run.
    for (const { name, vm } of site.state.tombstones ?? []) if (name === undefined) this.#buried.add(vm)
    for (const { addresses = [], id } of Object.values(site.state.vms))
      for (const held of addresses) this.#note(id, held)
  }

  #note(vm: string, { address, network, serial }: IssuedAddress): void {
    const holders = this.#holders.get(network + address) ?? new Map<number, string>()
    for (const [its, other] of holders)
      if (other !== vm && (its === serial || !this.#buried.has(its < serial ? other : vm)))
        throw new Violation('one address', `${other} and ${vm} have ${address}`)
    this.#holders.set(network + address, holders.set(serial, vm))
  }
}
