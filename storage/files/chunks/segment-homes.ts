/**
 * Segments in pools (node/drivers/common/pools.ts). Each has a symbolic link under its usual name, so readers need not know, and a store
 * changes its pool a segment at a time: a collection copies those that are elsewhere.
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
  /** Has a link to each pool, by its name. */
  readonly folder: string
  /** The pool for new segments; undefined for the store's own folder. */
  readonly next: string | undefined
  /** Is asked for each pool that the store uses. Undefined for one that was given up. */
  use(name: string): Mount | undefined
}

const NAME = /^(\d{8})\.segment$/

export const pathOf = (folder: string, segment: number): string =>
  join(folder, `${String(segment).padStart(8, '0')}.segment`)

export class SegmentHomes {
  /** Of the links. */
  readonly folder: string
  /** Where new segments go. */
  readonly home: string
  /** Is away while any pool with segments is. */
  readonly mount: Mount
  /** Ascending, as they were found. */
  readonly numbers: number[]
  /** The folder of each segment that is in a pool. */
  readonly #homes: Map<number, string>
  readonly #givenUp: ReadonlySet<string>

  /** Reads nothing in a pool. */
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

  /** Once the pools are present. Segments of one that was given up become empty, so that their numbers are not used again. */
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
    // A crash came between a file and its link.
    for (const name of this.home === this.folder ? [] : await readdir(this.home))
      if (NAME.test(name) && !this.#isKnown(Number.parseInt(name))) await rm(join(this.home, name))
  }

  /** A pool that cannot be read is not empty. */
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

  /** An empty segment, whose name is synced. */
  async create(segment: number): Promise<FileHandle> {
    const [path, link] = [pathOf(this.home, segment), pathOf(this.folder, segment)]
    if (path !== link || this.#homes.has(segment)) await this.remove(segment)
    const file = await open(path, 'w')
    try {
      await syncFolder(this.home)
      if (path === link) return file
      // The folder of the chunks may be a link itself.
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
