/**
 * Pools: folders on other file systems for disks and for the chunk store (docs/guides/pools.md). The peer makes a folder with a random
 * name in each, so it tells an empty mount point from its disk, and two hosts that name one share never meet. The data folder has:
 *
 *   pools/<name>         a symbolic link to that folder. Without it the peer begins a new one
 *   pools/<name>.json    its size and what it holds, for the time that it is away
 *   pools/<name>.shared  made by an operator: the pool is meant to lie on the file system of the data folder, or of another pool
 *
 *   away ──a look succeeds: read it, once──▶ present ──its folder is gone, or a look fails or takes HANG_MS──▶ away
 *
 * Invariant: no call on a pool is synchronous, and one look runs at a time. So a pool that hangs keeps a bounded number of threads.
 */
import { randomBytes } from 'node:crypto'
import { constants } from 'node:fs'
import { mkdir, open, readdir, readlink, rename, rm, statfs, symlink } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { z } from 'zod'
import { GodwitError } from '../../../protocols/errors.ts'
import { DEFAULT_POOL, POOL_COVERED } from '../../../protocols/pools.ts'
import { exists, syncFolder, writeWhole } from '../../../storage/files/system/durable.ts'
import type { Mount } from '../../../storage/files/system/mount.ts'
import type { PoolState } from '../disks.ts'
import { fileSystemOf } from './file-system.ts'
import { readJson } from './host-files.ts'
import { idle, pacedTurns, turns, unlessAborted } from './waits.ts'

/** `lookMs`: each look syncs a write. `hangMs`: a busy disk may take many seconds for that. `startMs`: so long the peer's start waits. */
const TIMES = { lookMs: 10_000, hangMs: 30_000, startMs: 10_000 }
/** With all pools that is half of the threads which `godwit up` gives libuv. */
const READS_MAX = 8
const READ_TURN_MS = 24 * 3_600_000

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
  /** As in the configuration. */
  readonly paths: Readonly<Record<string, string>>
  readonly capacitiesGiB?: Readonly<Record<string, number>>
  readonly times?: typeof TIMES
}

/** Also those that the configuration no longer names: what they hold stays in use. */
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
  // Of two pools on one file system, the one that had it first counts its room.
  const isSettled = (record: PoolRecord | undefined): number =>
    Number(record !== undefined && !record.sharesWith)
  for (const { terms } of all.toSorted((a, b) => isSettled(b.record) - isSettled(a.record)))
    if (terms.isNamed) fileSystems.set(terms.name, undefined)
  const pools = all.map(({ record, terms }) => new Pool(terms, record))
  await Promise.all(pools.map((pool) => pool.watch()))
  return pools
}

type Terms = {
  readonly name: string
  readonly link: string
  readonly folder: string
  /** Where the link leads; undefined for a new pool. */
  known: string | undefined
  readonly times: typeof TIMES
  readonly capacity: number | undefined
  /** By the configuration. */
  readonly isNamed: boolean
  /** All pools share this table. It has the file system of each pool at its last look. The first pool on a file system counts its room. */
  readonly fileSystems: Map<string, string | undefined>
}

export class Pool implements Mount {
  readonly name: string
  readonly folder: string
  /** `vms/<vm>`, `copies/<name>`, `kept/<name>`, and `held` while the store has files there. */
  contents: readonly string[]
  readonly #terms: Terms
  readonly #closing = new AbortController()
  readonly #recording = turns()
  readonly #reading = pacedTurns(READS_MAX, READ_TURN_MS)
  #room: Room
  #recorded = ''
  #fault: string | undefined = 'does not answer'
  #present = new AbortController()
  #looking: Promise<void> | undefined
  #isMeasuring = false
  #hasChunks = false
  /** The pool's record as it was when this peer started. */
  readonly #atStart: PoolRecord | undefined
  /** Whether an operator has said that this pool may share a file system. */
  #mayShare = false
  #hasLooked = false
  /** Reads its disks. Others take it for away until then. */
  #load: (() => Promise<void>) | undefined

