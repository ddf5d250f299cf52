/** How uneven hosts are: the standard deviation of their shares of memory committed, plus that of their vCPUs per core. */
import { type Host, ranked } from './pieces.ts'

export class Imbalance {
  readonly hosts: readonly Host[]
  readonly #memory = new Spread()
  readonly #cpus = new Spread()

  /** A host that offers nothing, such as a witness, does not count. */
  constructor(hosts: readonly Host[]) {
    this.hosts = hosts.filter(({ limit }) => limit.cpus > 0 && limit.memoryMiB > 0)
  }

  /** The other methods refer to the hosts as they were at the last call of this one. */
  measure(): number {
    return this.#memory.measure(this.hosts, memoryShare) + this.#cpus.measure(this.hosts, cpuShare)
  }

  /** If so much went from one host to another. Takes constant time. */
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

  /** The hosts furthest above and below the mean; `hosts` itself twice if there are no more than that. */
  extremes(count: number): [readonly Host[], readonly Host[]] {
    if (this.hosts.length <= 2 * count) return [this.hosts, this.hosts]
    const order = ranked(
      this.hosts,
      (host) =>
        this.#memory.pull(memoryShare(host), host.perMiB * this.#typicalMiB()) +
        this.#cpus.pull(cpuShare(host), host.perCore),
    )
    return [order.slice(-count), order.slice(0, count)]
  }

  #typicalMiB(): number {
    return (this.#mib ??=
      this.hosts.reduce((all, host) => all + host.memoryMiB, 0) /
      Math.max(
        1,
        this.hosts.reduce((all, host) => all + host.cpus, 0),
      ))
  }
  #mib: number | undefined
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

  /** The deviation after two shares have changed. */
  after(one: number, byOne: number, other: number, byOther: number): number {
    const mean = (this.#sum + byOne + byOther) * this.#perHost
    const variance =
      (this.#squares + byOne * (2 * one + byOne) + byOther * (2 * other + byOther)) * this.#perHost -
      mean * mean
    return variance > 0 ? Math.sqrt(variance) : 0
  }

  /** How fast the deviation grows with a share that grows at this rate. */
  pull(share: number, rate: number): number {
    return (rate * (share - this.#sum * this.#perHost)) / (this.after(0, 0, 0, 0) || 1)
  }
}
