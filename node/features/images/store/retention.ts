/**
 * Decides which images stay on this peer. It combines the parts that do the work: what refers to an image
 * (references.ts, pins.ts, holds.ts), which other peers hold it (remote-copies.ts), what deletes images (pruning.ts,
 * kept-copies.ts, garbage-collection.ts), the limit of their size (quota.ts, short-room.ts, deleted-room.ts), and their repair
 * (damaged-images.ts, store-maintenance.ts).
 */
import type { Gateway } from '../../../../migration/torrent/gateway.ts'
import type { Clock } from '../../../../protocols/clock.ts'
import type { Directory } from '../../../../protocols/directory.ts'
import type { Failure } from '../../../../protocols/errors.ts'
import type { ImageId, PeerId, VmId } from '../../../../protocols/ids.ts'
import { FRAME_SHARE } from '../../../../protocols/limits.ts'
import { type Done, failed } from '../../../../protocols/outcome.ts'
import type { Point } from '../../../../protocols/points.ts'
import type { StoreDamage } from '../../../../protocols/telemetry/messages.ts'
import type { ChunkStore, ManifestStore } from '../../../../storage/images/chunk-store.ts'
import type { Store } from '../../../../storage/store.ts'
import { Runner } from '../../../base/routine.ts'
import type { Agreement } from '../../../cluster/agreement/agreement.ts'
import type { Rpc } from '../../../rpc/rpc.ts'
import type { Quota } from '../../../base/config/quota.ts'
import { type Disks, type ImagesByOwner, lookUpDisks, type StoreAccess } from '../../../drivers/disks.ts'
import type { HostFacts } from '../../../observation/history/host-facts.ts'
import { peersOfSite } from '../../../state/mesh.ts'
import type { Jobs } from '../../../toolkit/jobs/jobs.ts'
import type { Downloads, Pull } from './downloads.ts'
import type { Vms } from '../../../reconcile/vms.ts'
import { DamagedImages } from './damaged-images.ts'
import { type Deleted, DeletedRoom } from './deleted-room.ts'
import { GarbageCollection } from './garbage-collection.ts'
import { HeldImages } from './held-images.ts'
import { Holds } from './holds.ts'
import { IncompleteImages } from './incomplete-images.ts'
import { KeptCopies } from './kept-copies.ts'
import { Pins } from './pins.ts'
import { deleteImage, Pruning, type SparePoints } from './pruning.ts'
import { type Reservation, StorageQuota } from './quota.ts'
import {
  describeOwner,
  keptReference,
  mustSurvive,
  type Owners,
  ownersByImage,
  pointImages,
  type PointUsers,
  type Reference,
  type RetentionFacts,
} from './references.ts'
import { RemoteCopies } from './remote-copies.ts'
import { ShortRoom } from './short-room.ts'
import { allVersions } from './versions.ts'
import { uniqueName } from '../../../state/peer-names.ts'
import type { Counters } from '../../../observation/counters.ts'
import type { Events } from '../../../base/events/event-log.ts'
import { StoreMaintenance } from './store-maintenance.ts'
import type { Use } from './references.ts'
import { isTrusted } from '../../../state/access/site-rights.ts'

type Ports = {
  readonly chunks: ChunkStore
  readonly clock: Clock
  readonly counts: Counters
  readonly directory: Directory
  readonly disks: Disks
  readonly downloads: Pick<Downloads, 'damaged' | 'download' | 'hurry' | 'pull'>
  readonly events: Events
  readonly gateway: Gateway
  readonly host: Pick<HostFacts, 'disk' | 'storeDisk' | 'measureStoreDisk'>
  readonly manifests: ManifestStore
  readonly store: Store
  /** The pool that has the chunk store. */
  readonly storePool: string
  /** Returns the reachable peers. */
  reached(): PeerId[]
  /** Called when an image on which a guest has started early is complete. */
  changed(): void
}

