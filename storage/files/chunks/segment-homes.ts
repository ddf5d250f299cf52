/**
 * Places segments in storage pools (node/drivers/common/pools.ts). Each such segment has a symbolic link under its
 * usual name, so readers need not know about pools. A store moves to another pool one segment at a time: garbage
 * collection copies the segments that are outside the new pool.
 *
 *   chunks/segments/00000007.segment ─▶ ../../pools/<name>/00000007.segment
 *
 * Invariant: a link is made after its file, and deleted before it.
 */
import { mkdir, open, readdir, readlink, realpath, rm, symlink, writeFile } from 'node:fs/promises'
import { basename, dirname, join, relative, resolve } from 'node:path'
import type { FileHandle } from 'node:fs/promises'
import { syncFolder } from '../system/durable.ts'
import { ALWAYS_THERE, type Mount } from '../system/mount.ts'

export type StorePools = {
  /** The folder that has a symbolic link to each pool, named after the pool. */
  readonly folder: string
  /** The pool for new segments, or `undefined` for the store's own folder. */
  readonly next: string | undefined
  /** Returns a pool's mount, or `undefined` if the pool was given up. It is called for each pool that the store uses. */
  use(name: string): Mount | undefined
}

const NAME = /^(\d{8})\.segment$/

export const pathOf = (folder: string, segment: number): string =>
  join(folder, `${String(segment).padStart(8, '0')}.segment`)

export class SegmentHomes {
  /** The store's own segment folder, which has the symbolic links to segments in pools. */
  readonly folder: string
  /** The folder in which new segments are created. */
  readonly home: string
  /** The combined mount of all pools with segments. It is unavailable while any of these pools is. */
  readonly mount: Mount
  /** The numbers of the segments that were found when the store was opened, in ascending order. */
  readonly numbers: number[]
  /** The folder of each segment file of the chunk store that is in a storage pool. */
  readonly #homes: Map<number, string>
  readonly #givenUp: ReadonlySet<string>

  /** Finds the segments and their pools from the symbolic links alone, without reading from any pool. */
  static async find(folder: string, pools?: StorePools): Promise<SegmentHomes> {
    await mkdir(folder, { recursive: true })
    const homes = new Map<number, string>()
    const numbers: number[] = []
    for (const entry of await readdir(folder, { withFileTypes: true })) {
      const segment = Number(NAME.exec(entry.name)?.[1] ?? Number.NaN)
      if (!Number.isNaN(segment)) numbers.push(segment)
      if (Number.isNaN(segment) || !entry.isSymbolicLink()) continue
      const home = dirname(resolve(await realpath(folder), await readlink(pathOf(folder, segment))))
      const isPool = pools !== undefined && basename(dirname(home)) === basename(pools.folder)
      homes.set(segment, isPool ? join(pools.folder, basename(home)) : home)
    }
    return new SegmentHomes(
      folder,
      numbers.toSorted((a, b) => a - b),
      homes,
      pools,
    )
  }

  private constructor(
    folder: string,
    numbers: number[],
    homes: Map<number, string>,
    pools: StorePools | undefined,
  ) {
    this.folder = folder
    this.home = pools?.next === undefined ? folder : join(pools.folder, pools.next)
    this.numbers = numbers
    this.#homes = homes
    const used = new Set([this.home, ...homes.values()].filter((home) => home !== folder))
    const mounts = new Map([...used].map((home) => [home, pools?.use(basename(home))]))
    this.#givenUp = new Set([...used].filter((home) => mounts.get(home) === undefined))
    this.mount = [...mounts.values()].flatMap((mount) => mount ?? []).reduce(both, ALWAYS_THERE)
  }

  /**
   * Reconciles the segments' symbolic links with the files in the pools. Call it once the pools are present. Segments
   * of a pool that was given up become empty files, so that their numbers are not reused.
   */
  async tidy(): Promise<void> {
    const names = new Map<string, ReadonlySet<string>>()
    for (const home of new Set(this.#homes.values())) names.set(home, new Set(await this.#namesIn(home)))
    const lost = [...this.#homes].flatMap(([segment, home]) =>
      names.get(home)?.has(basename(pathOf(home, segment))) === true ? [] : segment,
    )
    if (lost.length > 0) this.numbers.push((this.numbers.at(-1) ?? 0) + 1)
    for (const segment of lost.length > 0 ? [this.numbers.at(-1) as number, ...lost] : []) {
      await rm(pathOf(this.folder, segment), { force: true })
      await writeFile(pathOf(this.folder, segment), '')
      await syncFolder(this.folder)
      this.#homes.delete(segment)
    }
    // A segment file in a storage pool without its symbolic link is left from a crash between the operations on the
    // file and on its link, so it is deleted.
    for (const name of this.home === this.folder ? [] : await readdir(this.home))
      if (NAME.test(name) && !this.#isKnown(Number.parseInt(name))) await rm(join(this.home, name))
  }

  /**
   * Lists the files in a pool. A pool that cannot be read causes an error, and counts as empty only if it is missing
   * and was given up.
   */
  #namesIn(home: string): Promise<string[]> {
    return readdir(home).catch((error: NodeJS.ErrnoException) => {
      if (error.code !== 'ENOENT' || !this.#givenUp.has(home)) throw error
      return []
    })
  }

  #isKnown(segment: number): boolean {
    return this.#homes.has(segment) || this.numbers.includes(segment)
  }

  isInPool(segment: number): boolean {
    return this.#homes.has(segment)
  }

  poolOf(segment: number): string | undefined {
    const home = this.#homes.get(segment)
    return home && basename(home)
  }

  isMisplaced(segment: number): boolean {
    return (this.#homes.get(segment) ?? this.folder) !== this.home
  }

  /** Creates an empty segment, and syncs its directory entry. */
  async create(segment: number): Promise<FileHandle> {
    const path = pathOf(this.home, segment)
    const link = pathOf(this.folder, segment)
    if (path !== link || this.#homes.has(segment)) await this.remove(segment)
    const file = await open(path, 'w')
    try {
      await syncFolder(this.home)
      if (path === link) return file
      // The relative link is computed from real paths, because the chunks' folder may itself be a symbolic link.
      const target = pathOf(join(await realpath(dirname(this.home)), basename(this.home)), segment)
      await symlink(relative(await realpath(this.folder), target), link)
      this.#homes.set(segment, this.home)
      await syncFolder(this.folder)
      return file
    } catch (error) {
      await file.close()
      throw error
    }
  }

  async remove(segment: number): Promise<void> {
    const home = this.#homes.get(segment)
    this.#homes.delete(segment)
    await rm(pathOf(this.folder, segment), { force: true })
    await syncFolder(this.folder)
    if (home !== undefined) await rm(pathOf(home, segment), { force: true })
  }
}

const both = (one: Mount, other: Mount): Mount =>
  one === ALWAYS_THERE
    ? other
    : {
        get isAway() {
          return one.isAway || other.isAway
        },
        guard: (work) => one.guard(() => other.guard(work)),
        read: (work) => one.guard(() => other.read(work)),
      }
