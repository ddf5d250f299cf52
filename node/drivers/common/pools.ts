/**
 * Pools: folders on other file systems for disks and for the chunk store (docs/guides/pools.md). The peer makes a folder with a random
 * name in each, so it tells an empty mount point from its disk, and two hosts that name one share never meet. The data folder has:
 *
 *   pools/<name>         a symbolic link to that folder. Without it the peer begins a new one
 *   pools/<name>.json    its size and what it holds, for the time that it is away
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
import { exists, syncFolder, writeWhole } from '../../../storage/files/system/durable.ts'
import type { Mount } from '../../../storage/files/system/mount.ts'
import type { PoolState } from '../disks.ts'
import { readJson } from './host-files.ts'
import { idle, pacedTurns, turns, unlessAborted } from './waits.ts'

/** `lookMs`: each look syncs a write. `hangMs`: a busy disk may take many seconds for that. `startMs`: so long the peer's start waits. */
const TIMES = { lookMs: 10_000, hangMs: 30_000, startMs: 10_000 }
/** With all pools that is half of the threads which `godwit up` gives libuv. */
const READS_MAX = 8
const READ_TURN_MS = 24 * 3_600_000

const recordSchema = z.object({ totalBytes: z.number(), contents: z.array(z.string()) })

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
  const opened = [...names].map(async (name) => {
    const link = join(records, name)
    const known = await readlink(link).catch(() => undefined)
    const record = known === undefined ? undefined : await readJson(`${link}.json`, recordSchema)
    const isNamed = Object.hasOwn(paths, name)
    const path = isNamed ? (paths[name] as string) : dirname(known ?? '')
    const folder = join(path, basename(known ?? `godwit-${randomBytes(6).toString('hex')}`))
    const capacity = Object.hasOwn(capacitiesGiB, name) ? (capacitiesGiB[name] ?? 0) * 1024 ** 3 : undefined
    const terms = { name, link, folder, known, times, capacity, isNamed }
    return new Pool(terms, record)
  })
  const pools = await Promise.all(opened)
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
  /** Reads its disks. Others take it for away until then. */
  #load: (() => Promise<void>) | undefined

  constructor(terms: Terms, record: z.infer<typeof recordSchema> | undefined) {
    this.name = terms.name
    this.folder = terms.folder
    this.contents = record?.contents ?? []
    this.#terms = terms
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
    const used = { vms, hasDisks: this.contents.length > 0, hasChunks: this.#hasChunks }
    return {
      name: this.name,
      path: dirname(this.folder),
      capacityBytes: isNamed ? capacity : 0,
      ...this.#room,
      ...used,
      ...away,
    }
  }

  /** Synced. */
  record(contents: readonly string[]): Promise<void> {
    this.contents = [...new Set(contents)].toSorted()
    return this.#recording(async () => {
      const text = JSON.stringify({ totalBytes: this.#room.totalBytes, contents: this.contents })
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
      .catch(({ code, message }: NodeJS.ErrnoException) =>
        this.#fail(code === 'ENOENT' ? 'is missing' : `fails: ${message}`),
      )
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
    if (known === undefined && !(await exists(folder))) {
      await mkdir(folder, { mode: 0o700 })
      await syncFolder(dirname(folder))
    }
    await this.#measure()
    await writeProbe(join(folder, 'probe'))
    if (known === folder) return
    await this.record(this.contents)
    await rm(`${link}.new`, { force: true })
    await symlink(folder, `${link}.new`)
    await rename(`${link}.new`, link)
    await syncFolder(dirname(link))
    this.#terms.known = folder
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
