/**
 * Gives up the room of deleted VMs and volumes, the oldest first, when something else needs it. quota.ts calls this for
 * the store, short-room.ts for guests that fill a disk, node/drivers/drivers.ts for new disks, and changes of a VM's pool.
 */
import type { Failure } from '../../../../protocols/errors.ts'
import type { ImageId, VmId } from '../../../../protocols/ids.ts'
import { DEFAULT_POOL } from '../../../../protocols/pools.ts'
import { ChunkNames } from '../../../../storage/images/chunk-names.ts'
import type { ChunkStore, ManifestStore } from '../../../../storage/images/chunk-store.ts'
import { attempt, type Routine, suspend, waitFor } from '../../../base/routine.ts'
import type { Disks, FolderUsage } from '../../../drivers/disks.ts'
import type { GarbageCollection } from './garbage-collection.ts'
import type { RetentionFacts } from './references.ts'
import { measureImages } from './stored-chunks.ts'

/** A deleted VM or volume whose data this host keeps (node/features/deletions/host/deleted-data.ts). */
export type Deleted = {
  readonly vm?: VmId
  /** The pool that has its disks, or the store for a volume. */
  readonly pool: string
  readonly images: () => ImageId[]
  readonly giveUp: () => Routine
}

type Ports = {
  readonly chunks: Pick<ChunkStore, 'sizes'>
  readonly disks: Pick<Disks, 'usage'>
  readonly manifests: ManifestStore
  readonly facts: Pick<RetentionFacts, 'mustSurvive' | 'references'>
  readonly garbage: GarbageCollection
  /** Returns the deleted VMs and volumes, the oldest first. */
  readonly deleted: () => readonly Deleted[]
}

export class DeletedRoom {
  readonly #ports: Ports

  constructor(ports: Ports) {
    this.#ports = ports
  }

  /** Returns the most bytes that can be given up in a pool. Here and below, an undefined `pool` means all pools. */
  *bytesIn(pool: string | undefined): Routine<number> {
    const { disks, facts } = this.#ports
    const all = this.#deletedIn(pool)
    if (all.length === 0) return 0
    const references = facts.references()
    const surviving = facts.mustSurvive()
    const images = [...new Set(all.flatMap((each) => each.images()))].filter(
      (image) =>
        !surviving.has(image) &&
        references.get(image)?.every(({ kind }) => kind === 'deleted' || kind === 'point'),
    )
    const sizes = yield* measureImages(this.#ports, images, new ChunkNames())
    const { usage } = disks
    if (pool !== undefined && usage !== undefined) {
      const folder = pool === DEFAULT_POOL ? undefined : pool
      const { items } = yield* waitFor<FolderUsage>((done) => usage(folder, done))
      for (const { bytes, name } of items) if (all.some(({ vm }) => vm === name)) sizes.push(bytes)
    }
    return sizes.reduce((sum, bytes) => sum + bytes, 0)
  }

  /** Returns the pool that a refusal names, if its deleted VMs have all the room that is lacking there. */
  *poolThatHelps(failure: Failure): Routine<string | undefined> {
    if (failure.code !== 'QUOTA' || failure.pool === undefined) return undefined
    const { freeBytes, neededBytes, pool } = failure
    return neededBytes <= freeBytes + (yield* this.bytesIn(pool)) ? pool : undefined
  }

  /** Gives up the oldest deleted VM or volume of a pool, and frees its room. Returns false if there is none that can go. */
  *giveUpOldest(pool: string | undefined): Routine<boolean> {
    const count = this.#deletedIn(pool).length
    for (const deleted of this.#deletedIn(pool)) {
      // On a full disk the data is deleted, but that cannot be recorded. So the list shows the success, not the outcome.
      yield* attempt(deleted.giveUp())
      if (this.#deletedIn(pool).length >= count) continue
      yield* suspend((resume) => this.#ports.garbage.freeSpace(resume))
      return true
    }
    return false
  }

  #deletedIn(pool: string | undefined): Deleted[] {
    return this.#ports.deleted().filter((each) => each.pool === (pool ?? each.pool))
  }
}
