/**
 * Tracks the *held files*: the files of VMs' disks to which the chunk store refers instead of copying their chunks
 * (docs/internals/decisions/0026-disks-held-once.md). The store has a hard link of its own to each, in a folder on its
 * file system:
 *
 *   <number>.raw                  a base
 *   <number>.on-<number>.qcow2    a frozen overlay, which is read together with that base
 *
 * So a driver deletes and renames its files as it likes. A file that has no other link is an orphan, which garbage
 * collection empties.
 *
 * Invariants:
 * - The store knows a file only by the number in its name, which stays the same when the folder is copied to another
 *   disk. A copy that was made without hard links leaves the store with orphans that have the right content, and the
 *   driver's files get new numbers.
 * - A file in a folder that is not attached, or in a pool that is unavailable, counts as absent and not as damaged.
 */
import { randomInt } from 'node:crypto'
import type { Stats } from 'node:fs'
import { link, mkdir, open, readdir, rm, stat } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { free } from '../../../protocols/buffers.ts'
import { failureOf, GodwitError } from '../../../protocols/errors.ts'
import type { Extent } from '../../images/image-reader.ts'
import { rawFrame } from '../../images/raw-frame.ts'
import { readAt, type ReadPart } from '../system/bad-sectors.ts'
import { syncFolder } from '../system/durable.ts'
import { ifMissing } from '../system/missing.ts'
import { isSameFile } from '../system/same-file.ts'
import { discardExtents, roomOf } from '../system/sparse-files.ts'
import { ALWAYS_THERE, type Mount } from '../system/mount.ts'
import { placeholdersBelow, placeholdersOf } from '../system/nfs-placeholders.ts'
import { OverlayFile } from './overlay-file.ts'

const NAME = /^(\d+)\.(?:raw|on-(\d+)\.qcow2)$/

/** No file has this number. A reference to it says that the chunk is gone. */
export const NO_FILE = 0

export type HeldFile = {
  readonly number: number
  readonly folder: string
  readonly path: string
  /** For an overlay, the number that the chunk store has given to its backing file. */
  readonly under: number | undefined
}

/**
 * A disk file to which the chunk store refers, and which garbage collection does not empty until this handle is
 * disposed.
 */
export type Pinned = HeldFile & Disposable
export type Orphan = HeldFile & { readonly bytes: number }

export class HeldFiles {
  /** The disk space that orphans (files to which only the store has a link) took when they were last listed. */
  orphanBytes = 0
  readonly #files = new Map<number, HeldFile>()
  readonly #pins = new Set<Pinned>()
  readonly #mounts = new Map<string, Mount>()
  /** For each folder, the queue that makes hard links one at a time. */
  readonly #linking = new Map<string, Promise<unknown>>()

  async attach(folder: string, mount = ALWAYS_THERE): Promise<void> {
    this.#mounts.set(folder, mount)
    for (const name of await readdir(folder).catch(ifMissing([]))) {
      const [, number, under] = NAME.exec(name) ?? []
      if (number !== undefined) this.#add(folder, name, Number(number), under && Number(under))
    }
  }

