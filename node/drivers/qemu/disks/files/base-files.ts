/**
 * The raw files under VMs' disks: `<image>.raw`, one for each image in use. A small one is written at once. A large one is
 * written by a process of its own (storage/files/bases/base-process.ts), which serves it meanwhile, so a guest starts within a
 * second whatever the size of its image, and goes on without this peer:
 *
 *   missing ──open──▶ written and served ──complete──▶ `<image>.raw` ──no disk uses it──▶ missing
 *                        │          ▲
 *         the process ends ─CHECK_MS─▶ started again
 *
 * For an image that is still being fetched, `writeAhead` starts the process early, with the chunks that are here. No disk uses that file
 * before `open`. Without this peer the process ends, and the next start of the peer deletes its file.
 *
 * Guests that read from the process switch to the file when it exists (served-disks.ts). While no process serves them, their
 * reads wait. If the process ends after the file is complete, this peer serves those that have not switched (base-server.ts).
 *
 * Where there is no room for the file beside the image's chunks, this peer writes it out of their room, and the guest waits for that
 * (../merging/held-bases.ts).
 *
 * Invariants:
 * - Every disk has its base, or a process that writes it, soon after this peer has started.
 * - Each process writes a file of its own, so that none ever reads what another one has not written yet. A process whose file
 *   was deleted ends, and its guests connect to the next one.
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
import { type BaseProcess, launchBase } from './base-launch.ts'

/** How often it is checked whether a process still serves its image. */
const CHECK_MS = 1_000
const RETRY_MS_MAX = 60_000
const COMPLETE_CHECK_MS = 100
/** The last step is the fsync of all that the host has cached. */
const STALL_MS = 600_000

/** Of an image's data: so much must be spare besides, for what guests write until its frames are deleted. */
const BESIDE_SHARE = 0.25

const PARTIAL = '.writing'

export class BaseFiles {
  readonly #folder: string
  readonly #stores: HeldBases['stores']
  readonly #held: HeldBases
  readonly #isUsed: (image: ImageId) => boolean
  readonly #opening = new Map<ImageId, Promise<string | undefined>>()
  /** Images that are written by processes. */
  readonly #watched = new Set<ImageId>()
  /** Processes that write ahead, and wait for the rest of their image. Undefined where none was started after all. */
  readonly #ahead = new Map<ImageId, Promise<BaseProcess | undefined>>()

  constructor(folder: string, held: HeldBases, isUsed: (image: ImageId) => boolean) {
    this.#folder = folder
    this.#stores = held.stores
    this.#held = held
    this.#isUsed = isUsed
  }

