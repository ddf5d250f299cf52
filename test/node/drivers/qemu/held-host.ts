/** The disks and stores of a host without its peer, and a QEMU without a guest that writes to them as it is told. */
import { type ChildProcess, execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Pool } from '../../../../node/drivers/common/pools.ts'
import type { CapturedDisk, Upkeep } from '../../../../node/drivers/disks.ts'
import { nodesOf, topOf } from '../../../../node/drivers/qemu/disks/captures/dirty-bitmaps.ts'
import { openDisks, type QemuDisks } from '../../../../node/drivers/qemu/disks/disks.ts'
import type { RunningGuest } from '../../../../node/drivers/qemu/disks/captures/frozen-disks.ts'
import type { MergeSizes } from '../../../../node/drivers/qemu/disks/merging/policy.ts'
import { qemuImageReader } from '../../../../node/drivers/qemu/image-reader.ts'
import { withAccess } from '../../../../node/drivers/qemu/disks/files/file-access.ts'
import { diskBlock } from '../../../../node/drivers/qemu/layouts/parts.ts'
import type { DiskFile } from '../../../../node/drivers/qemu/machine.ts'
import { connectQmp, type Qmp } from '../../../../node/drivers/qemu/qmp.ts'
import { must } from '../../../../protocols/outcome.ts'
import {
  type ChunkStoreOptions,
  type FileChunkStore,
  openChunkStore,
} from '../../../../storage/files/chunks/chunk-store.ts'
import { importImage } from '../../../../storage/files/import/ingest.ts'
import { openBlockLists } from '../../../../storage/files/manifests/block-list-store.ts'
import { openManifestStore } from '../../../../storage/files/manifests/manifest-store.ts'
import { toPromise } from '../../../../storage/images/answer-promise.ts'
import type { BlockLists } from '../../../../storage/images/block-lists.ts'
import { unpack } from '../../../../storage/images/chunk-content.ts'
import type { ManifestStore } from '../../../../storage/images/chunk-store.ts'
import { chunkAt, chunkCount, chunkLength, type Manifest } from '../../../../storage/images/manifest.ts'
import { markChunks } from '../../../../storage/images/mark.ts'
import { realUntil } from '../../../contracts/until.ts'
import { noise } from '../../../noise.ts'

export const KIB = 1024
export const MIB = 1024 * KIB

/** Noise of a seed; without one, a TRIM. */
export type Write = { readonly at: number; readonly bytes: number; readonly seed?: number }

export function applied(content: Buffer, writes: readonly Write[]): Buffer {
  const next = Buffer.from(content)
  for (const { at, bytes, seed } of writes)
    if (seed === undefined) next.fill(0, at, at + bytes)
    else next.set(noise(bytes, seed), at)
  return next
}

type Options = ChunkStoreOptions & {
  /** For files that are not the host's. */
  readonly scratch: string
  /** Writes the folder as a release without patches, references and merges did. */
  readonly isEarlier?: boolean
  readonly diskPools?: readonly Pool[]
  readonly mergeSizes?: MergeSizes
}

type Guest = { readonly process: ChildProcess; readonly orders: Qmp; readonly access: RunningGuest }

/** A merge waits while a base is being written, and the end of that is noticed a second late, or later on a busy machine. */
const NOTICE_MS = 3_000

export class HeldHost {
  readonly folder: string
  readonly chunks: FileChunkStore
  readonly manifests: ManifestStore
  lists!: BlockLists
  /** Images that stay although no disk needs them. */
  readonly kept = new Set<string>()
  /** The VMs that are meant to stay off. */
  readonly off = new Set<string>()
  /** By VM, the pool of its spec. */
  readonly wishes = new Map<string, string>()
  disks!: QemuDisks
  /** Whether a collection that the disks have asked for has failed. A peer repeats it in the background. */
  hasGarbage = false
  readonly #scratch: string
  readonly #guests = new Map<string, Guest>()
  readonly #vms = new Set<string>()
  /** The time by which the disks have noticed that the last base is written. */
  #noticedMs = 0
  /** The VM of each point. */
  readonly #owners = new Map<string, string>()

