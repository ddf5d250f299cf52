/**
 * Checks that a host has every chunk of each recovery point that it lists. Also checks that a host drops a snapshot, a
 * scheduled point or a replica only in these cases:
 *
 * - an operator has deleted the point, or its VM and this host does not keep that VM for an undelete;
 * - the point's lifetime is over, and it is neither the newest point at the VM's host nor a holder's newest replica;
 * - another host has stored the point in its place.
 */
import { type Holding, imagesIn } from '../../../node/features/points/host/holdings.ts'
import type { ChunkId } from '../../../protocols/ids.ts'
import { comparePoints } from '../../../protocols/points.ts'
import { chunkAt, chunkCount, type Manifest, nextContent } from '../../../storage/images/manifest.ts'
import type { SimHost } from '../../host.ts'
import type { Flag, Orders } from '../orders.ts'
import type { Shops } from '../shops.ts'

/** The shortest lifetime that a command of the chain may give to recovery points. */
export const SHORTEST_KEEP_MS = 20_000

export class Points {
  readonly #shops: Shops
  readonly #orders: Orders
  readonly #flag: Flag
  /** The recovery points that each host listed when its peer last ran, by id. */
  readonly #listed = new Map<SimHost, ReadonlyMap<string, Holding>>()
  /** The highest uptime that each host has had. Points age by that clock, which a power cut sets back. */
  readonly #uptimesMs = new Map<SimHost, number>()
  /** This map records how often a host had deleted data when the chunks of each of its points were last checked. */
  readonly #checkedAt = new WeakMap<Holding, number>()
  /** The chunks of each image are remembered, because reading them for every check takes a tenth of a run. */
  readonly #chunks = new Map<string, readonly ChunkId[]>()
  #snapshots = 0

  constructor(shops: Shops, orders: Orders, flag: Flag) {
    this.#shops = shops
    this.#orders = orders
    this.#flag = flag
  }

  /** Runs after every event, because a snapshot that follows its VM must not be without a host even for a moment. */
  check(): void {
    let snapshots = 0
    for (const { node } of this.#shops.cluster.hosts)
      snapshots += node?.context.points.holdings.snapshots().length ?? 0
    if (snapshots !== this.#snapshots) this.look()
    this.#snapshots = snapshots
  }

  look(): void {
    const before = new Map(this.#listed)
    for (const host of this.#shops.cluster.hosts) {
      const holdings = host.node?.context.points.holdings
      if (holdings === undefined) continue
      const all = holdings.vms().flatMap((vm) => holdings.of(vm))
      this.#listed.set(host, new Map(all.map((holding) => [holding.point.id, holding])))
      this.#uptimesMs.set(host, Math.max(holdings.uptimeMs(), this.#uptimesMs.get(host) ?? 0))
      for (const holding of all)
        if (!this.#isWhole(host, holding)) this.#report(host, 'lacks data of', holding)
    }
    for (const [host, holdings] of before)
      for (const [id, holding] of holdings)
        if (!this.#listed.get(host)?.has(id) && !this.#mayDrop(host, holding))
          this.#report(host, 'has dropped', holding)
  }

  #report({ terms }: SimHost, fault: string, { point, role }: Holding): void {
    this.#flag('lost point', terms.name, `it ${fault} a point of ${point.name} (${role}, ${point.cause})`)
  }

  #isWhole({ chunks, disks, manifests }: SimHost, holding: Holding): boolean {
    const losses = chunks.losses + manifests.losses
    if (this.#checkedAt.get(holding) === losses) return true
    this.#checkedAt.set(holding, losses)
    const { copy, point } = holding
    if (copy !== undefined && !disks.keptCopies().some(({ name }) => name === copy)) return true
    return imagesIn(point).every((image) => {
      const manifest = manifests.peek(image)
      return manifest !== undefined && this.#chunksOf(manifest).every((id) => chunks.peek(id) !== undefined)
    })
  }

  #chunksOf(manifest: Manifest): readonly ChunkId[] {
    const known = this.#chunks.get(manifest.image)
    if (known !== undefined) return known
    const ids: ChunkId[] = []
    for (let at = nextContent(manifest, 0); at < chunkCount(manifest); at = nextContent(manifest, at + 1))
      ids.push(chunkAt(manifest, at) as ChunkId)
    this.#chunks.set(manifest.image, ids)
    return ids
  }

  #mayDrop(host: SimHost, holding: Holding): boolean {
    const { point, role } = holding
    const orders = this.#orders.about(point.vm)
    if (role === 'replica')
      return this.#hasExpired(host, holding) || orders.some(({ command }) => command === 'vm replica delete')
    const isDeleted = this.#shops.vms().get(point.vm)?.record.deleting ?? !this.#shops.vms().has(point.vm)
    const isKept = host.node?.context.vms.deleted().some(({ vm }) => vm === point.vm) === true
    if (role === 'kept' || (isDeleted && !isKept) || this.#orders.mayDestroy(point.vm, 'history', isKept))
      return true
    if (this.#isHandedOver(point.id)) return true
    if (point.snapshot === undefined) return point.cause !== 'schedule' || this.#hasExpired(host, holding)
    // A snapshot may go if no operator has asked for it, or if it belongs to a group of snapshots that has failed.
    const creation = orders.find(
      ({ command, rest }) => command === 'vm snapshot create' && rest[1] === point.snapshot,
    )
    return creation?.end !== 'done' || this.#orders.mayDestroy(point.vm, `snapshot ${point.snapshot}`, isKept)
  }

  /** Returns whether another host has the point. A replica counts only once some host was taken out of service. */
  #isHandedOver(id: string): boolean {
    const roles = [...this.#listed.values()].map((holdings) => holdings.get(id)?.role)
    const hasLeft = this.#orders.all.some(({ command }) => /^peer (drain|sleep|remove)/.test(command))
    return roles.includes('own') || (hasLeft && roles.includes('replica'))
  }

  #hasExpired(host: SimHost, { keepMs = Infinity, point, role, storedMs }: Holding): boolean {
    const ageMs = (this.#uptimesMs.get(host) ?? 0) - storedMs
    if (ageMs < Math.min(keepMs, SHORTEST_KEEP_MS) - SLACK_MS) return false
    if (role === 'own' && host.node?.context.vms.grantOf(point.vm) === undefined) return true
    const others = host.node?.context.points.holdings.of(point.vm) ?? []
    return others.some((other) => other.role === role && comparePoints(other.point, point) > 0)
  }
}

/** The most time for which a peer can have run between the checker's last look and a crash. */
const SLACK_MS = 1_000