  /** Continues what an earlier peer has begun. @param used Images whose files the disks of this host need. */
  async load(used: ReadonlySet<ImageId>): Promise<void> {
    const missing = new Set<ImageId>()
    for (const image of used) if (!(await exists(this.path(image)))) missing.add(image)
    for (const name of await readdir(this.#folder)) {
      const image = name.slice(0, name.indexOf('.'))
      if (name.endsWith(PARTIAL) && !missing.has(image)) await rm(join(this.#folder, name), { force: true })
      // A crash came before the first disk on it, or after the last.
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
    const { image } = manifest
    if (this.#opening.has(image) || this.#ahead.has(image)) return
    const start = async (): Promise<BaseProcess | undefined> => {
      const bytes = dataBytesOf(manifest)
      const isBegun = (await this.#partials(image)).length > 0 || (await exists(this.path(image)))
      if (isBegun || bytes <= this.#held.sizes.smallBaseBytes) return undefined
      // The chunks that are still to come may need as much room as the file.
      if ((await spareBytes(this.#folder)) < (2 + BESIDE_SHARE) * bytes) return undefined
      const writer = await this.#launch(manifest, true)
      await writer.started()
      return writer
    }
    this.#ahead.set(
      image,
      start().catch(() => undefined),
    )
  }

  #takeAhead(image: ImageId): Promise<BaseProcess | undefined> {
    const ahead = this.#ahead.get(image)
    this.#ahead.delete(image)
    return ahead ?? Promise.resolve(undefined)
  }

  async #open(image: ImageId, needsRoom: boolean, onProgress: OnProgress): Promise<string | undefined> {
    const ahead = await this.#takeAhead(image)
    // A process that fails is ended. The one that is started in its place below finds out whether the image is to blame.
    await ahead?.serve().catch(() => this.#deletePartials(image))
    if (await exists(this.path(image))) return undefined
    if (!(await this.#isServed(image))) {
      // Its process may just have finished it.
      if (await exists(this.path(image))) return undefined
      const manifest = await manifestOf(image, this.#stores)
      if (dataBytesOf(manifest) <= this.#held.sizes.smallBaseBytes) {
        const written = await materialise(manifest, this.#stores.chunks, this.path(image))
        if (!written.ok) throw new GodwitError(written.failure)
        return undefined
      }
      await this.#deletePartials(image)
      const spare = needsRoom ? (await spareBytes(this.#folder)) / dataBytesOf(manifest) : Infinity
      if (spare < 1 + BESIDE_SHARE && this.#held.isInPlace) {
        await this.#held.convert(manifest, this.#newPartial(image), this.path(image), onProgress)
        return undefined
      }
      if (spare < 1) throw new GodwitError({ code: 'DISK_FULL', path: this.#folder })
      await (await this.#launch(manifest)).serve()
    }
    this.#watch(image)
    return this.#socket(image)
  }

  /** Resolves when the file is complete. @throws GodwitError as `open`; TIMEOUT when it has not grown for STALL_MS. */
  async complete(image: ImageId, onProgress: OnProgress): Promise<void> {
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

  /** Whether a process writes one, from chunks whose places it was told at its start. */
  get isWriting(): boolean {
    return this.#watched.size > 0
  }

  /** Gives the base of a merged disk the name of its image. No other disk may use that image. */
  async publish(image: ImageId, path: string): Promise<void> {
    await this.delete(image)
    await link(path, this.path(image))
    await syncFolder(this.#folder)
  }

  /** Synced, so that no crash brings the name back for a file that has changed since. */
  async withdraw(image: ImageId): Promise<void> {
    await this.delete(image)
    await syncFolder(this.#folder)
  }

  /** Whether disks on this image get that file. */
  async isFile(image: ImageId, path: string): Promise<boolean> {
    // The file may still be being written, and so not exist yet.
    return resolve(path) === resolve(this.path(image)) || isSameFile(path, this.path(image))
  }

  async delete(image: ImageId): Promise<void> {
    const ahead = await this.#takeAhead(image)
    ahead?.kill()
    // A process that writes the file ends when the file is gone. It may have renamed it meanwhile.
    for (const path of [...(await this.#partials(image)), this.path(image), this.#socket(image)])
      await rm(path, { force: true })
  }

  /** What the file takes on the disk. */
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

  #newPartial(image: ImageId): string {
    return join(this.#folder, `${image}.${randomUUID()}${PARTIAL}`)
  }

  #socket(image: ImageId): string {
    return baseSocket(this.#folder, image)
  }

  /** Starts a process again when it has ended too early. */
  #watch(image: ImageId): void {
    if (this.#watched.has(image)) return
    this.#watched.add(image)
    const watch = async (): Promise<void> => {
      let waitMs = 0
      while (!(await exists(this.path(image)))) {
        await idle(waitMs)
        // A folder that cannot be read now is looked at again.
        if (await this.#isServed(image).catch(() => false)) {
          waitMs = CHECK_MS
          continue
        }
        if (!this.#isUsed(image)) return
        waitMs = Math.min(Math.max(CHECK_MS, 2 * waitMs), RETRY_MS_MAX)
        // Guests that run already need no room.
        await this.open(image, false).catch(() => {})
      }
    }
    void watch().finally(() => this.#watched.delete(image))
  }

  async #isServed(image: ImageId): Promise<boolean> {
    // Without its file the process is about to end.
    if ((await this.#partials(image)).length === 0) return false
    return isListening(this.#socket(image))
  }

  #launch(manifest: Manifest, isAhead = false): Promise<BaseProcess> {
    const { image } = manifest
    return launchBase(manifest, this.#stores.chunks, {
      partial: this.#newPartial(image),
      path: this.path(image),
      socket: this.#socket(image),
      isAhead,
      isServed: () => this.#isServed(image),
    })
  }
}
