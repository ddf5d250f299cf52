/**
 * Decides when the disks of one folder are merged (policy.ts, merges.ts), and coordinates merges with the other
 * operations on those disks:
 *
 *   a capture            seals a large overlay first, so that it is read in place. Meanwhile no file of the disks changes
 *   a start              waits for a change of files in progress
 *   a rename, deletion   ends the merge first. It goes on later, under the new name
 */
import { stat } from 'node:fs/promises'
import { join } from 'node:path'
import { describeFailure, failureOf, GodwitError } from '../../../../../protocols/errors.ts'
import { spareBytes } from '../../../common/host-files.ts'
import { FULL_SPEED, Pace } from '../../../../../storage/files/system/pace.ts'
import { turnsByKey, unlessAborted } from '../../../common/waits.ts'
import type { WorkInProgress } from '../../../common/work.ts'
import { writtenBytes, writtenBytesIn } from '../files/overlay-tables.ts'
import { diskPath } from '../files/overlays.ts'
import type { Disk } from '../folder/staged-disks.ts'
import type { Writer } from './graph.ts'
import { layerName, type Layers } from '../files/layers.ts'
import { Merge, type MergePorts } from './merges.ts'
import { isShortOfRoom, mayCopy, needOf, reserveBytesFor } from './policy.ts'
import type { MergeReserve } from './reserve.ts'

/**
 * The largest share of the time that is spent reading the tables of a changing overlay. They are read because only the
 * tables reveal a TRIM.
 */
const READING_SHARE = 1 / 200
/** An overlay that grows by less than this between two checks counts as idle. */
const BUSY_BYTES = 1024 ** 2
/**
 * The abort signal for a `Merge` that is only queried and never run. It is shared, because creating an aborted signal
 * captures a stack trace.
 */
const ABORTED = AbortSignal.abort()

/** The disks of a VM, of a kept copy or of a synchronous copy. */
export type DiskSet = {
  readonly name: string
  readonly folder: string
  readonly disks: () => readonly Disk[]
  readonly save: (slot: number, layers: Layers) => Promise<void>
  /** Runs `work` while nothing opens the disks. */
  readonly withWriter: (work: (writer: Writer | undefined) => Promise<void>) => Promise<void>
}

/**
 * The result of the last check of a top overlay. `coveredBytes` was counted when the file's modification time was
 * `readAt`.
 */
type Seen = { bytes: number; coveredBytes: number; readAt: number; nextReadMs: number }

/** The measurements that a check of the overlays takes of each disk. */
type Measured = {
  readonly set: DiskSet
  readonly slot: number
  readonly seen: Seen
  /** The top overlay's modification time. It is undefined if that file cannot be read. */
  readonly changedAt: number | undefined
  readonly grownBytes: number
  /** The size of the disk as the guest sees it. */
  readonly bytes: number
  /** The space that the top overlay takes, plus the space of the frozen overlay during a merge. */
  readonly overlayBytes: number
}

type CaptureTerms = {
  /**
   * The previous recovery point stored these disks as deltas (changed blocks only), so the guest probably goes on
   * writing scattered blocks to them. The list is undefined for a capture that cannot store deltas.
   */
  readonly deltaSlots: readonly number[] | undefined
  readonly signal: AbortSignal | undefined
}

type UpkeepPorts = Omit<MergePorts, 'refillReserves'> & {
  readonly folder: string
  /**
   * Returns the disk space that this folder reserves for merging overlays, followed by the reserves of the other file
   * systems on which a merge writes records.
   */
  readonly reserves: () => readonly MergeReserve[]
}

export class DiskUpkeep {
  readonly #ports: MergePorts & UpkeepPorts
  readonly #work: WorkInProgress
  /** Serialises the freezing, hashing and merging of each disk set's overlays, by the set's name. */
  readonly #merging = turnsByKey<string>()
  /** Serialises the captures of each disk set with a merge's changes to its files. */
  readonly #reading = turnsByKey<string>()
  readonly #runs = new Set<{ readonly name: string; readonly stopping: AbortController }>()
  /** The last measurements of each top overlay, by its path. */
  readonly #seen = new Map<string, Seen>()

  constructor(ports: UpkeepPorts, work: WorkInProgress) {
    this.#ports = { ...ports, refillReserves: () => this.#refillReserves() }
    this.#work = work
  }

