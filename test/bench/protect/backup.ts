/**
 * A second backup after 1 % of change beside restic and borg, and what 30 daily backups take. All write encrypted to a folder.
 *
 * The disk holds real files of this host's /usr, each from a 4 KiB boundary on, as a file system lays them out. A change replaces whole
 * files, or scattered pages of 8 KiB, by bytes of other files. The rivals read the raw disk. Godwit is given the changed ranges, as QEMU
 * gives them; its time is that of the capture and the backup in this process, without the start of a command and the calls to QEMU.
 */
import { execFile } from 'node:child_process'
import { createHash } from 'node:crypto'
import {
  closeSync,
  copyFileSync,
  lstatSync,
  mkdtempSync,
  openSync,
  readdirSync,
  readFileSync,
  readSync,
  rmSync,
  statSync,
  writeSync,
} from 'node:fs'
import { enableCompileCache } from 'node:module'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { HeldBases } from '../../../node/drivers/qemu/disks/merging/held-bases.ts'
import { newUlid } from '../../../protocols/ids.ts'
import { CHUNK_BYTES } from '../../../protocols/limits.ts'
import { must } from '../../../protocols/outcome.ts'
import type { Point } from '../../../protocols/points.ts'
import { openBackups } from '../../../storage/backup/peer-backups.ts'
import { openChunkStore } from '../../../storage/files/chunks/chunk-store.ts'
import { ingestRanges } from '../../../storage/files/import/ingest.ts'
import { openManifestStore } from '../../../storage/files/manifests/manifest-store.ts'
import { toPromise } from '../../../storage/images/answer-promise.ts'
import type { Extent } from '../../../storage/images/image-reader.ts'
import { buildManifest, HASH_BYTES } from '../../../storage/images/manifest.ts'

const MIB = 1024 ** 2
const PAGE_BYTES = 8 * 1024
const CHANGE = 0.01
const VM = 'abcd1234-01ARZ3NDEKTSV4RRFFQ69G5FAV'

type Cost = { readonly ms: number; readonly addedBytes: number }
type Change = 'files' | 'pages'

export type ChangeFigures = {
  readonly firstBytes: number
  /** Of the second backup. A rival that is not installed is absent. */
  readonly second: { readonly godwit: Cost; readonly restic?: Cost; readonly borg?: Cost }
  /** Over the faster rival, and over the one that adds less; null without a rival. */
  readonly timeRatio: number | null
  readonly bytesRatio: number | null
  /** All daily backups over the first. */
  readonly daysRatio: number
}

/** Needs Debian's `restic` and `borgbackup` for the ratios. */
export async function measureBackup({ mib = 1_024, days = 30 } = {}): Promise<Record<Change, ChangeFigures>> {
  // As node/godwit.js does: the second backup has to start its worker threads again.
  enableCompileCache(join(import.meta.dirname, '../../../node_modules/.cache/godwit'))
  return { files: await measure('files', mib * MIB, days), pages: await measure('pages', mib * MIB, days) }
}

async function measure(change: Change, bytes: number, days: number): Promise<ChangeFigures> {
  const folder = mkdtempSync(join(tmpdir(), 'godwit-backup-'))
  const chunks = must(await openChunkStore(join(folder, 'chunks')))
  const disk = new Disk(join(folder, 'disk.raw'), bytes)
  try {
    const stores = { chunks, manifests: must(await openManifestStore(join(folder, 'manifests'))) }
    const backups = openBackups(folder, 'peer', stores)
    const place = join(folder, 'godwit')
    await toPromise((done) => backups.open(place, { plain: false, writes: true, isNew: true }, done))
    let base = buildManifest(bytes, CHUNK_BYTES, Buffer.alloc((bytes / CHUNK_BYTES) * HASH_BYTES))
    await toPromise<void>((done) => stores.manifests.put(base, done))
    const godwit = (extents: readonly Extent[]): Promise<Cost> =>
      costOf(place, async () => {
        const changed = async (each: (extent: Extent) => void): Promise<void> => extents.forEach(each)
        base = must(await ingestRanges({ base, bytes, changed }, disk.read, stores)).manifest
        const order = { point: pointOf(base.image, bytes), storedMs: Date.now() }
        const task = { signal: new AbortController().signal, progress: () => {} }
        await toPromise((done) => backups.save(place, order, task, done))
      })
    const rivals = await rivalsIn(folder)
    const first = await godwit([{ start: 0, length: bytes }])
    // As on a VM's host, the chunks of its base are held in place.
    copyFileSync(join(folder, 'disk.raw'), join(folder, 'base.raw'))
    const held = new HeldBases(join(folder, 'held'), stores)
    held.follow({
      mark: () => {},
      discard: () => {},
      freeSpace: (done) => done(),
      imagesByOwner: () => ({ own: [], others: [] }),
      sourcesOf: () => ({ vms: [], named: [] }),
    })
    await held.hold(base.image, join(folder, 'base.raw'), () => true)
    for (const backUp of rivals.values()) await backUp('one')
    const own = await godwit(disk.change(change))
    const others: Record<string, Cost> = {}
    for (const [name, backUp] of rivals) others[name] = await backUp('two')
    for (let day = 3; day <= days; day++) await godwit(disk.change(change))
    const over = (key: keyof Cost): number | null =>
      rivals.size === 0 ? null : own[key] / Math.min(...Object.values(others).map((cost) => cost[key]))
    return {
      firstBytes: first.addedBytes,
      second: { godwit: own, ...others },
      timeRatio: over('ms'),
      bytesRatio: over('addedBytes'),
      daysRatio: bytesIn(place) / first.addedBytes,
    }
  } finally {
    disk.close()
    await chunks.close()
    rmSync(folder, { recursive: true, force: true })
  }
}

