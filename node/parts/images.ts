/**
 * Sets up the components that fetch images from other peers, keep them as long as something needs them, check them, and
 * publish them.
 */
import { type Exempt, ListUpkeep } from '../../migration/block-dedup/list-upkeep.ts'
import { afterListing, type Blocks } from '../../migration/block-dedup/bases.ts'
import type { ImageId, PeerId, VmId } from '../../protocols/ids.ts'
import type { Agreement } from '../cluster/agreement/agreement.ts'
import type { Jobs } from '../toolkit/jobs/jobs.ts'
import type { Rpc } from '../rpc/rpc.ts'
import type { NodeConfig } from '../base/config/node-config.ts'
import { type Pull, Downloads } from '../features/images/store/downloads.ts'
import { type Neighbour, neighboursOf } from '../features/images/store/neighbours.ts'
import { Publications } from '../features/images/store/publications.ts'
import type { Reference } from '../features/images/store/references.ts'
import { Retention } from '../features/images/store/retention.ts'
import type { Moves } from '../features/moves/host/moves.ts'
import { DEFAULT_POOL } from '../../protocols/pools.ts'
import type { DeletedData } from '../features/deletions/host/deleted-data.ts'
import type { Points } from '../features/points/host/points.ts'
import type { Budgets } from '../observation/budgets.ts'
import type { SiteTraffic } from '../observation/site-traffic.ts'
import type { Counters } from '../observation/counters.ts'
import type { Bugs } from '../base/events/bugs.ts'
import type { Ports } from '../ports.ts'
import type { Vms } from '../reconcile/vms.ts'
import { admittedById } from '../state/mesh-index.ts'
import type { Context } from '../toolkit/context.ts'
import { mayFetch, readsAll } from '../toolkit/relations.ts'
import { isAsleep } from '../state/sleep.ts'

type Dependencies = {
  readonly agreement: Agreement
  readonly context: () => Context
  readonly rpc: Rpc
  readonly jobs: Jobs
  readonly bugs: Pick<Bugs, 'report'>
  readonly counts: Counters
  readonly budgets: Budgets
  readonly traffic: Pick<SiteTraffic, 'addOutside'>
  /** Returns the peers that a request can reach, if necessary after a dial. */
  readonly reached: () => PeerId[]
  /** Called when the reported state of a VM has changed. */
  readonly changed: () => void
  /**
   * Returns the component that manages this host's VMs, whose references keep images here. It is a getter because that
   * component fetches images, and so is created later.
   */
  guests(): {
    readonly vms: Vms
    readonly moves: Moves
    readonly points: Points
    readonly deletedData: Pick<DeletedData, 'oldestFirst'>
    references(): Reference[]
    imagesOfVms(isWanted: (vm: VmId) => boolean): Iterable<ImageId>
    outgrown(vm: VmId): readonly ImageId[]
  }
}

/**
 * The longest time that a move waits for the lists of the images' block hashes; the guest runs meanwhile. Half of a
 * guest's memory is blocks of its disks, which the lists identify. Sending those blocks over a slow link would take
 * longer than this wait.
 */
const INDEXED_MS = 30_000

export class Images {
  readonly blocks: Blocks | undefined
  /** Calls `done` when new images have their lists of block fingerprints, or after INDEXED_MS. */
  readonly whenIndexed: (done: () => void) => void
  readonly retention: Retention
  readonly publications: Publications
  readonly pull: Pull
  readonly downloads: Downloads
  readonly #listing: ListUpkeep | undefined