  /** Aborts any merge of the named disks, and runs `work` before another merge can begin. */
  without<T>(name: string, work: () => Promise<T>): Promise<T> {
    const reason = new GodwitError({ code: 'BUSY', vm: name, by: 'a change of its disks' })
    for (const run of this.#runs) if (run.name === name) run.stopping.abort(reason)
    return this.#merging(name, work)
  }

  /** Returns whether the guest has overwritten much of the images from which its disks were made. */
  hasMovedOn({ disks, folder }: DiskSet): boolean {
    const isLarge = (slot: number): boolean =>
      (this.#seen.get(diskPath(folder, slot))?.bytes ?? 0) >= this.#ports.held.sizes.afterBytes
    return disks().some(({ layers }, slot) => layers !== undefined || isLarge(slot))
  }

  /**
   * Measures and remembers the sizes of the overlays. Even an idle host does this every few seconds, so an idle disk
   * costs only one `stat`.
   */
  measure(...sets: readonly DiskSet[]): Promise<Measured[]> {
    return Promise.all(sets.flatMap((set) => set.disks().map((disk, slot) => this.#measure(set, slot, disk))))
  }

  async #measure(set: DiskSet, slot: number, { bytes }: Disk): Promise<Measured> {
    const path = diskPath(set.folder, slot)
    const frozenBytes = await frozenBytesOf(set, slot)
    const top = await stat(path).catch(() => undefined)
    const before = this.#seen.get(path) ?? { bytes: 0, coveredBytes: 0, readAt: 0, nextReadMs: 0 }
    const seen = { ...before, bytes: top === undefined ? 0 : writtenBytesIn(top) }
    this.#seen.set(path, seen)
    const grownBytes = seen.bytes - before.bytes
    return {
      set,
      slot,
      seen,
      changedAt: top?.mtimeMs,
      grownBytes,
      bytes,
      overlayBytes: frozenBytes + seen.bytes,
    }
  }

  /**
   * Seals (freezes and hashes) the overlays that need it, then runs a capture.
   * @param capture Receives, by slot, the bytes of new chunks that the seals have stored in place.
   */
  async capturing<T>(
    set: DiskSet,
    { deltaSlots, signal }: CaptureTerms,
    capture: (newBytes: readonly number[]) => Promise<T>,
  ): Promise<T> {
    const newBytes: number[] = []
    for (const slot of this.#ports.held.isOn ? set.disks().keys() : []) {
      // A failure to seal (freeze and hash) the overlay is ignored. The capture then copies the chunks into the store,
      // or reports why it cannot.
      const sealed = this.#sealForCapture(set, slot, deltaSlots).catch(() => 0)
      newBytes.push(await (signal === undefined ? sealed : unlessAborted(signal, sealed)))
    }
    return this.#reading(set.name, () => capture(newBytes))
  }

  /**
   * Seals (freezes and hashes) a large overlay before a capture, and returns the bytes of its new chunks. A delta costs
   * the same however large the overlay is, so a capture that can store deltas applies the higher threshold of a busy
   * guest. Sealing a large disk takes many minutes, so a capture that expects deltas waits for a seal only if space is
   * short.
   */
  async #sealForCapture(set: DiskSet, slot: number, deltaSlots: CaptureTerms['deltaSlots']): Promise<number> {
    const expectsDeltas = deltaSlots?.includes(slot) === true
    const state = set.disks()[slot]?.layers?.state ?? 'merged'
    if (state === 'frozen' && !expectsDeltas) return this.#run(set, slot, (merge) => merge.seal())
    const idle = this.#merge(set, slot, ABORTED)
    const unhashedBytes =
      state === 'frozen' ? overlayBytesOf(set, slot) : writtenBytes(diskPath(set.folder, slot))
    const facts = await idle.facts(await unhashedBytes)
    // The chunk store's free space is checked separately, because the store may be in another pool.
    const spareInStore = await spareBytes(this.#ports.held.stores.chunks.segmentFiles.home)
    const need = needOf(
      { ...facts, spareBytes: Math.min(facts.spareBytes, spareInStore), isBusy: deltaSlots !== undefined },
      this.#ports.held.sizes,
    )
    const canMerge = state === 'merged' && !expectsDeltas && (!facts.isShared || mayCopy(facts))
    if (need === undefined || (need === 'due' && !canMerge)) return 0
    return this.#run(set, slot, async (merge) => {
      // An unfinished merge must complete before another overlay is sealed (frozen and hashed). But if the capture has
      // just waited for a seal, that seal is enough.
      if (state !== 'frozen' && (merge.state === 'hashed' || merge.state === 'taken')) await merge.complete()
      return merge.seal()
    })
  }

  /**
   * Merges the overlay that needs it most.
   *
   * @param leaving The names of the disks that are merged only if space is short.
   * @param isAnyShort Returns whether any overlay of this host is short of space. Such an overlay waits for this merge
   * even if it is in another folder, so the merge then runs at full speed.
   * @returns Whether an overlay was merged.
   */
  async mergeNext(
    sets: readonly DiskSet[],
    leaving: ReadonlySet<string>,
    isAnyShort: () => Promise<boolean>,
  ): Promise<boolean> {
    const paths = new Set(
      sets.flatMap(({ disks, folder }) => disks().map((_, slot) => diskPath(folder, slot))),
    )
    for (const path of this.#seen.keys()) if (!paths.has(path)) this.#seen.delete(path)
    const disks = await this.measure(...sets)
    const due = this.#ports.held.isOn && disks.length > 0 ? await this.#dueAmong(disks, leaving) : []
    await this.#ports.reserves()[0]?.refill(reserveBytesFor(disks))
    let failure: unknown
    // The largest overlay goes first. All overlays are urgent on a nearly full disk, and a busy guest must not hold up the others.
    due.sort((a, b) => Number(b.isUrgent) - Number(a.isUrgent) || b.overlayBytes - a.overlayBytes)
    for (const { isUrgent, set, slot } of due)
      try {
        const pace = new Pace(async () => isUrgent || this.#isAwaited(set) || isAnyShort())
        await this.#run(set, slot, (merge) => merge.seal(), pace)
        if (await this.#run(set, slot, (merge) => merge.complete(), pace)) return true
      } catch (error) {
        if (failureOf(error).code !== 'BUSY') failure ??= error
      }
    if (failure !== undefined) throw failure
    return false
  }

  /** Completes the merges of these disks that have begun, at full speed. */
  async finishMerges(set: DiskSet): Promise<void> {
    for (const [slot, { layers }] of [...set.disks()].entries()) {
      if ((layers?.state ?? 'merged') === 'merged') continue
      await this.#run(set, slot, async (merge) => {
        if (merge.state === 'frozen') await merge.seal()
        await merge.complete()
      })
    }
  }

  /** Returns whether a capture is waiting for the running merge of these disks. */
  #isAwaited({ name }: DiskSet): boolean {
    return [...this.#runs].filter((run) => run.name === name).length > 1
  }

  /** Returns whether space is short for any overlay of these disks. A throttled merge calls this twice a second. */
  async isShortOfRoom(sets: readonly DiskSet[]): Promise<boolean> {
    const { home } = this.#ports.held.stores.chunks.segmentFiles
    const spare = Math.min(await spareBytes(this.#ports.folder), await spareBytes(home))
    const sizes = sets.flatMap((set) => set.disks().map((_, slot) => overlayBytesOf(set, slot)))
    return (await Promise.all(sizes)).some((bytes) => isShortOfRoom(bytes, spare))
  }

  /**
   * Resizes the file that reserves space in this disk folder to what is needed to merge these disks' overlays into
   * their base files.
   */
  async sizeReserve(sets: readonly DiskSet[]): Promise<void> {
    await this.#ports.reserves()[0]?.refill(reserveBytesFor(await this.measure(...sets)))
  }

  /**
   * Runs a part of an overlay's merge into its backing file. If it fails for lack of space, it is retried with space
   * from the files that reserve disk space, until they are empty.
   */
  async #withRoom<T>(signal: AbortSignal, work: () => Promise<T>): Promise<T> {
    await this.#drawReserves(false)
    try {
      for (;;)
        try {
          return await work()
        } catch (error) {
          if (signal.aborted || !isLackOfRoom(error) || !(await this.#drawReserves(true))) throw error
        }
    } finally {
      await this.#refillReserves()
    }
  }

  /** Frees reserved space on each file system that is short of it, and returns whether any space was freed. */
  async #drawReserves(hasFailed: boolean): Promise<boolean> {
    let hasDrawn = false
    for (const [index, reserve] of this.#ports.reserves().entries()) {
      // Merging this overlay frees no space on another file system, so the second half of the space that is reserved on
      // that file system stays for the merges there.
      if (index > 0 && (await reserve.isDrawn())) continue
      if ((await reserve.isShort(hasFailed)) && (await reserve.draw())) hasDrawn = true
    }
    return hasDrawn
  }

  async #refillReserves(): Promise<void> {
    for (const reserve of this.#ports.reserves()) await reserve.refill()
  }

  async #dueAmong(
    disks: readonly Measured[],
    leaving: ReadonlySet<string>,
  ): Promise<(Measured & { isUrgent: boolean })[]> {
    const spare = await spareBytes(this.#ports.folder)
    const due = []
    for (const disk of disks) {
      // Unreadable disks are skipped. The next start of their guest reports the error.
      const need = await this.#needOf(disk, spare).catch(() => undefined)
      if (need === 'urgent' || (need === 'due' && !leaving.has(disk.set.name)))
        due.push({ ...disk, isUrgent: need === 'urgent' })
    }
    return due
  }

  async #needOf(
    { changedAt, grownBytes, seen, set, slot }: Measured,
    spare: number,
  ): Promise<ReturnType<typeof needOf>> {
    if (changedAt === undefined) return undefined
    const merge = this.#merge(set, slot, ABORTED)
    if (changedAt !== seen.readAt && performance.now() >= seen.nextReadMs) {
      const startedMs = performance.now()
      seen.coveredBytes = await merge.coveredBytes(diskPath(set.folder, slot))
      seen.readAt = changedAt
      seen.nextReadMs = startedMs + (performance.now() - startedMs) / READING_SHARE
    }
    const { sizes } = this.#ports.held
    const coveredBytes = Math.max(seen.bytes, seen.coveredBytes)
    // The base file is not examined if the disk's overlay would be too small to merge even into an empty base.
    const atMost = { coveredBytes, baseBytes: 0, isShared: false, isBusy: false, spareBytes: spare }
    if (merge.state === 'merged' && needOf(atMost, sizes) === undefined) return undefined
    const facts = await merge.facts(coveredBytes, spare)
    const need = needOf({ ...facts, isBusy: grownBytes > BUSY_BYTES }, sizes)
    if (merge.state !== 'merged') return need ?? 'due'
    return facts.isShared && !mayCopy(facts) ? undefined : need
  }

  #run<T>(set: DiskSet, slot: number, work: (merge: Merge) => Promise<T>, pace = FULL_SPEED): Promise<T> {
    const run = { name: set.name, stopping: new AbortController() }
    const { signal } = run.stopping
    this.#runs.add(run)
    return this.#merging(set.name, async () => {
      signal.throwIfAborted()
      if (set.disks()[slot] === undefined)
        throw new GodwitError({ code: 'BUSY', vm: set.name, by: 'a change of its disks' })
      return this.#work.track(set.name, 'reading', (onProgress) =>
        this.#withRoom(signal, () => work(this.#merge(set, slot, signal, pace, onProgress))),
      )
    }).finally(() => {
      this.#runs.delete(run)
      this.#seen.delete(diskPath(set.folder, slot))
    })
  }