/** Each with zstd at level 3, which is restic's default and Godwit's. */
async function rivalsIn(folder: string): Promise<Map<string, (name: string) => Promise<Cost>>> {
  const env = {
    ...process.env,
    RESTIC_PASSWORD: 'bench',
    BORG_PASSPHRASE: 'bench',
    XDG_CACHE_HOME: folder,
    BORG_BASE_DIR: folder,
  }
  const run = (line: string): Promise<unknown> => {
    const [program = '', ...args] = line.split(' ')
    return promisify(execFile)(program, args, { env, cwd: folder })
  }
  const rivals = new Map<string, (name: string) => Promise<Cost>>()
  for (const [rival, init, backUp] of [
    ['restic', 'restic init -r restic-repository', 'restic backup -r restic-repository --tag NAME disk.raw'],
    ['borg', 'borg init -e repokey borg-repository', 'borg create -C zstd,3 borg-repository::NAME disk.raw'],
  ] as const)
    try {
      await run(init)
      rivals.set(rival, (name) =>
        costOf(join(folder, `${rival}-repository`), () => run(backUp.replace('NAME', name))),
      )
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error
    }
  return rivals
}

async function costOf(repository: string, work: () => Promise<unknown>): Promise<Cost> {
  const before = bytesIn(repository)
  const beganMs = performance.now()
  await work()
  const ms = Math.round(performance.now() - beganMs)
  return { ms, addedBytes: bytesIn(repository) - before }
}

const bytesIn = (folder: string): number =>
  readdirSync(folder, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .reduce((sum, { name, parentPath }) => sum + statSync(join(parentPath, name)).size, 0)

function pointOf(image: string, bytes: number): Point {
  const atMs = Date.now()
  const named = { id: newUlid(atMs, Math.random), vm: VM, name: 'web', cause: 'backup', spec: '{}' }
  return {
    ...named,
    atMs,
    number: 1,
    epoch: [0, 1, 0, 1],
    lineage: [],
    guest: 'off',
    disks: [{ image, bytes }],
  }
}

/** A smaller file is mostly padding. A larger one counts as several. */
const FILE_BYTES_MIN = 4_096
const FILE_BYTES_MAX = 2 * MIB

class Disk {
  readonly #handle: number
  readonly #bytes: number
  readonly #source = filesIn('/usr')
  readonly #files: Extent[] = []
  #draws = 0

  constructor(path: string, bytes: number) {
    this.#handle = openSync(path, 'w+')
    this.#bytes = bytes
    for (let start = 0; start < bytes;) {
      const content = this.#nextFile()
      const length = Math.min(Math.ceil(content.length / 4_096) * 4_096, bytes - start)
      writeSync(this.#handle, Buffer.concat([content], length), 0, length, start)
      this.#files.push({ start, length })
      start += length
    }
  }

  /** Files are replaced where they lie, a run of neighbours of about 1 MiB at a time, as an upgrade of packages does. */
  change(kind: Change): Extent[] {
    const extents: Extent[] = []
    for (let left = this.#bytes * CHANGE; left > 0; left -= extents.at(-1)?.length ?? 0)
      extents.push(
        kind === 'pages'
          ? { start: this.#draw(this.#bytes / PAGE_BYTES) * PAGE_BYTES, length: PAGE_BYTES }
          : this.#run(left),
      )
    const parts: Buffer[] = []
    for (
      let left = extents.reduce((sum, { length }) => sum + length, 0);
      left > 0;
      left -= parts.at(-1)?.length ?? 0
    )
      parts.push(this.#nextFile())
    const content = Buffer.concat(parts)
    let at = 0
    for (const { length, start } of extents) at += writeSync(this.#handle, content, at, length, start)
    return extents
  }

  readonly read = async (position: number, into: Uint8Array): Promise<void> =>
    void readSync(this.#handle, into, 0, into.length, position)

  close(): void {
    closeSync(this.#handle)
  }

  #run(bytesMax: number): Extent {
    const first = this.#draw(this.#files.length)
    let length = 0
    for (let at = first; at < this.#files.length && length < Math.min(MIB, bytesMax); at++)
      length += this.#files[at]?.length ?? 0
    return { start: this.#files[first]?.start ?? 0, length }
  }

  /** The same in each run. */
  #draw(below: number): number {
    return (
      createHash('sha256')
        .update(String(this.#draws++))
        .digest()
        .readUInt32BE() % below
    )
  }

  #nextFile(): Buffer {
    const { done, value } = this.#source.next()
    if (done === true) throw new Error('/usr has too few files for a disk of this size')
    return value
  }
}

function* filesIn(folder: string): Generator<Buffer> {
  for (const entry of readdirSync(folder, { withFileTypes: true })) {
    const path = join(folder, entry.name)
    const { mode, size } = lstatSync(path)
    if ((mode & 0o004) === 0) continue
    if (entry.isDirectory()) yield* filesIn(path)
    else if (entry.isFile() && size >= FILE_BYTES_MIN)
      for (let content = readFileSync(path), at = 0; at < size; at += FILE_BYTES_MAX)
        yield content.subarray(at, at + FILE_BYTES_MAX)
  }
}