/** The other parts of the peer, which tell what refers to images and whether all references are known. */
type Sources = {
  readonly self: PeerId
  readonly site: string
  readonly agreement: Agreement
  readonly jobs: Jobs
  readonly vms: Pick<Vms, 'grants' | 'isSettled'>
  readonly sparePoints: SparePoints
  readonly deleted: () => readonly Deleted[]
  readonly pointUsers: PointUsers
  /** Describes the recovery points that use an image. */
  readonly pointsWith: (image: ImageId) => readonly string[]
  /** Returns all recovery points that this peer holds, the oldest first for each VM. */
  readonly points: () => readonly Point[]
  /** Returns the images that the VM's disks, or its synchronous copy on this host, do not need any more. */
  readonly outgrown: (vm: VmId) => readonly ImageId[]
  readonly imagesOfVms: (isWanted: (vm: VmId) => boolean) => Iterable<ImageId>
}

export class Retention {
  readonly pins: Pins
  readonly holds: Holds
  readonly incomplete: IncompleteImages
  readonly held: HeldImages
  readonly remoteCopies: RemoteCopies
  readonly garbage: GarbageCollection
  readonly pruning: Pruning
  readonly keptCopies: KeptCopies
  readonly deletedRoom: DeletedRoom
  readonly quota: StorageQuota
  readonly shortRoom: ShortRoom
  readonly damage: DamagedImages
  readonly maintenance: StoreMaintenance
  readonly #sources: () => Sources
  readonly #ports: Ports
  readonly #owners: (() => readonly Reference[])[] = []
  /** The images that jobs are using, as one list for each job. */
  readonly #uses = new Set<readonly ImageId[]>()
  /**
   * The images whose deletion is deferred, because references were unknown or a job was using them. The set has at most
   * one entry for each manifest.
   */
  readonly #toDiscard = new Set<ImageId>()

