/**
 * Pools: folders on other file systems for disks and for the chunk store (docs/guides/pools.md). The peer creates a
 * folder with a random name in each pool. So it can tell an empty mount point from the mounted disk, and two hosts that
 * use one share never collide. The data folder has:
 *
 *   pools/<name>         a symbolic link to that folder. Without the link the peer creates a new folder
 *   pools/<name>.json    the pool's size and contents, for the time that the pool is unavailable (*away*)
 *   pools/<name>.shared  made by an operator: the pool is meant to share the file system of the data folder or of another pool
 *
 * The peer probes each pool periodically. The code calls a probe a *look*.
 *
 *   away ──a probe succeeds: load the pool, once──▶ present ──its folder is gone, or a probe fails or takes `hangMs`──▶ away
 *
 * After its first probe, and after each new mount, a pool gets a *trial* of what its file system can do (pool-trial.ts).
 *
 * Invariant: no call on a pool is synchronous, and one probe and one trial run at a time. So a pool that hangs blocks a bounded
 * number of threads.
 */
import { randomBytes } from 'node:crypto'
import { mkdir, readdir, readlink, rename, rm, statfs, symlink } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { z } from 'zod'
import { failureOf, GodwitError } from '../../../protocols/errors.ts'
import { DEFAULT_POOL, POOL_COVERED, type PoolNeed } from '../../../protocols/pools.ts'
import { exists, syncFolder, writeWhole } from '../../../storage/files/system/durable.ts'
import type { Mount } from '../../../storage/files/system/mount.ts'
import { deleteLeftPlaceholders } from '../../../storage/files/system/nfs-placeholders.ts'
import type { PoolState } from '../disks.ts'
import { fileSystemOf } from './file-system.ts'
import { readJson } from './host-files.ts'
import { lacksOf } from './pool-trial.ts'
import { idle, pacedTurns, turns, unlessAborted } from './waits.ts'
import { writeProbe } from '../../../storage/files/system/write-probe.ts'
import { because, type Reason } from '../../../protocols/causes.ts'

/**
 * `lookMs` is the interval between probes of a storage pool, each of which syncs a write. `hangMs` is their timeout,
 * because a busy disk may take many seconds. `startMs` is how long the peer's start waits for a probe.
 */
const TIMES = { lookMs: 10_000, hangMs: 30_000, startMs: 10_000 }
/**
 * The most concurrent reads in one pool. All pools together can then use half of the threads that `godwit up` gives
 * libuv.
 */
const READS_MAX = 8
const READ_TURN_MS = 24 * 3_600_000
/** A pool that lacks something is tried again after this time, because its server can change without a new mount. */
const RETRIAL_MS = 600_000

const recordSchema = z.object({
  totalBytes: z.number(),
  contents: z.array(z.string()),
  /** The other pool on whose file system this pool lies, or an empty text. Records of version 0.2.0 lack this field and the next. */
  sharesWith: z.string().optional(),
  hasChunks: z.boolean().optional(),
})
type PoolRecord = z.infer<typeof recordSchema>

export type Room = { readonly totalBytes: number; readonly freeBytes: number }

type PoolsOptions = {
  readonly dataDir: string
  /** The configured path of each pool, by its name. */
  readonly paths: Readonly<Record<string, string>>
  readonly capacitiesGiB?: Readonly<Record<string, number>>
  readonly times?: typeof TIMES
}

/** Opens all pools. This includes pools that were removed from the configuration, because their contents stay in use. */
export async function openPools({
  capacitiesGiB = {},
  dataDir,
  paths,
  times = TIMES,
}: PoolsOptions): Promise<Pool[]> {
  const records = join(dataDir, 'pools')
  if (Object.keys(paths).length > 0) await mkdir(records, { recursive: true, mode: 0o700 })
  const found = await readdir(records).catch((): string[] => [])
  const names = new Set([...Object.keys(paths), ...found.filter((name) => !name.includes('.'))])
  const fileSystems = new Map([[DEFAULT_POOL, names.size === 0 ? undefined : await fileSystemOf(dataDir)]])
  const read = [...names].map(async (name) => {
    const link = join(records, name)
    const known = await readlink(link).catch(() => undefined)
    const record = known === undefined ? undefined : await readJson(`${link}.json`, recordSchema)
    const isNamed = Object.hasOwn(paths, name)
    const path = isNamed ? (paths[name] as string) : dirname(known ?? '')
    const folder = join(path, basename(known ?? `godwit-${randomBytes(6).toString('hex')}`))
    const capacity = Object.hasOwn(capacitiesGiB, name) ? (capacitiesGiB[name] ?? 0) * 1024 ** 3 : undefined
    return { terms: { name, link, folder, known, times, capacity, isNamed, fileSystems }, record }
  })
  const all = await Promise.all(read)
  // If two pools share a file system, its capacity is counted for the pool that was there first.
  const isSettled = (record: PoolRecord | undefined): number =>
    Number(record !== undefined && !record.sharesWith)
  for (const { terms } of all.toSorted((a, b) => isSettled(b.record) - isSettled(a.record)))
    if (terms.isNamed) fileSystems.set(terms.name, undefined)
  const pools = all.map(({ record, terms }) => new Pool(terms, record))
  await Promise.all(pools.map((pool) => pool.watch()))
  return pools
}

