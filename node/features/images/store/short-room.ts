/**
 * Frees space on a host whose disk is nearly full. Merging a VM's disk frees no space while an automatic recovery point
 * or garbage still keeps the data that the guest has overwritten. A guest that the full disk has paused is waiting for
 * that space.
 */
import { DISK_RESERVE_SHARE } from '../../../../protocols/limits.ts'
import { DEFAULT_POOL } from '../../../../protocols/pools.ts'
import { type Routine, suspend } from '../../../base/routine.ts'
import type { Disks } from '../../../drivers/disks.ts'
import type { HostFacts } from '../../../observation/history/host-facts.ts'
import type { DeletedRoom } from './deleted-room.ts'
import type { GarbageCollection } from './garbage-collection.ts'
import type { SparePoints } from './pruning.ts'
import type { RetentionFacts } from './references.ts'

type Ports = {
  readonly disks: Pick<Disks, 'pools'>
  readonly host: Pick<HostFacts, 'disk'>
  readonly facts: Pick<RetentionFacts, 'whyUnknown'>
  readonly deletedRoom: DeletedRoom
  readonly garbage: GarbageCollection
  readonly points: () => SparePoints
  /** Deletes the discarded images that could not be deleted at once. */
  readonly tidy: () => void
}

/**
 * The free space to keep beyond the reserve. A guest that a full disk has paused needs some MiB to resume, even on a
 * file system whose reserve is smaller.
 */
const SHORT_BYTES = 32 * 1024 ** 2

export class ShortRoom {
  readonly #ports: Ports

  constructor(ports: Ports) {
    this.#ports = ports
  }

  /** Returns whether a file system with disks or chunks has little more than its reserve left. */
  isShort(): boolean {
    return this.#shortPools().length > 0
  }

  #shortPools(): string[] {
    const { disks, host } = this.#ports
    const pools = disks.pools?.().filter(({ away }) => away === undefined) ?? []
    return [{ ...host.disk(), name: DEFAULT_POOL }, ...pools].flatMap(({ freeBytes, name, totalBytes }) =>
      totalBytes > 0 && freeBytes < totalBytes * DISK_RESERVE_SHARE + SHORT_BYTES ? name : [],
    )
  }

  /**
   * Deletes automatic recovery points, and frees garbage without waiting for the next collection in the background. A
   * file system that is still short then loses its oldest deleted VM or volume. The next call takes the next one, because
   * the free space of a pool is measured only now and then.
   */
  *makeRoom(): Routine {
    const { deletedRoom, facts, garbage, points, tidy } = this.#ports
    tidy()
    if (facts.whyUnknown() === undefined) yield* points().deleteSpare(false)
    if (garbage.hasGarbage) {
      garbage.hasGarbage = false
      yield* suspend((resume) => garbage.freeSpace(resume))
    }
    for (const pool of this.#shortPools()) yield* deletedRoom.giveUpOldest(pool)
  }
}
