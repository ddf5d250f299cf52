/**
 * Limits the disk space that images take on this peer. The chunk store and the kept copies of VMs count against the
 * quota, and against the free space of the disk. Space is reserved before an image is downloaded or imported, so that
 * it is refused at the start and not in the middle:
 *
 *   reserve ──there is space──▶ reserved ──release──▶ (free again)
 *      └──there is not──▶ collect garbage ─▶ delete kept copies, and then deleted VMs and volumes, the oldest
 *                           first, if that can free enough ─▶ reserved, or QUOTA
 *
 * A reservation is an estimate. It shrinks as the store grows, and a transfer that needs more than it reserved is
 * stopped when the quota is full, or only the reserve of the disk is left (`watch`). Only one reservation frees space
 * at a time; others wait.
 */
import type { Clock } from '../../../../protocols/clock.ts'
import type { Failure } from '../../../../protocols/errors.ts'
import { DISK_RESERVE_SHARE, FRAME_SHARE } from '../../../../protocols/limits.ts'
import { type Done, ok, refuse } from '../../../../protocols/outcome.ts'
import type { ChunkStore } from '../../../../storage/images/chunk-store.ts'
import { attempt, type Routine, Runner, suspend } from '../../../base/routine.ts'
import type { Quota } from '../../../base/config/quota.ts'
import type { RoomView } from '../../../rpc/views.ts'
import type { DeletedRoom } from './deleted-room.ts'
import type { GarbageCollection } from './garbage-collection.ts'
import type { KeptCopies } from './kept-copies.ts'

type Ports = {
  readonly clock: Clock
  readonly chunks: Pick<ChunkStore, 'bytes'>
  /** Returns the size and the free space of the chunk store's file system. */
  readonly disk: () => { readonly totalBytes: number; readonly freeBytes: number }
  /** Brings the figures of `disk` up to date. It is called before anything is refused or deleted for lack of space. */
  readonly measureDisk: (done: () => void) => void
  /** The configured quota. Without a quota, only the disk limits images. */
  readonly quota: Quota | undefined
  readonly storePool: string
  readonly deletedRoom: DeletedRoom
}

export type Reservation = { release(): void }

/** Returns whether a transfer failed for lack of space. Its partial data would then only block other transfers. */
export const isFull = ({ code }: Failure): boolean => code === 'QUOTA' || code === 'DISK_FULL'

type Watch = Reservation & {
  /** Stops the transfer if the space has run out. Call it whenever data arrives. */
  check(): void
  /**
   * Reserves disk space, once the image's size is known. Later calls only update the size that is reported if the
   * transfer is refused for lack of space.
   */
  expects(contentBytes: number): void
  /**
   * Calls `then` after a reservation in progress has ended. A transfer that fails on a full disk waits for it, because
   * the refusal tells the operator how much space was needed.
   */
  settled(then: () => void): void
}

export class StorageQuota {
  readonly #ports: Ports
  readonly #runner: Runner
  readonly #keptCopies: KeptCopies
  readonly #garbage: GarbageCollection
  /** The active reservations. `storeBytes` is the size that the chunk store had when the space was reserved. */
  readonly #reservations = new Set<{ readonly bytes: number; readonly storeBytes: number }>()
  /** The queue of reservations that have to free space. Only the first is running. */
  readonly #queue: (() => void)[] = []

  constructor(ports: Ports, keptCopies: KeptCopies, garbage: GarbageCollection) {
    this.#ports = ports
    this.#runner = new Runner(ports.clock)
    this.#keptCopies = keptCopies
    this.#garbage = garbage
  }

  view(): RoomView {
    const { freeBytes } = this.#ports.disk()
    return {
      usedBytes: this.#usedBytes(),
      keptBytes: this.#keptCopies.bytes(),
      reservedBytes: this.#reservedBytes(),
      quotaBytes: this.#quotaBytes() ?? null,
      diskFreeBytes: freeBytes,
    }
  }

  /**
   * Reserves space, and frees space first if necessary.
   * @param what Names the image in errors.
   */
  reserve(what: string, bytes: number, done: Done<Reservation>): void {
    if (this.#freeBytes() >= bytes) return done(ok(this.#addReservation(bytes)))
    const run = (): void =>
      this.#runner.run(this.#freeAndReserve(what, bytes), (outcome) => {
        done(outcome)
        this.#queue.shift()
        this.#queue[0]?.()
      })
    this.#queue.push(run)
    if (this.#queue.length === 1) run()
  }