type PoolPaths = {
  readonly name: string
  readonly link: string
  readonly folder: string
  /** The target of the pool's symbolic link, or undefined for a new pool. */
  known: string | undefined
  readonly times: typeof TIMES
  readonly capacity: number | undefined
  /** Whether the configuration names this pool. */
  readonly isNamed: boolean
  /**
   * The file system of each pool at its last probe, in a table that all pools share. A file system's capacity is
   * counted for its first pool.
   */
  readonly fileSystems: Map<string, string | undefined>
}

export class Pool implements Mount {
  readonly name: string
  readonly folder: string
  /** The pool's contents: `vms/<vm>`, `copies/<name>`, `kept/<name>`, and `held` while the store has files there. */
  contents: readonly string[]
  readonly #terms: PoolPaths
  readonly #closing = new AbortController()
  readonly #recording = turns()
  readonly #reading = pacedTurns(READS_MAX, READ_TURN_MS)
  #room: Room
  #recorded = ''
  #fault: Reason | undefined = because('other', 'does not answer')
  #present = new AbortController()
  #looking: Promise<void> | undefined
  #measuring: Promise<void> | undefined
  #trying: Promise<void> | undefined
  /** The result of the last trial that has ended, and the file system on which it ran. */
  #trial: { lacks: readonly PoolNeed[]; fileSystem: string | undefined; atMs: number } | undefined
  #onLacks: ((lacks: readonly PoolNeed[]) => void) | undefined
  #hasChunks = false
  /** The pool's record as it was when this peer started. */
  readonly #atStart: PoolRecord | undefined
  /** Whether an operator has said that this pool may share a file system. */
  #mayShare = false
  #hasLooked = false
  /** The pending function that loads the pool's disks. The pool counts as unavailable until it has run. */
  #load: (() => Promise<void>) | undefined

  constructor(terms: PoolPaths, record: PoolRecord | undefined) {
    this.name = terms.name
    this.folder = terms.folder
    this.contents = record?.contents ?? []
    this.#terms = terms
    this.#atStart = record
    this.#room = { totalBytes: record?.totalBytes ?? 0, freeBytes: 0 }
  }

  get isAway(): boolean {
    return this.#fault !== undefined || this.#load !== undefined
  }

  get isLeaving(): boolean {
    return !this.#terms.isNamed
  }

  /**
   * Whether the pool has a fault. This and the next three members implement `FolderId`
   * (../qemu/disks/folder/folder-id.ts).
   */
  get isUnknown(): boolean {
    return this.#fault !== undefined
  }

  async load(): Promise<void> {}

  async check(): Promise<void> {
    if (!(await exists(this.folder))) this.#fail('is missing')
    this.refuseUnknown()
  }

  refuseUnknown(): void {
    if (this.isUnknown) throw this.#error()
  }