  constructor(config: NodeConfig, ports: Ports, deps: Dependencies) {
    const { peer: self, site } = config.identity
    const { agreement, budgets, counts, jobs, rpc } = deps
    const { transport } = ports
    const siteOf = (peer: PeerId): string | undefined => agreement.mesh.state.peers[peer]?.site
    const isNear = (peer: PeerId): boolean => siteOf(peer) === site
    const isMetered = (peer: PeerId): boolean =>
      !isNear(peer) && admittedById(agreement.mesh.state.peers).get(peer)?.metered === true
    const isSpent = (): boolean => budgets.spent() !== undefined
    // The neighbours are the peers of this site, and only the connected peers of other sites, because a query is no
    // reason to dial over a WAN.
    const neighbours = (): Neighbour[] => {
      const connected = new Set(transport.connected())
      return Object.values(agreement.mesh.state.peers)
        .filter(
          ({ id }) =>
            id !== self &&
            !isAsleep(agreement.site.state, id) &&
            !isMetered(id) &&
            !budgets.spentOn(id) &&
            (connected.has(id) || isNear(id)),
        )
        .map(({ id, site: of }) => ({ peer: id, site: of, rttMs: transport.rttMs(id) }))
    }
    const exempt = (): Exempt => {
      const { isOlder, newest } = this.retention.pointImages()
      const unwanted = new Set([...newest, ...this.downloads.derived()])
      return { isUnwanted: (image) => unwanted.has(image) || isOlder(image), isOutdated: isOlder }
    }
    const listing = ports.blocks && new ListUpkeep({ ...ports, ...ports.blocks, exempt })
    this.#listing = listing
    const blocks = ports.blocks && {
      ...ports.blocks,
      hurryLists: (done: () => void): void => listing?.hurry(done),
      unlisted: (): ImageId[] => [...this.retention.pointImages().newest],
    }
    this.blocks = blocks
    this.whenIndexed = (done) => (blocks ? afterListing(blocks, ports.clock, done, INDEXED_MS) : done())
    // Containers use the disks of the QEMU driver, so that one driver has all base files.
    const [bases] = ports.drivers.all.flatMap((driver) => driver.chunks ?? [])
    this.downloads = new Downloads(
      {
        ...ports,
        ...(this.blocks && { blocks: this.blocks }),
        ...(bases && { bases }),
        imageStored: (image) => listing?.imageStored(image),
        reserveRoom: (image, contentBytes, done) => this.retention.reserveFor(image, contentBytes, done),
        reportBug: (error) => deps.bugs.report('a download', error),
        siteOf,
        isMetered,
        spentOn: budgets.spentOn,
        isSpent,
        mayServe: (peer) => !isSpent() || isNear(peer) || deps.guests().moves.hasGuestWaitingFor(peer),
        mayRead: (peer, image) =>
          image === undefined
            ? readsAll(deps.context(), peer)
            : this.retention.holds.has(peer, image) ||
              mayFetch(deps.context(), peer, image, (isWanted) => deps.guests().imagesOfVms(isWanted)),
        neighbours: () => neighboursOf(site, neighbours()),
      },
      () => transport.connected().toSorted((a, b) => Number(isNear(b)) - Number(isNear(a))),
      isNear,
      budgets,
    )
    this.retention = new Retention(
      {
        ...ports,
        counts,
        disks: ports.drivers.disks,
        downloads: this.downloads,
        storePool: config.storePool ?? DEFAULT_POOL,
        reached: deps.reached,
        changed: deps.changed,
      },
      config.quota,
      rpc,
      () => {
        const { points, vms } = deps.guests()
        return {
          self,
          site,
          agreement,
          jobs,
          vms,
          sparePoints: points,
          deleted: () => deps.guests().deletedData.oldestFirst(),
          pointUsers: (image) => points.holdings.usersOf(image),
          pointsWith: (image) => points.holdings.describeUsers(image),
          points: () =>
            points.holdings.vms().flatMap((vm) => points.holdings.of(vm).map(({ point }) => point)),
          outgrown: (vm) => deps.guests().outgrown(vm),
          imagesOfVms: (isWanted) => deps.guests().imagesOfVms(isWanted),
        }
      },
    )
    this.retention.register(() => deps.guests().references())
    this.pull = this.retention.guard(this.downloads.pull)
    this.publications = new Publications(ports, config.torrentListen, (image) => this.retention.use(image), {
      isMetered: () => budgets.isMetered(),
      isSpent,
      count: (bytes) => deps.traffic.addOutside('images', bytes),
    })
  }

  start(): void {
    this.retention.start()
    this.retention.incomplete.start()
    this.#listing?.start()
    this.publications.start()
  }

  stop(): void {
    this.retention.incomplete.stop()
    this.#listing?.stop()
    this.publications.stop()
    this.downloads.stop()
  }
}
