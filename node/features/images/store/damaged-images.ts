/** Finds the images of this peer that contain a chunk which its disk has damaged, and the VMs, recovery points and names that need them. */
import { imagesOf } from '../../../../protocols/disk-state.ts'
import type { ImageId } from '../../../../protocols/ids.ts'
import { DAMAGE_NAMES_MAX } from '../../../../protocols/limits.ts'
import { contentOf, type Point } from '../../../../protocols/points.ts'
import type { StoreDamage } from '../../../../protocols/telemetry/messages.ts'
import { ChunkNames } from '../../../../storage/images/chunk-names.ts'
import type { ChunkStore, Damaged, ManifestStore } from '../../../../storage/images/chunk-store.ts'
import type { Manifest } from '../../../../storage/images/manifest.ts'
import { imagesWith } from '../../../../storage/images/mark.ts'
import { type Routine, waitFor } from '../../../base/routine.ts'
import { describeOwner, type Owners } from './references.ts'

type Ports = {
  readonly chunks: Pick<ChunkStore, 'damaged'>
  readonly manifests: ManifestStore
  /** Called for each image that has turned out to be damaged. */
  readonly imageDamaged?: (image: ImageId) => void
}

/** The VMs, recovery points and names that refer to the images of this peer. */
type Users = {
  /** The VMs of this host, with the images under their disks. */
  readonly vms: readonly { readonly id: string; readonly name: string; readonly images: readonly ImageId[] }[]
  /** The recovery points of all VMs, the oldest first for each VM. */
  readonly points: readonly Point[]
  readonly owners: Owners
  /** Returns the name of an image in the site's catalog, or an empty text. */
  readonly imageName: (image: ImageId) => string
}

export class DamagedImages {
  readonly #ports: Ports
  #damaged: Damaged = { chunks: [], lastFoundMs: 0 }
  /** The images that have already been searched for the chunks in `#damaged`. */
  #searched: ReadonlySet<ImageId> = new Set()
  /** The size of each damaged image. */
  #images: ReadonlyMap<ImageId, number> = new Map()

  constructor(ports: Ports) {
    this.#ports = ports
  }

  /** The number of damaged chunks. Like `images` and `report`, it reflects the last `refresh`. */
  get chunkCount(): number {
    return this.#damaged.chunks.length
  }

  get images(): ReadonlyMap<ImageId, number> {
    return this.#images
  }

  /** Returns the VMs, recovery points and other users that need a damaged image, or `undefined` if there are none. */
  report(usersOf: () => Users): StoreDamage | undefined {
    if (this.#images.size === 0) return undefined
    const users = usersOf()
    const { points, vms } = users
    const isDamaged = (image: ImageId): boolean => this.#images.has(image)
    // A disk's base image stays damaged until the disk's overlay is next merged into it. But an intact later recovery
    // point shows that the guest has overwritten the damaged part, so the VM is not reported.
    const isOverwritten = (vm: string): boolean => {
      const newest = points.findLast(
        (point) =>
          point.vm === vm &&
          !point.chains &&
          imagesOf(point.disks).every((image) => this.#searched.has(image)),
      )
      return (
        newest !== undefined &&
        newest.cause !== 'restore' &&
        newest.atMs > this.#damaged.lastFoundMs &&
        !imagesOf(newest.disks).some(isDamaged)
      )
    }
    const harmedVms = vms.filter(({ id, images }) => images.some(isDamaged) && !isOverwritten(id))
    const harmedPoints = points
      .filter((point) => imagesOf(contentOf(point.disks, point)).some(isDamaged))
      .toSorted((a, b) => Number(a.snapshot === undefined) - Number(b.snapshot === undefined))
    const others = [...new Set([...this.#images.keys()].flatMap((image) => otherUsers(image, users)))]
    if (harmedVms.length + harmedPoints.length + others.length === 0) return undefined
    return {
      vms: harmedVms.slice(0, DAMAGE_NAMES_MAX).map(({ name }) => name),
      vmsTotal: harmedVms.length,
      points: harmedPoints
        .slice(0, DAMAGE_NAMES_MAX)
        .map(({ id, name, snapshot }) => ({ vm: name, point: snapshot ?? id })),
      pointsTotal: harmedPoints.length,
      others: others.slice(0, DAMAGE_NAMES_MAX),
    }
  }

  /**
   * Gets the damaged chunks from the store, and finds the images that contain them. While the damaged chunks stay the
   * same, only new manifests are read.
   */
  *refresh(): Routine {
    const { chunks, imageDamaged, manifests } = this.#ports
    if (chunks.damaged === undefined) return
    const damaged = yield* waitFor<Damaged>((done) => chunks.damaged?.(done))
    const isSame = damaged.chunks.join() === this.#damaged.chunks.join()
    const images = new Map(isSame ? [...this.#images].filter(([image]) => manifests.has(image)) : [])
    const searched = new Set(damaged.chunks.length === 0 ? [] : manifests.list())
    if (searched.size > 0) {
      const names = new ChunkNames()
      for (const id of damaged.chunks) names.add(id)
      const without = isSame ? this.#searched : undefined
      const found = yield* waitFor<Pick<Manifest, 'image' | 'bytes'>[]>((done) =>
        imagesWith(names, manifests, done, without),
      )
      for (const { bytes, image } of found) images.set(image, bytes)
    }
    for (const image of images.keys()) if (!this.#images.has(image)) imageDamaged?.(image)
    this.#damaged = damaged
    this.#searched = searched
    this.#images = images
  }
}

/** Describes the users of an image, apart from the recovery points and the VMs of this host. */
function otherUsers(image: ImageId, { imageName, owners, vms }: Users): string[] {
  const named = imageName(image)
  const others = (owners.get(image) ?? []).flatMap((owner) => {
    if (owner.kind === 'vm')
      return vms.some(({ name }) => name === owner.name) ? [] : `standby of ${owner.name}`
    return ['kept', 'volume', 'fleet'].includes(owner.kind) ? describeOwner(owner) : []
  })
  return named === '' ? others : [`image ${named}`, ...others]
}
