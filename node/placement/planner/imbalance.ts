/**
 * Measures how uneven hosts are: the standard deviation of their shares of memory committed, plus that of their vCPUs
 * per core.
 */
import type { Host } from './pieces.ts'

export class Imbalance {
  readonly hosts: readonly Host[]
  readonly #memory = new Spread()
  readonly #cpus = new Spread()

  /** A host that offers nothing, such as a witness, does not count. */
  constructor(hosts: readonly Host[]) {
    this.hosts = hosts.filter(({ limit }) => limit.cpus > 0 && limit.memoryMiB > 0)
  }

  /**
   * Returns how unevenly the hosts' memory and CPUs are committed at present. The method `after` starts from the hosts
   * as they were at the last call of this method.
   */
  measure(): number {
    return this.#memory.measure(this.hosts, memoryShare) + this.#cpus.measure(this.hosts, cpuShare)
  }

  /**
   * Returns the imbalance that would result if this memory and these CPUs moved between the two hosts. Takes constant
   * time.
   */
  after(from: Host, to: Host, memoryMiB: number, cpus: number): number {
    return (
      this.#memory.after(
        memoryShare(from),
        -memoryMiB * from.perMiB,
        memoryShare(to),
        memoryMiB * to.perMiB,
      ) + this.#cpus.after(cpuShare(from), -cpus * from.perCore, cpuShare(to), cpus * to.perCore)
    )
  }
}

const memoryShare = (host: Host): number => host.memoryMiB * host.perMiB
const cpuShare = (host: Host): number => host.cpus * host.perCore

class Spread {
  #perHost = 0
  #sum = 0
  #squares = 0

  measure(hosts: readonly Host[], shareOf: (host: Host) => number): number {
    this.#perHost = 1 / Math.max(1, hosts.length)
    this.#sum = 0
    this.#squares = 0
    for (const host of hosts) {
      const share = shareOf(host)
      this.#sum += share
      this.#squares += share * share
    }
    return this.after(0, 0, 0, 0)
  }

  /**
   * Returns the standard deviation of the hosts' committed shares of a resource, after the shares of two hosts have
   * changed by the given amounts.
   */
  after(one: number, byOne: number, other: number, byOther: number): number {
    const mean = (this.#sum + byOne + byOther) * this.#perHost
    const variance =
      (this.#squares + byOne * (2 * one + byOne) + byOther * (2 * other + byOther)) * this.#perHost -
      mean * mean
    return variance > 0 ? Math.sqrt(variance) : 0
  }
}