  /**
   * Calls `load` once, as soon as the pool is available. Resolves after that call, or earlier if the pool is
   * unavailable.
   */
  async open(load: () => Promise<void>): Promise<void> {
    this.#load = load
    // Two probes of the storage pool may be needed, because the first may have begun before `load` was set.
    for (let looks = 0; looks < 2 && this.#load === load && !this.isUnknown; looks++)
      await this.#waitBriefly(this.#look())
  }

  refuseAway(): void {
    if (this.isAway) throw this.#error()
  }

  async guard<T>(work: () => Promise<T>): Promise<T> {
    this.refuseAway()
    return unlessAborted(this.#present.signal, work())
  }

  read<T>(work: () => Promise<T>): Promise<T> {
    return this.guard(() => this.#inTurnToRead(work))
  }

  #inTurnToRead<T>(work: () => Promise<T>): Promise<T> {
    const { signal } = this.#present
    return this.#reading(async () => (signal.throwIfAborted(), work()))
  }

  /**
   * Marks the pool as used by the chunk store, and returns the store's access to it. That access does not wait until
   * the disks are loaded.
   */
  forChunks(): Mount {
    this.#hasChunks = true
    const isAway = (): boolean => this.isUnknown
    const guard: Mount['guard'] = async (work) => (
      this.refuseUnknown(),
      unlessAborted(this.#present.signal, work())
    )
    return {
      get isAway() {
        return isAway()
      },
      guard,
      read: (work) => guard(() => this.#inTurnToRead(work)),
    }
  }

  /** Returns the total and free space from the previous call or probe, and refreshes them in the background. */
  room(): Room {
    void this.refreshRoom()
    return this.#room
  }

  /** Measures the pool's space. It resolves when `room` has the new figures, or when the pool turns out to be unavailable. */
  refreshRoom(): Promise<void> {
    return (this.#measuring ??= this.guard(() => this.#measure())
      .catch(() => {})
      .finally(() => (this.#measuring = undefined)))
  }

  /** Returns the pool's state, or undefined if the pool is neither configured nor in use. */
  state(): PoolState | undefined {
    const { capacity = this.#room.totalBytes, isNamed, link } = this.#terms
    if (!isNamed && this.contents.length === 0 && !this.#hasChunks) return undefined
    const vms = this.contents.flatMap((path) => /^vms\/(.+)/.exec(path)?.[1] ?? [])
    const away = this.isAway && { away: { why: 'is being read', ...this.#fault, link } }
    const other = this.#sharesWith()
    // The capacity of a storage pool that shares a file system with another pool counts if the operator has allowed the
    // sharing and set a capacity, which divides the file system.
    const isCounted = other === '' || (this.#mayShare && this.#terms.capacity !== undefined)
    const shares = !isCounted && { shares: { with: other, mark: this.#mayShare ? '' : `${link}.shared` } }
    const used = { vms, hasDisks: this.contents.length > 0, hasChunks: this.#hasChunks }
    return {
      name: this.name,
      path: dirname(this.folder),
      capacityBytes: isNamed && isCounted ? capacity : 0,
      ...this.#room,
      ...used,
      ...away,
      ...shares,
      ...(this.#lacks.length > 0 && { lacks: this.#lacks }),
    }
  }

  get #lacks(): readonly PoolNeed[] {
    return this.#trial?.lacks ?? []
  }

  /** Calls `report` with what the pool's file system lacks, now and whenever a trial finds other lacks. */
  followLacks(report: (lacks: readonly PoolNeed[]) => void): void {
    this.#onLacks = report
    if (this.#lacks.length > 0) report(this.#lacks)
  }

  /**
   * Returns the other pool for which this file system's capacity is counted, or an empty string if it is counted for
   * this pool.
   */
  #sharesWith(): string {
    const { fileSystems, isNamed, name } = this.#terms
    const own = fileSystems.get(name)
    if (own === undefined) return isNamed ? (this.#atStart?.sharesWith ?? '') : ''
    const first = fileSystems.keys().find((each) => fileSystems.get(each) === own)
    return first === name ? '' : (first ?? '')
  }

  /** Writes the pool's contents to its record in the data folder, and syncs the record. */
  record(contents: readonly string[]): Promise<void> {
    this.contents = [...new Set(contents)].toSorted()
    return this.#recording(async () => {
      // Until its first probe it is not known whether a pool of version 0.2.0 shares a file system.
      const sharesWith = this.#hasLooked ? this.#sharesWith() : this.#atStart?.sharesWith
      const hasChunks = this.#hasChunks || this.#atStart?.hasChunks
      const text = JSON.stringify({
        totalBytes: this.#room.totalBytes,
        contents: this.contents,
        sharesWith,
        hasChunks,
      })
      if (text !== this.#recorded)
        await writeWhole(`${this.#terms.link}.json`, (file) => file.writeFile(text), 0o600)
      this.#recorded = text
    })
  }

  /** Starts probing the pool periodically. Resolves after the first probe and trial, or after `startMs`. */
  async watch(): Promise<void> {
    await this.#waitBriefly(this.#look().then(() => this.#trying))
    const { signal } = this.#closing
    const again = async (): Promise<void> => {
      while ((await idle(this.#terms.times.lookMs, signal), !signal.aborted)) await this.#look()
    }
    void again()
  }

  close(): void {
    this.#closing.abort()
  }

  async #waitBriefly(work: Promise<void>): Promise<void> {
    const ended = new AbortController()
    const late = setTimeout(() => ended.abort(), this.#terms.times.startMs)
    await unlessAborted(ended.signal, work).catch(() => {})
    clearTimeout(late)
  }

  #look(): Promise<void> {
    return (this.#looking ??= this.#probeAndLoad()
      .catch(async ({ code, message }: NodeJS.ErrnoException) => {
        if (code !== 'ENOENT') return this.#fail(`fails: ${message}`)
        return this.#fail((await this.#isCovered()) ? POOL_COVERED : 'is missing')
      })
      .finally(() => (this.#looking = undefined)))
  }

  async #probeAndLoad(): Promise<void> {
    const late = setTimeout(() => this.#fail('does not answer'), this.#terms.times.hangMs).unref()
    await this.#probe().finally(() => clearTimeout(late))
    this.#fault = undefined
    if (this.#present.signal.aborted) this.#present = new AbortController()
    // A trial that fails is repeated after the next probe. One that hangs must not hold up the probes.
    this.#trying ??= this.#tryIfDue()
      .catch(() => {})
      .finally(() => (this.#trying = undefined))
    const load = this.#load
    await load?.()
    if (this.#load === load) this.#load = undefined
  }

  async #probe(): Promise<void> {
    const { folder, known, link } = this.#terms
    if ((known === undefined || (await this.#mayBeginAgain())) && !(await exists(folder))) {
      await mkdir(folder, { mode: 0o700 })
      await syncFolder(dirname(folder))
    }
    await this.#measure()
    await writeProbe(folder).catch(unlessFull)
    await this.#lookAtFileSystem()
    if (known === folder) return
    await this.record(this.contents)
    await rm(`${link}.new`, { force: true })
    await symlink(folder, `${link}.new`)
    await rename(`${link}.new`, link)
    await syncFolder(dirname(link))
    this.#terms.known = folder
  }

  async #tryIfDue(): Promise<void> {
    const { fileSystems, isNamed, name, times } = this.#terms
    const fileSystem = fileSystems.get(name)
    const last = this.#trial
    const isOld = this.#lacks.length > 0 && performance.now() - (last?.atMs ?? 0) >= RETRIAL_MS
    if (!isNamed || (last !== undefined && last.fileSystem === fileSystem && !isOld)) return
    await deleteLeftPlaceholders(this.folder)
    const lacks = await lacksOf(this.folder, times.hangMs)
    this.#trial = { lacks, fileSystem, atMs: performance.now() }
    if (lacks.length > 0 && lacks.join() !== last?.lacks.join()) this.#onLacks?.(lacks)
  }

  async #lookAtFileSystem(): Promise<void> {
    const { capacity, fileSystems, isNamed, link, name } = this.#terms
    if (isNamed) fileSystems.set(name, await fileSystemOf(this.folder))
    // A pool from version 0.2.0 with its own capacity is marked as shared, because that version divides a file system
    // by capacities alone.
    const isEarlier = this.#atStart !== undefined && this.#atStart.sharesWith === undefined
    if (!this.#hasLooked && isEarlier && capacity !== undefined && this.#sharesWith() !== '')
      await writeWhole(`${link}.shared`, async () => {}, 0o600)
    this.#mayShare = await exists(`${link}.shared`)
    this.#hasLooked = true
  }

  /** Whether this pool was on the file system of another pool, and a different file system is now mounted over its folder. */
  async #isCovered(): Promise<boolean> {
    const before = this.#terms.fileSystems.get(this.#sharesWith())
    if (before === undefined) return false
    const now = await fileSystemOf(dirname(this.folder)).catch(() => undefined)
    return now !== undefined && now !== before
  }

  /** Whether an empty pool that a mount has hidden may get a new folder on the mounted disk. This is possible only when the peer starts. */
  async #mayBeginAgain(): Promise<boolean> {
    const isEmpty = this.contents.length === 0 && this.#atStart?.hasChunks !== true
    return !this.#hasLooked && isEmpty && this.#isCovered()
  }

  async #measure(): Promise<void> {
    const { bavail, blocks, bsize } = await statfs(this.folder)
    this.#room = { totalBytes: blocks * bsize, freeBytes: bavail * bsize }
  }

  #fail(why: string | Reason): void {
    this.#fault = typeof why === 'string' ? because('other', why) : why
    this.#present.abort(this.#error())
  }

  #error(): GodwitError {
    return new GodwitError({
      code: 'IO',
      path: dirname(this.folder),
      why: `pool ${this.name} ${this.#fault?.why ?? 'is being read'}`,
    })
  }
}

/** Rethrows the error of a probe unless the pool is full, because a full pool counts as available. */
function unlessFull(error: unknown): void {
  if (failureOf(error).code !== 'DISK_FULL') throw error
}
