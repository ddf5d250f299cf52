/**
 * Checks that no network address is assigned twice: a second VM gets an address only after the first VM was deleted.
 * The checker reads every copy of every site's log.
 */
import type { IssuedAddress } from '../../protocols/networks.ts'
import type { SimHost } from '../host.ts'
import { Violation } from '../scenario.ts'

export class Addresses {
  readonly #checkedAt = new Map<SimHost, string>()
  /** The VMs that have held each address, keyed by network and address, and then by the serial of the assignment. */
  readonly #holders = new Map<string, Map<number, string>>()
  readonly #buried = new Set<string>()

  /** Returns the number of addresses that have had more than one holder. */
  get reused(): number {
    return [...this.#holders.values()].filter(({ size }) => size > 1).length
  }

  /**
   * Checks the addresses in a host's copy of its site's log.
   * @throws Violation
   */
  check(host: SimHost): void {
    const site = host.node?.context.agreement.site
    if (site?.state.pool === undefined) return
    const at = `${site.generation} ${site.appliedIndex}`
    if (this.#checkedAt.get(host) === at) return
    this.#checkedAt.set(host, at)
    // A VM's tombstone that includes its name does not free its network address, because that VM was deleted by force
    // and may still run.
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
