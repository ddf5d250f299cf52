/**
 * Manages the raw base files under VMs' disks: `<image>.raw`, one for each image in use. A small base is written at
 * once. A large base is written by a process of its own (storage/files/bases/base-process.ts), which serves it
 * meanwhile, so a guest starts within a second whatever the size of its image, and goes on without this peer:
 *
 *   missing ──open──▶ written and served ──complete──▶ `<image>.raw` ──no disk uses it──▶ missing
 *                        │          ▲
 *         the process ends ─CHECK_MS─▶ started again
 *
 * For an image that is still being fetched, `writeAhead` starts the process early, with the chunks that are here. No
 * disk uses that file before `open`. Without this peer the process ends, and the next start of the peer deletes its
 * file.
 *
 * An image that comes from this site is written by this peer instead, chunk by chunk as it arrives (`land`,
 * base-landing.ts), and `open` completes that file.
 *
 * Guests that read from the process switch to the file when it exists (served-disks.ts). While no process serves them,
 * their reads wait. If the process ends after the file is complete, this peer serves the guests that have not switched
 * (base-server.ts).
 *
 * A guest may also start on an image that is still being downloaded (`Incomplete` in ../../../disks.ts). The process of
 * such a base depends on this peer for the chunks that arrive (base-feed.ts), so the peer's next start replaces it.
 *
 * Where there is no room for the file beside the image's chunks, this peer frees the chunks' space as it writes the
 * file, and the guest waits for that (../merging/held-bases.ts).
 *
 * Invariants:
 * - Every disk has its base, or a process that writes it, soon after this peer has started.
 * - Each process writes a file of its own, so that no process reads blocks that another process has not written yet. A
 *   process whose file was deleted ends, and its guests connect to the next process.
 */
import { randomUUID } from 'node:crypto'
import { link, readdir, rm } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { GodwitError } from '../../../../../protocols/errors.ts'
import type { ImageId } from '../../../../../protocols/ids.ts'
import { exists, syncFolder } from '../../../../../storage/files/system/durable.ts'
import { isSameFile } from '../../../../../storage/files/system/same-file.ts'
import { materialise } from '../../../../../storage/files/export/export.ts'
import { dataBytesOf, type Manifest } from '../../../../../storage/images/manifest.ts'
import { allocatedBytes, manifestOf, spareBytes } from '../../../common/host-files.ts'
import { baseSocket } from '../../../common/machine-folder.ts'
import { isListening } from '../../../common/sockets.ts'
import { idle } from '../../../common/waits.ts'
import type { OnProgress } from '../../../common/work.ts'
import type { HeldBases } from '../merging/held-bases.ts'
import type { BaseLanding } from './base-landing.ts'
import { type BaseProcess, type Launch, launchBase, missedSegment } from './base-launch.ts'

/** The interval between checks that the process that writes a disk's base file still serves its image. */
const CHECK_MS = 1_000
const RETRY_MS_MAX = 60_000
/** The number of writer processes that one start of a guest tries while garbage collection moves the image's chunks. */
const LAUNCHES_MAX = 4
const COMPLETE_CHECK_MS = 100
/**
 * The time for which a base file may stop growing. It is long because the last step is an fsync of all the data that
 * the host has cached.
 */
const STALL_MS = 600_000

/**
 * The space that must be spare in addition to a new base file, as a share of the image's data. Guests write into it
 * until the image's frames are deleted from the chunk store.
 */
const BESIDE_SHARE = 0.25

const PARTIAL = '.writing'
/** Marks the partial file of a process that was started while its image was incomplete. */
const FED = '.fed'

export class BaseFiles {
  readonly #folder: string
  readonly #stores: HeldBases['stores']
  readonly #held: HeldBases
  readonly #isUsed: (image: ImageId) => boolean
  readonly #opening = new Map<ImageId, Promise<string | undefined>>()
  /** The images whose base files a separate process is writing. */
  readonly #watched = new Set<ImageId>()
  /**
   * The processes that were started early to write a backing file, and wait for the rest of its image. A promise yields
   * undefined if no process was started after all.
   */
  readonly #ahead = new Map<ImageId, Promise<BaseProcess | undefined>>()
  /** The files that take the chunks of downloads. A promise yields undefined if no file was begun after all. */
  readonly #landings = new Map<ImageId, Promise<BaseLanding | undefined>>()
  /** The processes that this peer has started for incomplete images. */
  readonly #fed = new Map<ImageId, BaseProcess>()