  #merge(
    set: DiskSet,
    slot: number,
    signal: AbortSignal,
    pace = FULL_SPEED,
    onProgress: (done: number, total: number) => void = () => {},
  ): Merge {
    const { folder, name } = set
    const alone = async (work: (writer: Writer | undefined) => Promise<void>): Promise<void> => {
      let begun: Promise<void> | undefined
      const inTurn = this.#reading(name, () =>
        set.withWriter(async (writer) => {
          signal.throwIfAborted()
          return (begun = work(writer))
        }),
      )
      // An abort ends the merge's wait in the queues that guard the disks, because the caller that aborts the merge may
      // be holding one of them.
      try {
        await unlessAborted(signal, inTurn)
      } finally {
        await begun?.catch(() => {})
      }
    }
    const read = (): Disk => set.disks()[slot] as Disk
    const save = (layers: Layers) => set.save(slot, layers)
    return new Merge({ name, folder, slot, read, save, alone, signal, pace, onProgress }, this.#ports)
  }
}

/** Returns the space that a disk's frozen overlay takes, or 0 if no merge is in progress. */
async function frozenBytesOf({ disks, folder }: DiskSet, slot: number): Promise<number> {
  const { number = 0, state = 'merged' } = disks()[slot]?.layers ?? {}
  return state === 'merged' ? 0 : writtenBytes(join(folder, layerName(slot, number)))
}

const overlayBytesOf = async (set: DiskSet, slot: number): Promise<number> =>
  (await frozenBytesOf(set, slot)) + (await writtenBytes(diskPath(set.folder, slot)))

/**
 * Returns whether an error means a full disk. The message is matched too, because QEMU and LevelDB pass on only the
 * text of the system's error.
 */
function isLackOfRoom(error: unknown): boolean {
  const failure = failureOf(error)
  return failure.code === 'DISK_FULL' || /No space left|Disk quota exceeded/.test(describeFailure(failure))
}