  static async open(
    folder: string,
    { diskPools = [], isEarlier = false, mergeSizes, scratch, ...store }: Options,
  ): Promise<HeldHost> {
    mkdirSync(scratch, { recursive: true })
    const chunks = must(
      await openChunkStore(join(folder, 'chunks'), { segmentBytesMax: MIB, isUnlinked: isEarlier, ...store }),
    )
    const manifests = must(await openManifestStore(join(folder, 'manifests')))
    const host = new HeldHost(folder, scratch, chunks, manifests)
    host.lists = must(await openBlockLists(join(folder, 'manifests')))
    const runningGuest = async (vm: string) => host.#guests.get(vm)?.access
    host.disks = await openDisks({
      folder: join(folder, 'disks'),
      pools: diskPools,
      ...(mergeSizes && { mergeSizes }),
      chunks,
      manifests,
      lists: host.lists,
      runningGuest,
    })
    host.disks.follow(
      (vm) => host.wishes.get(vm),
      (vm) => host.off.has(vm),
    )
    host.#upkeep.follow({
      mark: (done) => markChunks(manifests, done),
      discard: (images) => host.discard(images),
      freeSpace: (done) =>
        void host
          .collect()
          .catch(() => (host.hasGarbage = true))
          .then(() => done()),
      sourcesOf: (image) => ({
        vms: [host.#owners.get(image) ?? []].flat(),
        named: [...host.kept].filter((each) => !host.#owners.has(each)),
      }),
      imagesByOwner: (isOwn) => {
        const imagesOf = (side: boolean): string[] =>
          [...host.kept].filter((image) => isOwn(host.#owners.get(image) ?? '') === side)
        return { own: imagesOf(true), others: imagesOf(false) }
      },
    })
    return host
  }

  private constructor(folder: string, scratch: string, chunks: FileChunkStore, manifests: ManifestStore) {
    this.folder = folder
    this.#scratch = scratch
    this.chunks = chunks
    this.manifests = manifests
  }

  get #upkeep(): Upkeep {
    return this.disks.upkeep as Upkeep
  }

  discard(images: readonly string[]): void {
    const needed = [...this.#vms].flatMap((vm) => this.disks.neededImages(vm))
    for (const image of images)
      if (!this.kept.has(image) && !needed.includes(image) && this.manifests.has(image))
        this.manifests.remove(image, () => {})
  }

  #collecting: Promise<unknown> = Promise.resolve()

  collect(renew = false): Promise<unknown> {
    const terms = { liveMax: 0.9, bytesPerSecondMax: Infinity, renew }
    const run = () =>
      toPromise((done) =>
        this.chunks.collect({ ...terms, mark: (marked) => markChunks(this.manifests, marked) }, done),
      )
    return (this.#collecting = this.#collecting.then(run, run))
  }

  /** @param content Or the path of a raw file. */
  async import(content: Buffer | string): Promise<string> {
    const path = typeof content === 'string' ? content : join(this.#scratch, 'import.raw')
    if (typeof content !== 'string') writeFileSync(path, content)
    return must(await importImage({ path, format: 'raw' }, qemuImageReader(this.#scratch), this)).manifest
      .image
  }

  /** Resolves when the base has its file. @returns The top overlay. */
  async prepare(vm: string, image: string, bytes = 1): Promise<string> {
    this.#vms.add(vm)
    const [disk] = await toPromise<DiskFile[]>((done) => this.disks.prepare(vm, [{ image, bytes }], done))
    const { path, served } = disk as DiskFile
    await realUntil(() => served === undefined || existsSync(served.base), 600_000)
    if (served !== undefined) this.#noticedMs = performance.now() + NOTICE_MS
    return path
  }

  async start(vm: string, image: string, bytes = 1): Promise<void> {
    const path = await this.prepare(vm, image, bytes)
    const [own, orders, socket] = ['own', 'orders', 'nbd'].map((name) =>
      join(this.#scratch, `${name}${this.#guests.size}.sock`),
    ) as [string, string, string]
    for (const each of [own, orders]) rmSync(each, { force: true })
    const argv = [
      ...'--pdeathsig KILL qemu-system-x86_64 -machine q35,accel=tcg -m 16 -S -nodefaults -display none'.split(
        ' ',
      ),
      ...[own, orders].flatMap((each) => ['-qmp', `unix:${each},server=on,wait=off`]),
      ...diskBlock(await withAccess({ path, format: 'qcow2' }, 'qemu-system-x86_64'), 0),
      '-device',
      'virtio-blk-pci,id=disk,drive=disk0,share-rw=on',
    ]
    const process = spawn('setpriv', argv, { stdio: 'ignore' })
    await realUntil(() => existsSync(orders), 60_000)
    const access = {
      qmp: await connectQmp(own, vm),
      name: vm,
      socket,
      use: () => () => {},
      yields: () => () => {},
      lend: async (file, open) => void (await open(file)),
    } satisfies Partial<RunningGuest> as unknown as RunningGuest
    this.#guests.set(vm, { process, access, orders: await connectQmp(orders, vm) })
  }

  /** Its QMP connection for the driver. */
  qmpOf(vm: string): Qmp | undefined {
    return this.#guests.get(vm)?.access.qmp
  }

  /** The name of the node that takes its writes. */
  async topOf(vm: string): Promise<string> {
    return topOf(await nodesOf(this.qmpOf(vm) as Qmp), 0)['node-name']
  }

  async kill(vm: string): Promise<void> {
    const guest = this.#guests.get(vm)
    this.#guests.delete(vm)
    if (guest === undefined) return
    guest.process.kill('SIGKILL')
    await once(guest.process, 'exit')
  }

  /** Flushed. */
  async write(vm: string, writes: readonly Write[]): Promise<void> {
    const commands = writes.map(({ at, bytes, seed }, index) => {
      if (seed === undefined) return `discard -q ${at} ${bytes}`
      writeFileSync(join(this.#scratch, `noise${index}`), noise(bytes, seed))
      return `write -q -s ${join(this.#scratch, `noise${index}`)} ${at} ${bytes}`
    })
    for (const command of [...commands, 'flush'])
      await this.#guests.get(vm)?.orders.execute('human-monitor-command', {
        'command-line': `qemu-io -d disk/virtio-backend "${command}"`,
      })
  }

  /** The disk as the running QEMU reads it, through the files that it has open. */
  async readByGuest(vm: string): Promise<Buffer> {
    const { orders } = this.#guests.get(vm) as Guest
    const target = join(this.#scratch, 'read.raw')
    const job = { 'job-id': 'read', device: await this.topOf(vm), sync: 'full', target, format: 'raw' }
    await orders.execute('drive-backup', job)
    while (((await orders.execute('query-block-jobs')) as unknown[]).length > 0) await sleep(5)
    return readFileSync(target)
  }

  async point(vm: string): Promise<string> {
    const [{ image }] = (await toPromise<CapturedDisk[]>((done) => this.disks.capture(vm, done))) as [
      CapturedDisk,
    ]
    this.kept.add(image)
    this.#owners.set(image, vm)
    return image
  }

  /** Until nothing is due. @returns The number of merges. */
  async merge(...vms: string[]): Promise<number> {
    for (const vm of vms) this.#vms.add(vm)
    let merges = 0
    // An overlay that has grown since the last look counts as busy.
    for (let idle = 0; idle < 2;)
      if (await this.mergeOnce(...vms)) merges++
      else if (merges === 0 && performance.now() < this.#noticedMs) await sleep(100)
      else idle++
    return merges
  }

  mergeOnce(...vms: string[]): Promise<boolean> {
    return toPromise((done) => this.#upkeep.merge(vms, [], done))
  }

  holdBases(): Promise<void> {
    return toPromise((done) => this.#upkeep.holdBases(done))
  }

  changePools(...vms: string[]): Promise<void> {
    return toPromise((done) => this.#upkeep.changePools(vms, done))
  }

  copyAhead(vm: string): Promise<void> {
    return toPromise((done) => this.#upkeep.copyAhead(vm, done))
  }

  /** From the store, chunk by chunk, as a peer would get it, unless `read` is given. */
  async contentOf(image: string, read?: (id: string) => Promise<Uint8Array | undefined>): Promise<Buffer> {
    const manifest = await toPromise<Manifest>((done) => this.manifests.get(image, done))
    const content = Buffer.alloc(manifest.bytes)
    for (let index = 0; index < chunkCount(manifest); index++) {
      const id = chunkAt(manifest, index)
      if (id === undefined) continue
      const frame = read ? undefined : await toPromise<Uint8Array>((done) => this.chunks.read(id, done))
      const chunk = await (frame ? unpack(id, frame, chunkLength(manifest, index)) : read?.(id))
      content.set(chunk ?? [], index * manifest.chunkBytes)
    }
    return content
  }

  /** As QEMU reads it at the guest's next start. */
  async diskOf(vm: string, image: string): Promise<Buffer> {
    const copy = join(this.#scratch, 'disk.raw')
    execFileSync('qemu-img', [
      'convert',
      '-U',
      '-f',
      'qcow2',
      '-O',
      'raw',
      await this.prepare(vm, image),
      copy,
    ])
    return readFileSync(copy)
  }

  async close(): Promise<void> {
    for (const vm of this.#guests.keys()) await this.kill(vm)
    await this.#collecting.catch(() => {})
    await this.chunks.close()
  }
}

/** What a folder takes on its file system, with each file once, and without the reserve for merges. */
export const mibIn = (folder: string): number =>
  Number.parseInt(execFileSync('du', ['-sk', '--exclude=reserve*', folder], { encoding: 'utf8' })) / KIB
