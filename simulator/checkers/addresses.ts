/**
 * Checks that no network address is assigned twice: a second VM gets an address only after the first VM was deleted.
 * The checker reads every copy of every site's log.
 */
import { compareEpochs, type Epoch } from '../../protocols/epoch.ts'
import type { IssuedAddress } from '../../protocols/networks.ts'
import type { SimHost } from '../host.ts'
import { Violation } from '../scenario.ts'

type Holder = { readonly vm: string; readonly since: Epoch }

export class Addresses {
  readonly #checkedAt = new Map<SimHost, string>()
  /** The VMs that have held each address, keyed by network and address, and then by the serial of the assignment. */
  readonly #holders = new Map<string, Map<number, Holder>>()
  /** The last epoch under which each VM was deleted. That frees no address which the VM has got after an undelete. */
  readonly #buried = new Map<string, Epoch>()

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
    for (const { epoch, name, vm } of site.state.tombstones ?? [])
      if (name === undefined && !this.#isBuried({ vm, since: epoch })) this.#buried.set(vm, epoch)
    for (const { addresses = [], epoch, id } of Object.values(site.state.vms))
      for (const held of addresses) this.#note({ vm: id, since: epoch }, held)
  }

  #isBuried({ since, vm }: Holder): boolean {
    const epoch = this.#buried.get(vm)
    return epoch !== undefined && compareEpochs(epoch, since) >= 0
  }

  #note(seen: Holder, { address, network, serial }: IssuedAddress): void {
    const holders = this.#holders.get(network + address) ?? new Map<number, Holder>()
    const known = holders.get(serial)
    const holder = known?.vm === seen.vm && compareEpochs(known.since, seen.since) < 0 ? known : seen
    for (const [its, other] of holders)
      if (other.vm !== holder.vm && (its === serial || !this.#isBuried(its < serial ? other : holder)))
        throw new Violation('one address', `${other.vm} and ${holder.vm} have ${address}`)
    this.#holders.set(network + address, holders.set(serial, holder))
  }
}