  /** @param sources Called only after all parts of the peer exist. */
  constructor(ports: Ports, quota: Quota | undefined, rpc: Pick<Rpc, 'call'>, sources: () => Sources) {
    this.#ports = ports
    this.#sources = sources
    this.pins = new Pins(ports.store)
    this.holds = new Holds(ports.store)
    this.held = new HeldImages(ports)
    this.remoteCopies = new RemoteCopies(ports, rpc)
    this.garbage = new GarbageCollection(ports)
    const { garbage, remoteCopies } = this
    const tidy = (): void => this.discard([])
    const deleting = { ...ports, facts: this.#facts, garbage, points: () => sources().sparePoints }
    this.pruning = new Pruning({ ...deleting, remoteCopies })
    const deletedRoom = new DeletedRoom({ ...deleting, deleted: () => sources().deleted() })
    this.deletedRoom = deletedRoom
    this.shortRoom = new ShortRoom({ ...deleting, deletedRoom, tidy })
    this.keptCopies = new KeptCopies(ports, this.#facts, this.remoteCopies)
    const disk = (): { totalBytes: number; freeBytes: number } =>
      ports.host.storeDisk?.() ?? ports.host.disk()
    const measureDisk = ports.host.measureStoreDisk ?? ((done) => done())
    this.quota = new StorageQuota(
      { ...ports, deletedRoom, disk, measureDisk, quota },
      this.keptCopies,
      this.garbage,
    )
    this.incomplete = new IncompleteImages({
      ...ports,
      quota: this.quota,
      isNeeded: (image) => this.isNeeded(image),
      completed: () => ports.changed(),
    })
    const imageDamaged = (image: ImageId): void => {
      this.held.forget(image)
      ports.downloads.damaged(image)
    }
    const usersOf = (image: ImageId): string[] => [
      ...sources().pointsWith(image),
      ...(this.references().get(image) ?? []).filter(({ kind }) => kind !== 'point').map(describeOwner),
    ]
    this.damage = new DamagedImages({ ...ports, imageDamaged })
    const upkeep = { ...ports, damage: this.damage, usersOf, tidy }
    this.maintenance = new StoreMaintenance(upkeep, garbage, this.guard(ports.downloads.pull), ports.counts)
    ports.disks.upkeep?.follow({
      mark: (done) => garbage.mark(undefined, done),
      discard: (images) => this.discard(images),
      freeSpace: (done) => garbage.freeSpace(done),
      imagesByOwner: (isOwn) => this.#imagesByOwner(isOwn),
      sourcesOf: (image) => this.#sourcesOf(image),
      incomplete: this.incomplete,
    })
  }

  /**
   * Loads the damage that was found before this start, so that it is reported at once. If that fails, the next
   * maintenance run finds the damage.
   */
  start(): void {
    new Runner(this.#ports.clock).run(this.damage.refresh(), () => {})
  }

  /**
   * Reports which VMs, recovery points and image names need chunks that the disk has damaged.
   * @param only Limits the reported VMs to this VM.
   */
  damageReport(only?: VmId): StoreDamage | undefined {
    return this.damage.report(() => {
      const { points, vms } = this.#sources()
      const own = vms
        .grants()
        .filter(({ vm }) => only === undefined || vm === only)
        .map(({ name, vm }) => ({ id: vm, name, images: this.#ports.disks.neededImages(vm) }))
      const imageName = (image: ImageId): string => this.#facts.imageName(image)
      return { vms: own, points: points(), owners: this.references(), imageName }
    })
  }

  /** Whether anything on this peer refers to the image, or may do so. */
  isNeeded(image: ImageId): boolean {
    return this.references().has(image) || this.#whyUnknown() !== undefined
  }

  use(...images: ImageId[]): Use {
    const release = (): void => void this.#uses.delete(images)
    this.#uses.add(images)
    return { release, [Symbol.dispose]: release }
  }

  /**
   * Deletes those of the given images that nothing refers to. Their chunks are collected soon after. Referenced images
   * stay until a later `image prune`. The deletion is deferred to the next call while references are unknown, or while
   * only a job uses the image.
   */
  discard(images: readonly ImageId[]): void {
    for (const image of images) if (this.#ports.manifests.has(image)) this.#toDiscard.add(image)
    const facts = this.#facts
    if (this.#toDiscard.size === 0 || facts.whyUnknown() !== undefined) return
    const references = facts.references()
    const surviving = facts.mustSurvive()
    for (const image of this.#toDiscard) {
      const owners = references.get(image)
      if (owners?.every(({ kind }) => kind === 'use') === true) continue
      this.#toDiscard.delete(image)
      if (owners !== undefined || surviving.has(image)) continue
      deleteImage(this.#ports, image, () => {
        this.held.forget(image)
        this.garbage.hasGarbage = true
      })
    }
  }

  /**
   * Wraps a download function, so that the images count as used during a download, and a download that exceeds the
   * quota is stopped.
   */
  guard(pull: Pull): Pull {
    return (wanted, onCost, done) => {
      const use = this.use(...wanted.images.map(({ image }) => image))
      let exceeded: Failure | undefined
      const what = `image ${(wanted.images[0]?.image ?? '').slice(0, 12)}`
      const watch = this.quota.watch(what, (failure) => {
        exceeded = failure
        download.cancel()
      })
      const download = pull(
        wanted,
        (cost) => {
          // A pull that fetches nothing needs no space and is not checked, so that an export from a full disk works.
          if (cost.compressedBytes > 0) watch.check()
          onCost(cost)
        },
        (outcome) => {
          // After a failed download the cached chunk counts of its images are dropped, because an image may have been
          // counted as complete before a pool was lost.
          if (!outcome.ok) for (const { image } of wanted.images) this.held.forget(image)
          done(outcome.ok || exceeded === undefined ? outcome : failed(exceeded))
          for (const each of [use, watch]) each.release()
        },
      )
      return download
    }
  }

  /**
   * Reserves space for the chunks of an image that this peer lacks.
   * @param contentBytes The uncompressed size of those chunks.
   */
  reserveFor(image: ImageId, contentBytes: number, done: Done<Reservation>): void {
    const name = this.#facts.imageName(image) || image.slice(0, 12)
    this.quota.reserve(`image ${name}`, contentBytes * FRAME_SHARE, done)
  }

  /** Registers a function whose references keep images on this peer. The function is called again before each deletion. */
  register(owner: () => readonly Reference[]): void {
    this.#owners.push(owner)
  }

  /** Returns the owners of each image on this peer: the VMs, fleets, volumes and other items that refer to it. */
  references(): Owners {
    return ownersByImage(this.#allReferences(), this.#sources().pointUsers)
  }

  #imagesByOwner(isOwn: (vm: VmId) => boolean): ImagesByOwner {
    const { imagesOfVms } = this.#sources()
    const ofNoVm = this.#allReferences().filter(({ kind }) =>
      ['pin', 'fleet', 'volume', 'deleted', 'hold'].includes(kind),
    )
    const others = [
      ...imagesOfVms((vm) => !isOwn(vm)),
      ...this.#namedImages(),
      ...ofNoVm.flatMap(({ images = [] }) => images),
    ]
    return { own: [...imagesOfVms(isOwn)], others }
  }

  #sourcesOf(image: ImageId): ReturnType<StoreAccess['sourcesOf']> {
    const points = this.#sources().points()
    const vms = points.flatMap(({ disks, vm }) => (disks.some((disk) => disk.image === image) ? vm : []))
    return { vms, named: this.#namedImages() }
  }

  /** Returns the images that have a name in the site's catalog. */
  #namedImages(): ImageId[] {
    return allVersions(this.#sources().agreement.site.state.images).map(({ image }) => image)
  }

  /** Returns the unnamed images that this peer holds only for recovery points. */
  pointImages(): ReturnType<typeof pointImages> {
    const named: Reference = { kind: 'pin', images: this.#namedImages() }
    return pointImages([...this.#allReferences(), named], this.#sources().pointUsers)
  }

  #allReferences(): Reference[] {
    return [
      ...this.#owners.flatMap((owner) => owner()),
      ...this.#ports.disks.keptCopies().map(keptReference),
      { kind: 'pin', images: this.pins.list().map(({ image }) => image) },
      ...this.holds.references(),
      { kind: 'use', images: [...this.#uses].flat() },
    ]
  }

  readonly #facts: RetentionFacts = {
    references: () => this.references(),
    mustSurvive: () => {
      const { images, vms, volumes = [] } = this.#sources().agreement.site.state
      const named = [...allVersions(images), ...volumes.flatMap(({ content }) => content ?? [])]
      const { outgrown } = this.#sources()
      const used = Object.values(vms).map(({ disks, id }) => ({
        disks: disks.filter(({ image }) => !outgrown(id).includes(image)),
      }))
      return mustSurvive(named, used, this.#ports.disks.keptCopies())
    },
    whyUnknown: () => this.#whyUnknown(),
    otherPeers: () => this.#otherPeers(),
    isOfSite: (peer) => {
      const { agreement, site } = this.#sources()
      return agreement.mesh.state.peers[peer]?.site === site
    },
    imageName: (image) => {
      const images = allVersions(this.#sources().agreement.site.state.images)
      return images.find((each) => each.image === image)?.name ?? ''
    },
    peerName: (peer) => uniqueName(this.#sources().agreement.mesh.state, peer) ?? peer,
  }

  #whyUnknown(): string | undefined {
    const { agreement, jobs, vms } = this.#sources()
    // Until this peer has applied the site's log, the catalog looks empty and named images would look unused.
    if (agreement.site.appliedIndex === 0 || !vms.isSettled) return 'this peer has yet to hear from its site'
    const open = this.#owners.flatMap((owner) => owner()).find(({ images }) => images === undefined)
    if (open !== undefined) return `a ${describeOwner(open)} may need it`
    if (lookUpDisks(this.#ports.disks) !== 'absent') return 'a disk that is not mounted may need it'
    const isImporting = jobs.list().some(({ kind, state }) => kind === 'image-import' && state === 'running')
    return isImporting ? 'an import that has no name yet may need it' : undefined
  }

  /**
   * Returns the peers to ask for a copy of an image: first the new hosts of VMs that have moved away and left their
   * disks here, then the peers of this site. Other sites with limited rights are left out, because the rest of the mesh
   * could not download an image from them.
   */
  #otherPeers(): PeerId[] {
    const { agreement, self, site } = this.#sources()
    const { mesh } = agreement
    const sameSite = new Set(peersOfSite(mesh.state, site))
    const newHosts = new Set(
      this.#ports.disks
        .keptCopies()
        .map(({ vm }) => agreement.site.state.vms[vm]?.host ?? mesh.state.moves[vm]?.host ?? ''),
    )
    const rank = (peer: PeerId): number => (newHosts.has(peer) ? 2 : Number(sameSite.has(peer)))
    return this.#ports
      .reached()
      .filter((peer) => peer !== self && (rank(peer) > 0 || isTrusted(mesh.state, peer)))
      .toSorted((a, b) => rank(b) - rank(a))
  }
}