  folders(): string[] {
    return [...new Set(this.#present().map(({ folder }) => folder))]
  }

  hasAnyIn(folder: string): boolean {
    return this.#files.values().some((file) => file.folder === folder)
  }

  #present(): HeldFile[] {
    return [...this.#files.values()].filter((file) => !this.mountOf(file).isAway)
  }

  mountOf({ folder }: Pick<HeldFile, 'folder'>): Mount {
    return this.#mounts.get(folder) ?? ALWAYS_THERE
  }

  folderOf(number: number): string | undefined {
    return this.#files.get(number)?.folder
  }

  isInDataFolder(number: number): boolean {
    const file = this.#files.get(number)
    return file !== undefined && this.mountOf(file).name === undefined
  }

  has(number: number): boolean {
    const file = this.#files.get(number)
    if (file === undefined || this.mountOf(file).isAway) return false
    return file.under === undefined || this.#files.has(file.under)
  }

  overlaysOn({ number }: HeldFile): HeldFile[] {
    return [...this.#files.values()].filter(({ under }) => under === number)
  }

  /**
   * Pins a file, after hard-linking it into `folder` unless it is linked there already. An overlay keeps the base with
   * which it was first pinned.
   */
  pin(folder: string, path: string, under?: HeldFile): Promise<Pinned> {
    const pinned = Promise.resolve(this.#linking.get(folder)).then(async () => {
      const file = (await this.#linkOf(folder, path)) ?? (await this.#link(folder, path, under))
      const pin = { ...file, [Symbol.dispose]: () => void this.#pins.delete(pin) }
      this.#pins.add(pin)
      return pin
    })
    this.#linking.set(
      folder,
      pinned.catch(() => {}),
    )
    return pinned
  }

  /** Returns the store's own hard link to the file at `path`, if it has one. */
  async #linkOf(folder: string, path: string): Promise<HeldFile | undefined> {
    for (const file of this.#files.values())
      if (file.folder === folder && (await isSameFile(file.path, path))) return file
    return undefined
  }

  async #link(folder: string, path: string, under: HeldFile | undefined): Promise<HeldFile> {
    // The file's number is random instead of sequential, because link folders that the store has not read yet also use
    // numbers.
    const number = randomInt(NO_FILE + 1, 2 ** 32)
    if (this.#files.has(number)) return this.#link(folder, path, under)
    const name = under === undefined ? `${number}.raw` : `${number}.on-${under.number}.qcow2`
    if ((await mkdir(folder, { recursive: true, mode: 0o700 })) !== undefined)
      await syncFolder(join(folder, '..'))
    await link(path, join(folder, name))
    try {
      await syncFolder(folder)
      if (!(await isSameFile(path, join(folder, name))))
        throw new GodwitError({
          code: 'IO',
          path,
          why: 'its file system does not show which names are hard links to one file',
        })
      return this.#add(folder, name, number, under?.number)
    } catch (error) {
      // The hard link is removed so that a retry cannot give the file a second number in the chunk store. A merge of
      // the disk's overlay would save the chunks under only one of the numbers.
      await rm(join(folder, name), { force: true })
      throw error
    }
  }

  #add(folder: string, name: string, number: number, under: number | '' | undefined): HeldFile {
    const file = { number, folder, path: join(folder, name), under: under || undefined }
    this.#files.set(number, file)
    return file
  }

  /**
   * Reads a range of a disk file to which the chunk store refers, without verifying the content.
   * @throws GodwitError IO when the file is absent.
   */
  async read(number: number, position: number, length: number): Promise<ReadPart> {
    const file = this.#files.get(number)
    if (file === undefined)
      throw new GodwitError({ code: 'IO', path: `held/${number}`, why: 'its disk is missing' })
    const under = file.under === undefined ? undefined : await this.read(file.under, position, length)
    return this.mountOf(file).read(async () => {
      if (under === undefined) {
        await using base = await open(file.path)
        return await readAt(base, position, length)
      }
      const { content } = under
      try {
        await using overlay = await OverlayFile.open(file.path)
        return { content, unreadable: await overlay.readOver(position, content, under.unreadable) }
      } catch (error) {
        throwUnlessDamage(error)
        return { content, unreadable: [{ start: 0, length }] }
      }
    })
  }

  /** Does what `read` does, and returns the content as an uncompressed frame. */
  async readFrame(number: number, position: number, length: number): Promise<Uint8Array> {
    const { content } = await this.read(number, position, length)
    const frame = rawFrame(content)
    free(content)
    return frame
  }

  /**
   * Returns the unpinned disk files to which only the chunk store has a hard link. Overlays come first, because they
   * need their base files.
   */
  async orphans(): Promise<Orphan[]> {
    const orphans: Orphan[] = []
    const placeholders = new Map<string, string[]>()
    for (const file of this.#present()) {
      const found = await this.#statWithNames(file, placeholders)
      const isPinned = this.#pins.values().some(({ number }) => number === file.number)
      if (found?.names === 1 && !isPinned) orphans.push({ ...file, bytes: roomOf(found.stats) })
    }
    this.orphanBytes = orphans.reduce((sum, { bytes }) => sum + bytes, 0)
    return orphans.toSorted((a, b) => Number(a.under === undefined) - Number(b.under === undefined))
  }

  async hasOtherName(file: HeldFile): Promise<boolean> {
    return ((await this.#statWithNames(file, new Map()))?.names ?? 0) > 1
  }

  /**
   * Reads a file's status, and counts its names without the placeholders of NFS. A confined guest has its first overlay
   * as a bind mount, so that overlay keeps a placeholder for as long as the guest runs.
   * @param listed The placeholders around each folder of the store, as far as the caller has listed them already.
   * @returns Undefined if the file is absent.
   */
  async #statWithNames(
    { folder, path }: HeldFile,
    listed: Map<string, string[]>,
  ): Promise<{ stats: Stats; names: number } | undefined> {
    const mount = this.mountOf({ folder })
    const read = async (): Promise<{ stats: Stats; names: number }> => {
      const placeholders = listed.get(folder) ?? (await placeholdersBelow(dirname(folder)))
      listed.set(folder, placeholders)
      const stats = await stat(path)
      return { stats, names: stats.nlink - (await placeholdersOf(path, placeholders)) }
    }
    return mount
      .read(read)
      .catch((error: NodeJS.ErrnoException) => (mount.isAway ? undefined : ifMissing(undefined)(error)))
  }

  /** Deletes the store's link to a file. The caller must ensure that no chunk needs the file. */
  async remove({ folder, number, path }: HeldFile): Promise<void> {
    this.#files.delete(number)
    await rm(path, { force: true })
    await syncFolder(folder)
  }
}

/**
 * Punches holes in a base file that no disk uses any more, from `from` to `end`, except for the extents in `kept`,
 * which must be in ascending order.
 */
export async function punchAround(
  { path }: Orphan,
  kept: readonly Extent[],
  from: number,
  end: number,
): Promise<void> {
  const last = { start: Math.min(end, (await stat(path)).size), length: 0 }
  const gaps = [...kept, last].map(({ start: next }, at) => {
    const before = kept[at - 1]
    const start = before === undefined ? from : before.start + before.length
    return { start, length: next - start }
  })
  await punchUnlessOpen(path, gaps)
}

/** Frees the disk space of these chunks by punching holes in a file that no disk uses any more. */
export async function punchChunks({ path, under }: Orphan, chunks: readonly Extent[]): Promise<void> {
  if (under === undefined) return punchUnlessOpen(path, chunks)
  const holes: Extent[] = []
  try {
    await using overlay = await OverlayFile.open(path)
    for (const chunk of chunks)
      for await (const { length, offset } of overlay.pieces(chunk))
        if (offset !== undefined) holes.push({ start: offset, length })
  } catch (error) {
    throwUnlessDamage(error)
  }
  await punchUnlessOpen(path, holes)
}

/**
 * Rethrows an error unless it means that an overlay is damaged. An unsupported format counts as damage, because the
 * overlay was readable when the store linked it.
 */
function throwUnlessDamage(error: unknown): void {
  if (!['DATA_CORRUPT', 'UNSUPPORTED'].includes(failureOf(error).code)) throw error
}

/**
 * Punches holes in a file unless it is open, because a guest may still be reading it. The space is then freed when the
 * whole file is removed.
 */
const punchUnlessOpen = (path: string, holes: readonly Extent[]): Promise<void> =>
  discardExtents(path, holes, 'on').catch(() => {})