  constructor(folder: string, held: HeldBases, isUsed: (image: ImageId) => boolean) {
    this.#folder = folder
    this.#stores = held.stores
    this.#held = held
    this.#isUsed = isUsed
  }

  /**
   * Resumes unfinished base files and deletes unused files when the peer starts.
   * @param used The images whose files the disks of this host need.
   */
  async load(used: ReadonlySet<ImageId>): Promise<void> {
    const missing = new Set<ImageId>()
    for (const image of used) if (!(await exists(this.path(image)))) missing.add(image)
    for (const name of await readdir(this.#folder)) {
      const image = name.slice(0, name.indexOf('.'))
      if (name.endsWith(PARTIAL) && !missing.has(image)) await rm(join(this.#folder, name), { force: true })
      // Unused base files are deleted. Such a file remains if the peer crashed before creating the first disk on it, or
      // after deleting the last.
      if (name === `${image}.raw` && !this.#isUsed(image)) await this.delete(image)
    }
    for (const image of missing) this.#watch(image)
  }

  path(image: ImageId): string {
    return join(this.#folder, `${image}.raw`)
  }

  /**
   * Resolves when a guest can read the base: with the socket that serves it, or undefined when its file is complete.
   *
   * @throws GodwitError CHUNK_MISSING; DISK_FULL when there is no room for the file.
   */
  open(image: ImageId, needsRoom = true, onProgress: OnProgress = () => {}): Promise<string | undefined> {
    const opening =
      this.#opening.get(image) ??
      this.#open(image, needsRoom, onProgress).finally(() => this.#opening.delete(image))
    this.#opening.set(image, opening)
    return opening
  }

  /** Begins the file of an image that is not complete yet, if there is plenty of room. Call `open` or `delete` later. It never fails. */
  writeAhead(manifest: Manifest): void {
    const start = async (): Promise<BaseProcess | undefined> => {
      // The base file needs twice its size in spare space, because the image's chunks that are still being fetched may
      // take as much as the file.
      if (!(await this.#mayBegin(manifest, 2))) return undefined
      const writer = await this.#launch(manifest, { isAhead: true })
      await writer.started()
      return writer
    }
    if (!this.#isBusy(manifest.image))
      this.#ahead.set(
        manifest.image,
        start().catch(() => undefined),
      )
  }

  /** Begins a file that takes the chunks of an image's download, if it can. Call `open` or `endLanding` later. It never fails. */
  async land(manifest: Manifest): Promise<BaseLanding | undefined> {
    const { image } = manifest
    if (this.#isBusy(image) || !this.#held.isInPlace || this.isIncomplete(image)) return undefined
    const begin = async (): Promise<BaseLanding | undefined> => {
      if (!(await this.#mayBegin(manifest, 1))) return undefined
      const { BaseLanding } = await import('./base-landing.ts')
      return BaseLanding.open(manifest, this.#newPartial(image), this.#held)
    }
    const landing = begin().catch(() => undefined)
    this.#landings.set(image, landing)
    if ((await landing) === undefined && this.#landings.get(image) === landing) this.#landings.delete(image)
    return landing
  }

  /** Deletes a file that `land` has begun, unless `open` or `delete` has taken it. */
  async endLanding(image: ImageId, landing: BaseLanding): Promise<void> {
    if (!landing.isOpen) return
    this.#landings.delete(image)
    await landing.close()
  }

  #isBusy(image: ImageId): boolean {
    return this.#opening.has(image) || this.#ahead.has(image) || this.#landings.has(image)
  }

  /** @param copies The number of times that the image's data will lie on this file system. */
  async #mayBegin(manifest: Manifest, copies: number): Promise<boolean> {
    const bytes = dataBytesOf(manifest)
    const isBegun =
      (await this.#partials(manifest.image)).length > 0 || (await exists(this.path(manifest.image)))
    if (isBegun || bytes <= this.#held.sizes.smallBaseBytes) return false
    return (await spareBytes(this.#folder)) >= (copies + BESIDE_SHARE) * bytes
  }

  async #open(image: ImageId, needsRoom: boolean, onProgress: OnProgress): Promise<string | undefined> {
    const ahead = await take(this.#ahead, image)
    // A writer process that was started before its image was complete is ended if it fails. Its replacement, started
    // below, finds out whether the image is at fault.
    await ahead?.serve().catch(() => this.#deletePartials(image))
    // The same holds for a file that has taken a download.
    await (await take(this.#landings, image))?.finish(this.path(image), onProgress).catch(() => {})
    if (await exists(this.path(image))) return undefined
    if (!(await this.#isUsable(image))) {
      // The file is checked again, because its writer process may just have finished it.
      if (await exists(this.path(image))) return undefined
      const manifest = await manifestOf(image, this.#stores)
      const isIncomplete = this.isIncomplete(image)
      if (dataBytesOf(manifest) <= this.#held.sizes.smallBaseBytes && !isIncomplete) {
        const written = await materialise(manifest, this.#stores.chunks, this.path(image))
        if (!written.ok) throw new GodwitError(written.failure)
        return undefined
      }
      await this.#deletePartials(image)
      // The room for the base of an incomplete image was checked before its download began.
      const spare =
        needsRoom && !isIncomplete ? (await spareBytes(this.#folder)) / dataBytesOf(manifest) : Infinity
      if (spare < 1 + BESIDE_SHARE && this.#held.isInPlace) {
        await this.#held.convert(manifest, this.#newPartial(image), this.path(image), onProgress)
        return undefined
      }
      if (spare < 1) throw new GodwitError({ code: 'DISK_FULL', path: this.#folder })
      await this.#serve(manifest)
    }
    this.#watch(image)
    return this.#socket(image)
  }

  /** Starts a process that writes an image's base file, and resolves when a guest can read from it. */
  async #serve(manifest: Manifest): Promise<void> {
    for (let attempt = 1; ; attempt++) {
      try {
        const incomplete = this.isIncomplete(manifest.image) ? this.#held.incomplete : undefined
        const writer = await this.#launch(manifest, { incomplete })
        if (incomplete !== undefined) this.#fed.set(manifest.image, writer)
        return await writer.serve()
      } catch (error) {
        if (attempt === LAUNCHES_MAX || !missedSegment(error, this.#stores.chunks)) throw error
        await this.#deletePartials(manifest.image)
      }
    }
  }

  /**
   * Resolves when the file is complete.
   * @throws GodwitError as `open`; CHUNK_MISSING for an incomplete image; TIMEOUT when it has not grown for STALL_MS.
   */
  async complete(image: ImageId, onProgress: OnProgress): Promise<void> {
    if (this.isIncomplete(image)) throw new GodwitError({ code: 'CHUNK_MISSING', image, chunks: 1 })
    let last = { bytes: 0, atMs: performance.now() }
    while ((await this.open(image, true, onProgress)) !== undefined) {
      const bytes = await this.bytes(image)
      if (bytes !== last.bytes) last = { bytes, atMs: performance.now() }
      if (performance.now() - last.atMs > STALL_MS)
        throw new GodwitError({
          code: 'TIMEOUT',
          what: `writing the next part of image ${image}`,
          afterMs: STALL_MS,
        })
      onProgress(bytes, Math.max(bytes, dataBytesOf(await manifestOf(image, this.#stores))))
      await sleep(COMPLETE_CHECK_MS)
    }
  }

  /**
   * Whether any process is writing a base file. Such a process reads chunks at the locations that it received at its
   * start. The process of an incomplete image does not count, because nothing can wait for hours. It is started again
   * if a chunk has moved.
   */
  get isWriting(): boolean {
    return this.#watched.values().some((image) => !this.isIncomplete(image))
  }

  /** Whether the image is still being downloaded. */
  isIncomplete(image: ImageId): boolean {
    return this.#held.incomplete?.has(image) === true
  }

  /** Whether a guest's read of an incomplete image would fail again, because its chunks or its server are missing. */
  lacksData(image: ImageId): boolean {
    return (
      this.isIncomplete(image) && (!this.#isFed(image) || this.#held.incomplete?.isAwaited(image) === true)
    )
  }

  #isFed(image: ImageId): boolean {
    return this.#fed.get(image)?.hasEnded() === false
  }

  /**
   * Names a disk's base (backing) file after the image that it holds since an overlay was merged into it. No other disk
   * may use that image.
   */
  async publish(image: ImageId, path: string): Promise<void> {
    await this.delete(image)
    await link(path, this.path(image))
    await syncFolder(this.#folder)
  }

  /**
   * Deletes an image's base file name and syncs the folder, so that no crash restores the name for a file that has
   * changed since.
   */
  async withdraw(image: ImageId): Promise<void> {
    await this.delete(image)
    await syncFolder(this.#folder)
  }

  /** Returns whether `path` is the base file that disks on this image get. */
  async isFile(image: ImageId, path: string): Promise<boolean> {
    // The paths are compared first, because a file that is still being written does not exist under its final name yet.
    return resolve(path) === resolve(this.path(image)) || isSameFile(path, this.path(image))
  }

  async delete(image: ImageId): Promise<void> {
    const ahead = await take(this.#ahead, image)
    ahead?.kill()
    await (await take(this.#landings, image))?.close()
    this.#fed.delete(image)
    // A writer process ends when its partial file is gone. The final name is deleted afterwards, because the process
    // may have renamed the file meanwhile.
    for (const path of [...(await this.#partials(image)), this.path(image), this.#socket(image)])
      await rm(path, { force: true })
  }

  /** Returns the disk space that an image's base file takes, including partial files. */
  async bytes(image: ImageId): Promise<number> {
    let bytes = 0
    for (const path of [this.path(image), ...(await this.#partials(image))])
      bytes += await allocatedBytes(path)
    return bytes
  }

  async #partials(image: ImageId): Promise<string[]> {
    const names = await readdir(this.#folder)
    return names
      .filter((name) => name.startsWith(`${image}.`) && name.endsWith(PARTIAL))
      .map((name) => join(this.#folder, name))
  }

  async #deletePartials(image: ImageId): Promise<void> {
    for (const partial of await this.#partials(image)) await rm(partial, { force: true })
  }

  #newPartial(image: ImageId, mark = ''): string {
    return join(this.#folder, `${image}.${randomUUID()}${mark}${PARTIAL}`)
  }

  #socket(image: ImageId): string {
    return baseSocket(this.#folder, image)
  }

  /** Watches an image's writer process, and restarts it if it ends before the file is complete. */
  #watch(image: ImageId): void {
    if (this.#watched.has(image)) return
    this.#watched.add(image)
    const watch = async (): Promise<void> => {
      let waitMs = 0
      while (!(await exists(this.path(image)))) {
        await idle(waitMs)
        // If the folder is unreadable, the wait for the base file continues, and the check is retried.
        if (await this.#isUsable(image).catch(() => false)) {
          waitMs = CHECK_MS
          continue
        }
        if (!this.#isUsed(image)) return
        waitMs = Math.min(Math.max(CHECK_MS, 2 * waitMs), RETRY_MS_MAX)
        // The check for free space is skipped, because guests already run on this base.
        await this.open(image, false).catch(() => {})
      }
    }
    void watch().finally(() => {
      this.#watched.delete(image)
      if (!this.isIncomplete(image)) this.#fed.delete(image)
    })
  }

  /** Whether the image has a process that will finish its file. A process that an earlier peer has fed never does. */
  async #isUsable(image: ImageId): Promise<boolean> {
    const wasFed = (await this.#partials(image)).some((path) => path.endsWith(FED + PARTIAL))
    return (this.#isFed(image) || !wasFed) && this.#isServed(image)
  }

  async #isServed(image: ImageId): Promise<boolean> {
    // A writer process whose partial file is gone is about to end, so it does not count.
    if ((await this.#partials(image)).length === 0) return false
    return isListening(this.#socket(image))
  }

  #launch(manifest: Manifest, kind: Pick<Launch, 'incomplete' | 'isAhead'>): Promise<BaseProcess> {
    const { image } = manifest
    return launchBase(manifest, this.#stores.chunks, {
      partial: this.#newPartial(image, kind.incomplete && FED),
      path: this.path(image),
      socket: this.#socket(image),
      ...kind,
      isServed: () => this.#isServed(image),
    })
  }
}

function take<T>(begun: Map<ImageId, Promise<T | undefined>>, image: ImageId): Promise<T | undefined> {
  const taken = begun.get(image)
  begun.delete(image)
  return taken ?? Promise.resolve(undefined)
}