  constructor(terms: Terms, record: PoolRecord | undefined) {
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

  /** As of a `FolderId` (../qemu/disks/folder/folder-id.ts), like the next three. */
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

  /** Calls `load` once, as soon as the pool is present. Resolves after that, or when it is away for now. */
  async open(load: () => Promise<void>): Promise<void> {
    this.#load = load
    // The first look may have begun before.
    for (let looks = 0; looks < 2 && this.#load === load && !this.isUnknown; looks++)
      await this.#lookBriefly()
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

  /** The chunk store has segments in it, or will have. It need not wait until the disks are read. */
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

  /** As of the last call, or of the last look. */
  room(): Room {
    if (!this.#isMeasuring && !this.isAway) {
      this.#isMeasuring = true
      void this.#measure()
        .catch(() => {})
        .finally(() => (this.#isMeasuring = false))
    }
    return this.#room
  }

  /** Undefined for one that is neither named nor in use. */
  state(): PoolState | undefined {
    const { capacity = this.#room.totalBytes, isNamed, link } = this.#terms
    if (!isNamed && this.contents.length === 0 && !this.#hasChunks) return undefined
    const vms = this.contents.flatMap((path) => /^vms\/(.+)/.exec(path)?.[1] ?? [])
    const away = this.isAway && { away: { why: this.#fault ?? 'is being read', link } }
    const other = this.#sharesWith()
    // An operator who has also given the pool a capacity has divided the file system.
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
    }
  }

  /** The name of the pool that counts the room of this pool's file system. It is empty if this pool counts that room itself. */
  #sharesWith(): string {
    const { fileSystems, isNamed, name } = this.#terms
    const own = fileSystems.get(name)
    if (own === undefined) return isNamed ? (this.#atStart?.sharesWith ?? '') : ''
    const first = fileSystems.keys().find((each) => fileSystems.get(each) === own)
    return first === name ? '' : (first ?? '')
  }

  /** Synced. */
  record(contents: readonly string[]): Promise<void> {
    this.contents = [...new Set(contents)].toSorted()
    return this.#recording(async () => {
      // Until its first look it is not known whether a pool of version 0.2.0 shares a file system.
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

  /** Resolves after the first look, or when that takes long. */
  async watch(): Promise<void> {
    await this.#lookBriefly()
    const { signal } = this.#closing
    const again = async (): Promise<void> => {
      while ((await idle(this.#terms.times.lookMs, signal), !signal.aborted)) await this.#look()
    }
    void again()
  }

  close(): void {
    this.#closing.abort()
  }

  async #lookBriefly(): Promise<void> {
    const ended = new AbortController()
    const late = setTimeout(() => ended.abort(), this.#terms.times.startMs)
    await unlessAborted(ended.signal, this.#look()).catch(() => {})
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
    await writeProbe(join(folder, 'probe'))
    await this.#lookAtFileSystem()
    if (known === folder) return
    await this.record(this.contents)
    await rm(`${link}.new`, { force: true })
    await symlink(folder, `${link}.new`)
    await rename(`${link}.new`, link)
    await syncFolder(dirname(link))
    this.#terms.known = folder
  }

  async #lookAtFileSystem(): Promise<void> {
    const { capacity, fileSystems, isNamed, link, name } = this.#terms
    if (isNamed) fileSystems.set(name, await fileSystemOf(this.folder))
    // With version 0.2.0 a capacity of its own was the way to divide a file system.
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

  #fail(why: string): void {
    this.#fault = why
    this.#present.abort(this.#error())
  }

  #error(): GodwitError {
    return new GodwitError({
      code: 'IO',
      path: dirname(this.folder),
      why: `pool ${this.name} ${this.#fault ?? 'is being read'}`,
    })
  }
}

/** A dead device or server answers most other calls from memory. A pool that is full is present. */
async function writeProbe(path: string): Promise<void> {
  try {
    await using file = await open(path, constants.O_WRONLY | constants.O_CREAT, 0o600)
    await file.write('godwit\n', 0)
    await file.datasync()
  } catch (error) {
    if (!['ENOSPC', 'EDQUOT'].includes((error as NodeJS.ErrnoException).code ?? '')) throw error
  }
}
