/**
 * Checks that one broken path between two sites freezes no guest. Its site still reaches the mesh's majority, so its host
 * can end the VM's lease in time, whichever peer leads the mesh.
 */
import { SITE_LEASE_MS } from '../../../protocols/limits.ts'
import { votersOf } from '../../../protocols/raft/configuration.ts'
import { peerOf } from '../../../protocols/raft/member.ts'
import { isQuorum } from '../../../protocols/raft/quorum.ts'
import type { SimHost } from '../../host.ts'
import type { Flag } from '../orders.ts'
import type { Shops, Vm } from '../shops.ts'

/** Another fault excuses a frozen guest for this long, because it may have cost the lease its renewals. */
const EXCUSED_MS = SITE_LEASE_MS + 5_000

export class BrokenPaths {
  readonly #shops: Shops
  readonly #flag: Flag
  /** When each host last had a fault other than a single broken path, or did not run. */
  readonly #troubledMs = new Map<SimHost, number>()

  constructor(shops: Shops, flag: Flag) {
    this.#shops = shops
    this.#flag = flag
  }

  /** @param isStruck Returns whether a host has a fault now. */
  look(isStruck: (host: SimHost) => boolean): void {
    const shops = this.#shops
    const { brokenPaths, cluster, world } = shops
    const up = shops.up()
    for (const host of cluster.hosts)
      if (brokenPaths.size > 1 || !up.includes(host) || (isStruck(host) && !brokenPaths.has(host)))
        this.#troubledMs.set(host, world.nowMs)
    for (const [{ terms }, other] of brokenPaths)
      for (const vm of shops.vms().values()) {
        const beyond = vm.site === other ? terms.site : other
        if ([terms.site, other].includes(vm.site) && isFrozenForSite(vm) && this.#reachesMajority(vm, beyond))
          this.#flag('frozen in reach', vm.address, `only the path to ${beyond} is broken`)
      }
  }

  /** Returns whether the VM's site and all voters are well, and the voters outside the site `beyond` are a majority. */
  #reachesMajority({ host, site }: Vm, beyond: string): boolean {
    const shops = this.#shops
    const mesh = host.node?.context.agreement.mesh
    // After a recovery of the mesh's log, only the holder can end a lease.
    if (mesh === undefined || mesh.generation > 0) return false
    const { configuration } = mesh.status()
    const voters = votersOf(configuration).flatMap((member) => shops.hostOf(peerOf(member)) ?? [])
    const isWell = (each: SimHost): boolean =>
      (this.#troubledMs.get(each) ?? -Infinity) + EXCUSED_MS < shops.world.nowMs
    if (![...shops.cluster.hostsOf(site), ...voters].every(isWell)) return false
    return isQuorum(
      configuration,
      (member) => (shops.hostOf(peerOf(member))?.terms.site ?? beyond) !== beyond,
    )
  }
}

const isFrozenForSite = ({ host, id }: Vm): boolean =>
  host.hypervisor.isFrozen(id) && host.node?.context.pairs.siteHost.markOf(id)?.state === 'waits'