  /**
   * Watches the space for a transfer whose size is not known at its start. `stop` is called at most once, when there is
   * not enough space.
   */
  watch(what: string, stop: (failure: Failure) => void): Watch {
    let state: 'idle' | 'expecting' | 'over' = 'idle'
    let reservation: Reservation | undefined
    let size = 0
    let afterReserve: (() => void) | undefined
    let isReserving = false
    let isMeasuring = false
    const end = (failure: Failure): void => {
      if (state !== 'over') stop(failure)
      state = 'over'
    }
    const check = (): void => {
      if (isMeasuring || this.#unusedBytes() >= 0) return
      isMeasuring = true
      this.#runner.run(
        this.#giveUpDeleted(() => state === 'over' || this.#unusedBytes() >= 0),
        () => {
          isMeasuring = false
          const overBytes = -this.#unusedBytes()
          // The content did not compress as estimated, so the refusal names its full size.
          if (overBytes > 0) end(this.#refusal(what, Math.max(size, overBytes)))
        },
      )
    }
    return {
      check,
      expects: (contentBytes) => {
        size = contentBytes
        check()
        if (state !== 'idle') return
        state = 'expecting'
        isReserving = true
        this.reserve(what, contentBytes * FRAME_SHARE, (outcome) => {
          isReserving = false
          if (outcome.ok) reservation = outcome.value
          else end(outcome.failure)
          if (state === 'over') reservation?.release()
          afterReserve?.()
        })
      },
      settled: (then) => {
        if (isReserving) afterReserve = then
        else then()
      },
      release: () => {
        state = 'over'
        reservation?.release()
      },
    }
  }

  /** Fails if `reserve` would fail now. Nothing is reserved or deleted. */
  *canReserve(what: string, bytes: number): Routine {
    if (this.#freeBytes() >= bytes) return
    yield* suspend(this.#ports.measureDisk)
    const deletable = yield* this.#keptCopies.findDeletable()
    const deletedBytes = yield* this.#ports.deletedRoom.bytesIn(this.#limitingPool())
    if (this.#freeBytes() + deletable.bytes + deletedBytes < bytes) refuse(this.#refusal(what, bytes))
  }

  *#freeAndReserve(what: string, bytes: number): Routine<Reservation> {
    yield* this.#collectGarbage()
    if (this.#freeBytes() < bytes) yield* this.#makeRoom(bytes)
    return this.#freeBytes() >= bytes ? this.#addReservation(bytes) : refuse(this.#refusal(what, bytes))
  }

  *#makeRoom(neededBytes: number): Routine {
    const deletable = yield* this.#keptCopies.findDeletable()
    const deletedBytes = yield* this.#ports.deletedRoom.bytesIn(this.#limitingPool())
    // Nothing is deleted if all of it together would free too little.
    if (this.#freeBytes() + deletable.bytes + deletedBytes < neededBytes) return
    // Kept copies (the disks of VMs that have left this host) go first, because another peer has their data.
    for (const copy of deletable.copies) {
      if (this.#freeBytes() >= neededBytes) return
      yield* attempt(this.#keptCopies.delete(copy, {}))
      yield* this.#collectGarbage()
    }
    yield* this.#giveUpDeleted(() => this.#freeBytes() >= neededBytes)
  }

  *#giveUpDeleted(isEnough: () => boolean): Routine {
    do yield* suspend(this.#ports.measureDisk)
    while (!isEnough() && (yield* this.#ports.deletedRoom.giveUpOldest(this.#limitingPool())))
  }

  /** Returns the store's pool if its disk is the limit. Returns undefined if the quota is, which counts all pools. */
  #limitingPool(): string | undefined {
    const { disk, quota } = this.#unused()
    return quota < disk ? undefined : this.#ports.storePool
  }

  *#collectGarbage(): Routine {
    yield* suspend((resume) => this.#garbage.freeSpace(resume))
    yield* suspend(this.#ports.measureDisk)
  }

  #addReservation(bytes: number): Reservation {
    const reservation = { bytes, storeBytes: this.#ports.chunks.bytes() }
    this.#reservations.add(reservation)
    return { release: () => void this.#reservations.delete(reservation) }
  }

  #usedBytes(): number {
    return this.#ports.chunks.bytes() + this.#keptCopies.bytes()
  }

  /** Returns the reserved space that is not used yet. The growth of the store since a reservation counts as used. */
  #reservedBytes(): number {
    const storeBytes = this.#ports.chunks.bytes()
    let bytes = 0
    for (const each of this.#reservations)
      bytes += Math.max(0, each.bytes - Math.max(0, storeBytes - each.storeBytes))
    return bytes
  }

  #quotaBytes(): number | undefined {
    const { disk, quota } = this.#ports
    if (quota === undefined) return undefined
    if ('bytes' in quota) return quota.bytes
    const { totalBytes } = disk()
    // A total of 0 means that the size of the disk is not known.
    return totalBytes === 0 ? undefined : Math.floor(totalBytes * quota.share)
  }

  #freeBytes(): number {
    return this.#unusedBytes() - this.#reservedBytes()
  }

  #unusedBytes(): number {
    const { disk, quota } = this.#unused()
    return Math.min(disk, quota)
  }

  /** Returns the bytes that are left of the disk and of the quota, without regard to reservations. */
  #unused(): { readonly disk: number; readonly quota: number } {
    const { totalBytes, freeBytes } = this.#ports.disk()
    return {
      disk: totalBytes === 0 ? Infinity : freeBytes - totalBytes * DISK_RESERVE_SHARE,
      quota: (this.#quotaBytes() ?? Infinity) - this.#usedBytes(),
    }
  }

  #refusal(what: string, bytes: number): Failure {
    const { disk, quota } = this.#unused()
    return {
      code: 'QUOTA',
      what,
      neededBytes: Math.ceil(bytes),
      freeBytes: Math.max(0, Math.floor(this.#freeBytes())),
      usedBytes: this.#usedBytes(),
      quotaBytes: quota < disk ? (this.#quotaBytes() ?? null) : null,
    }
  }
}
