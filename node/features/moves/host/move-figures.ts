/**
 * Computes the progress figures that the job of a move shows.
 *
 * The total counts each byte of the disks, and in a live move of the memory, only once, however often the guest changes
 * it. Data that is sent again shows in the steps, each with the bytes that the destination lacks:
 *
 *   base ─▶ disks ─▶ changes, round 2, 3, … ─▶ memory, round 1, 2, …
 *
 * Between these steps the source is `reading` the disks, and the destination `writing` them.
 */
import type { Source } from '../../../../migration/move/source.ts'
import { fetchedBytesOf, NO_COST } from '../../../../protocols/move/messages.ts'
import type { JobStep, JobView } from '../../../rpc/views.ts'

type Move = Pick<
  Source,
  'base' | 'cost' | 'earlierWireBytes' | 'images' | 'memory' | 'phase' | 'round' | 'work'
>

type Figures = Pick<
  JobView,
  'doneBytes' | 'totalBytes' | 'sources' | 'logicalBytes' | 'dedupBytes' | 'compressedBytes' | 'wireBytes'
> & { readonly step: JobStep | null }

export class MoveFigures {
  /** The cost of the move at the previous event. */
  #cost = NO_COST
  /** The pre-copy round of the destination's newest download. The download of the disks' base images is round 0. */
  #round: number | undefined
  /** The disk that is being fetched, and the bytes that were fetched before that disk. */
  #disk = { index: 0, fromBytes: 0 }
  /** The progress of QEMU's current pass over the memory. */
  #pass = { round: 0, totalBytes: 0, leftBytes: 0 }
  #memory: Move['memory'] | undefined
  #done = { disks: 0, memory: 0 }

  /**
   * Returns the move's current progress figures. Call it after each event of the move.
   * @param memoryBytes The size of the guest's memory, or 0 if the memory is not sent.
   */
  of(move: Move, memoryBytes: number): Figures {
    const { base, cost, images, memory, phase, work } = move
    const sizes = (images.length > 0 ? images : base).map(({ bytes }) => bytes)
    const logicalBytes = sizes.reduce((sum, bytes) => sum + bytes, 0)
    const disks = this.#disksStep(move, sizes, logicalBytes)
    const pass = this.#memoryStep(move, memoryBytes)
    const totalBytes = logicalBytes + memoryBytes
    const hasArrived = phase === 'taken' || phase === 'done'
    const step = phase === 'copying' ? pass : phase === 'seeding' || phase === 'offering' ? disks : undefined
    return {
      doneBytes: hasArrived ? totalBytes : this.#done.disks + this.#done.memory,
      totalBytes,
      step: step === undefined || step.doneBytes >= step.totalBytes ? (work ?? null) : step,
      sources: cost.sources,
      logicalBytes,
      dedupBytes: cost.dedupBytes,
      compressedBytes: cost.compressedBytes,
      wireBytes: cost.wireBytes + move.earlierWireBytes + memory.wireBytes,
    }
  }

  #disksStep({ cost, images, round }: Move, sizes: number[], logicalBytes: number): JobStep | undefined {
    const before = this.#cost
    this.#cost = cost
    // A higher total means a new round, because the destination adds the size of the disks to the total for each
    // download.
    if (cost.totalBytes > before.totalBytes) {
      this.#round = round + (images.length > 0 ? 1 : 0)
      this.#disk = { index: 0, fromBytes: fetchedBytesOf(before) }
    }
    const nth = this.#round
    if (nth === undefined) return undefined
    const fetchedBytes = fetchedBytesOf(cost)
    const presentBytes = logicalBytes - (cost.totalBytes - cost.doneBytes)
    // The guest may have overwritten any part of its disk's base (backing) image, so the zeros of that image do not
    // count as done in the move's progress.
    const doneBytes = nth === 0 ? fetchedBytes : presentBytes
    this.#done.disks = Math.min(logicalBytes, Math.max(this.#done.disks, doneBytes))
    const index = diskAt(sizes, presentBytes)
    if (index > this.#disk.index) this.#disk = { index, fromBytes: fetchedBytesOf(before) }
    return {
      ...(nth > 1 ? { name: 'changes', round: nth } : { name: nth === 0 ? 'base' : 'disks' }),
      ...(sizes.length > 1 && { disk: this.#disk.index }),
      doneBytes: fetchedBytes - this.#disk.fromBytes,
      totalBytes: cost.dedupBytes - this.#disk.fromBytes,
    }
  }

  /**
   * Returns the progress of the current pass over the memory. The remaining bytes rise only when QEMU begins another
   * pass over the dirty pages, so a rise starts a new round.
   */
  #memoryStep({ memory, phase }: Move, memoryBytes: number): JobStep | undefined {
    // Progress reports that count no guest memory are ignored. They describe the changed disk blocks, which the
    // migration stream carries first.
    const isNew = memory !== this.#memory && memory.totalBytes > 0
    this.#memory = memory
    if (phase !== 'copying') this.#pass = { round: 0, totalBytes: 0, leftBytes: 0 }
    else if (isNew) {
      // The value is capped at the guest's memory, because QEMU also counts the memory of devices.
      const leftBytes = Math.min(memoryBytes, memory.totalBytes - memory.memoryBytes)
      const { round } = this.#pass
      if (round === 0) this.#pass = { round: 1, totalBytes: memoryBytes, leftBytes }
      else if (leftBytes > this.#pass.leftBytes)
        this.#pass = { round: round + 1, totalBytes: leftBytes, leftBytes }
      else this.#pass.leftBytes = leftBytes
      this.#done.memory = Math.max(this.#done.memory, memoryBytes - leftBytes)
    }
    const { round, totalBytes, leftBytes } = this.#pass
    return round === 0 ? undefined : { name: 'memory', round, doneBytes: totalBytes - leftBytes, totalBytes }
  }
}

/** Returns the index of the disk that is being fetched, given that disks are fetched one after the other. */
function diskAt(sizes: readonly number[], presentBytes: number): number {
  let end = 0
  return sizes.findIndex((bytes) => (end += bytes) >= presentBytes)
}
