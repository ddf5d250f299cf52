/**
 * A fake of the disks of a host: overlays of whole chunks on the images of its chunk store. Finished changes survive a
 * crash of the peer and a power cut; calls in progress are lost.
 *
 * A merge moves no chunk here. It has the effects that the peer can see: the disk needs the image of its content in
 * place of the image that it was made from, and the host is told to discard the old image.
 */
import { hash } from 'node:crypto'
import { type Routine, Runner, waitFor } from '../node/base/routine.ts'
import type {
  CapturedDisk,
  Deltas,
  Disks,
  KeptCopyDetails,
  KeptCopy,
  PoolState,
  StoreAccess,
  Upkeep,
} from '../node/drivers/disks.ts'
import type { DiskLabel, DiskLabels } from '../protocols/disk-label.ts'
import type { DiskState } from '../protocols/disk-state.ts'
import { type Failure, GodwitError } from '../protocols/errors.ts'
import type { ChunkId, ImageId, VmId } from '../protocols/ids.ts'
import { type Done, must, ok, refuse, refuseIf } from '../protocols/outcome.ts'
import { contentOf, pack } from '../storage/images/chunk-content.ts'
import {
  buildManifest,
  chunkAt,
  chunkCount,
  chunkLength,
  HASH_BYTES,
  type Manifest,
  partsOf,
} from '../storage/images/manifest.ts'
import type { SimChunkStore, SimManifestStore } from './chunk-store.ts'
import type { Moment, Series } from '../node/drivers/moment.ts'
import { simDeltas, storeWrites } from './deltas.ts'
import { takeArrived } from './early-reads.ts'
import { COUNTER_CHUNK, isBrokenImage } from './guest.ts'
import { outcomeOf } from './outcome-of.ts'
import type { World } from './world.ts'
import { addedDisks } from '../node/vm/disk-state.ts'
import type { DiskChange } from '../node/vm/disk-slots.ts'
import { unknownFolderFailure } from '../node/vm/disks-folder.ts'

/** The time to create an overlay or rename a folder. */
const CHANGE_MS = 8
/** The time per chunk to write a disk's base file. */
const CHUNK_MS = 0.05

export type Disk = {
  readonly base: Manifest
  readonly bytes: number
  /** The chunks of the simulated disk's base image. Like a real backing file, they stay when the chunk store drops them. */
  readonly frames: Map<ChunkId, Uint8Array | undefined>
  /** After an early start, the indexes of the base's chunks that have not arrived (early-reads.ts). */
  readonly absent?: Set<number>
  /** The chunks written since the disk was made, by index. */
  readonly written: Map<number, Uint8Array>
  /** For a disk that `change` has made, the images that `madeFrom` reports instead of the disk's base. */
  readonly standsFor?: readonly string[]
  /** The id of the newest renewal, a request to replace disks, that was applied to the VM. */
  readonly renewal?: string | undefined
  label?: DiskLabel | undefined
  /**
   * The image of the disk's content when its overlay was last merged into its backing file. The disk needs this image
   * instead of `base`.
   */
  merged?: ImageId
  /** When this disk was last considered for a merge of its overlay into its backing file. */
  mergedMs?: number
  /**
   * The last scheduled recovery point of the disk's running guest, with the chunks written by then. `merged` is the
   * image of a merge after that point.
   */
  point?: { readonly id: string; readonly written: Disk['written']; merged?: ImageId } | undefined
}

/** What a guest has changed since a capture: chunks by slot, and the state of its firmware. */
export type LateWrites = {
  readonly chunks: readonly (readonly [number, Uint8Array])[][]
  readonly variables: Uint8Array | undefined
}

/** The contents of one file system that can be mounted as the disks folder. */
type Folder = {
  readonly vms: Map<VmId, Disk[]>
  readonly kept: Map<
    string,
    { readonly disks: Disk[]; readonly terms: KeptCopyDetails; readonly variables: Uint8Array | undefined }
  >
  readonly origins: Map<VmId, string | undefined>
  /** UEFI variables, compressed. */
  readonly variables: Map<VmId, Uint8Array>
  /** The VMs whose disks are in the host's storage pool. */
  readonly pooled: Set<VmId>
  /** The disks of the VMs in the pool, while the pool is unmounted. */
  readonly hidden: Map<VmId, Disk[]>
}

export const neededBy = ({ base, merged }: Disk): ImageId => merged ?? base.image

/** Returns the images that a merged disk was made from and no longer needs. */
export const outgrownBy = ({ base, merged, standsFor = [] }: Disk): ImageId[] =>
  merged === undefined ? [] : [base.image, ...standsFor]

const FOLDER = 'disks'
const POOL_BYTES = 100 * 1024 ** 3
const emptyFolder = (): Folder => ({
  vms: new Map(),
  kept: new Map(),
  origins: new Map(),
  variables: new Map(),
  pooled: new Set(),
  hidden: new Map(),
})

/**
 * The disk state of a host, which outlives the peer. It shows the contents of the mounted folder only if the host has
 * accepted that folder.
 */
type Shelf = Folder & {
  mounted: Folder
  accepted: Folder
  /** The VMs whose guest has opened its disks, each with a function that flushes the guest's counter to disk. */
  readonly open: Map<VmId, () => void>
  /** One in this many of the captures that could be stored as a delta is stored as a full image instead. */
  imageEvery: number
  /** The number of captures so far that could have been stored as a delta. */
  deltaTurns: number
  /** The slot of the disk to which each container writes its counter. */
  readonly slots: Map<VmId, number>
  /** Extra time that making a VM's disks takes. Real disks of a few gigabytes take seconds. */
  prepareMs: number
  /**
   * Whether the file system is full. No disk can then be made, and a disk accepts writes only to chunks that it has
   * written before.
   */
  isFull: boolean
  /** The failure of writes while the file system is read-only. No disk can then be made or written. */
  readOnly?: Failure | undefined
  /** The interval at which a disk's new writes are merged into its backing file. */
  mergeMs: number
  /** How many disks of VMs, and of synchronous copies, have been merged. */
  readonly merges: { vms: number; copies: number }
  /** Returns the disks of the synchronous copies whose writes may be merged into their base files now (pairing.ts). */
  copies: () => Disk[]
  /** The name of the host's only pool, if it has a pool. */
  pool: string | undefined
  isPoolAway: boolean
  /** The chunks that the guest of a drill reads from its first disk. */
  drillReads: number[]
}

export type Stores = { readonly chunks: SimChunkStore; readonly manifests: SimManifestStore }

export class SimDisks implements Disks {
  readonly #world: World
  readonly #runner: Runner
  readonly #stores: Stores
  readonly #shelf: Shelf
  /** The disks that are staged for each VM. They are lost when the peer's process ends. */
  readonly #staged = new Map<VmId, Disk[]>()
  readonly #recorded = new Set<VmId>()
  #dead = false
  #store: StoreAccess | undefined
  /** Returns the pool that a VM's spec asks for. */
  wishOf: (vm: VmId) => string | undefined = () => undefined
  readonly deltas: Deltas
  readonly upkeep: Upkeep = {
    follow: (store) => void (this.#store = store),
    merge: (vms, leaving, done) =>
      this.#runner.run(this.#mergeNext(vms.filter((vm) => !leaving.includes(vm))), (outcome) =>
        this.#later(0, done, () => must(outcome)),
      ),
    changePools: (vms, done) =>
      this.#later(CHANGE_MS, done, () => {
        for (const vm of vms)
          if (this.has(vm) && !this.#shelf.open.has(vm) && !this.#shelf.isPoolAway) this.#settle(vm)
      }),
    copyAhead: (_, done) => this.#later(0, done, () => {}),
    holdBases: (done) => this.#later(CHANGE_MS, done, () => {}),
  }

  constructor(world: World, stores: Stores, found?: SimDisks) {
    this.#world = world
    this.#runner = new Runner(world.clock())
    this.#stores = stores
    this.deltas = simDeltas(this.#runner, stores, (disk) => this.#captureOne(disk))
    const folder = emptyFolder()
    this.#shelf = found?.shelf ?? {
      ...folder,
      mounted: folder,
      accepted: folder,
      open: new Map(),
      imageEvery: 7,
      deltaTurns: 0,
      slots: new Map(),
      prepareMs: 0,
      isFull: false,
      mergeMs: Infinity,
      merges: { vms: 0, copies: 0 },
      copies: () => [],
      pool: undefined,
      isPoolAway: false,
      drillReads: [COUNTER_CHUNK],
    }
  }

  /** The state of the simulated disks, which outlives the peer's process. */
  get shelf(): Shelf {
    return this.#shelf
  }

  pools(): PoolState[] {
    const { hidden, isPoolAway, pool: name, pooled } = this.#shelf
    if (name === undefined) return []
    const vms = [...pooled].filter((vm) => this.has(vm) || hidden.has(vm))
    const room = { capacityBytes: POOL_BYTES, totalBytes: POOL_BYTES, freeBytes: POOL_BYTES }
    const away = isPoolAway && { away: { why: 'is missing', link: `pools/${name}` } }
    return [{ name, path: `/${name}`, ...room, vms, hasDisks: vms.length > 0, hasChunks: false, ...away }]
  }

  #settle(vm: VmId): void {
    const { pool, pooled } = this.#shelf
    if (pool !== undefined && this.wishOf(vm) === pool) pooled.add(vm)
    else pooled.delete(vm)
  }

  /**
   * Returns a failure if the VM's disks are in a pool that is missing.
   * @param isMade Also fail if new disks would have to be made in that pool.
   */
  poolFailure(vm: VmId, isMade = false): Failure | undefined {
    const { hidden, isPoolAway, pool } = this.#shelf
    const isAway = hidden.has(vm) || (isMade && isPoolAway && this.wishOf(vm) === pool)
    return isAway ? { code: 'IO', path: `/${pool}`, why: `pool ${pool} is missing` } : undefined
  }

  /**
   * Unmounts the pool. The host's guests must be off.
   * @returns A function that mounts the pool again.
   */
  unmountPool(): () => void {
    const { hidden, pooled, vms } = this.#shelf.accepted
    this.#shelf.isPoolAway = true
    for (const [vm, disks] of vms) if (pooled.has(vm) && vms.delete(vm)) hidden.set(vm, disks)
    return () => {
      this.#shelf.isPoolAway = false
      for (const [vm, disks] of hidden) if (hidden.delete(vm)) vms.set(vm, disks)
    }
  }

  unknownFolder(vm = ''): string | undefined {
    if (this.#shelf.hidden.has(vm)) return `/${this.#shelf.pool}`
    return this.#shelf.mounted === this.#shelf.accepted ? undefined : FOLDER
  }

  has(vm: VmId): boolean {
    return this.#shelf.vms.has(vm)
  }

  madeFrom(vm: VmId): string[] | undefined {
    return this.#shelf.vms.get(vm)?.flatMap(({ base, standsFor }) => standsFor ?? base.image)
  }

  stateOf(vm: VmId): DiskState | undefined {
    return this.#shelf.vms.get(vm)?.map(({ base, bytes }) => ({ image: base.image, bytes }))
  }

  change(vm: VmId, changes: readonly DiskChange[], done: Done<void>, renewal?: string): void {
    this.#change(vm, changes, { renewal }, done)
  }

  /** Works like `change`, but while the guest runs. */
  changeOpen(vm: VmId, changes: readonly DiskChange[], done: Done<void>): void {
    this.#change(vm, changes, { isOpen: true }, done)
  }

  #change(
    vm: VmId,
    changes: readonly DiskChange[],
    { isOpen = false, renewal }: { readonly isOpen?: boolean; readonly renewal?: string | undefined },
    done: Done<void>,
  ): void {
    const sources = changes.flatMap(({ image, bytes }) => (image === undefined ? [] : [{ image, bytes }]))
    this.make(sources, (outcome) =>
      this.#later(CHANGE_MS, done, () => {
        const disks = this.#shelf.vms.get(vm) ?? refuse({ code: 'NOT_FOUND', what: 'disk', name: vm })
        const made = must(outcome)
        if (!isOpen && this.#shelf.open.has(vm)) throw inUse(vm, 'changed')
        for (const { bytes, image, slot } of changes) {
          const old = disks[slot]
          const standsFor = old === undefined ? [] : (old.standsFor ?? [old.base.image])
          disks[slot] =
            image === undefined ? { ...(old as Disk), bytes } : { ...(made.shift() as Disk), standsFor }
        }
        if (renewal !== undefined) for (const disk of disks) Object.assign(disk, { renewal })
      }),
    )
  }

  renewalOf(vm: VmId): string | undefined {
    return this.#shelf.vms.get(vm)?.find(({ renewal }) => renewal)?.renewal
  }

  labelsOf(vm: VmId): DiskLabels {
    return this.#shelf.vms.get(vm)?.map(({ label }) => label) ?? []
  }

  label(vm: VmId, labels: DiskLabels, done: Done<void>): void {
    const disks = this.#shelf.vms.get(vm)?.slice()
    this.#later(CHANGE_MS, done, () => {
      if (disks === undefined) refuse({ code: 'NOT_FOUND', what: 'disk', name: vm })
      if (this.#shelf.isFull) refuse({ code: 'DISK_FULL', path: FOLDER })
      for (const [slot, disk] of disks.entries()) disk.label = labels[slot]
    })
  }

  originOf(vm: VmId): string | undefined {
    return this.has(vm) ? this.#shelf.origins.get(vm) : undefined
  }

  prepare(vm: VmId, state: DiskState, done: Done<unknown[]>, variables?: Uint8Array, origin?: string): void {
    const away = this.poolFailure(vm, true)
    if (away !== undefined) return this.#fail(done, away)
    if (!this.#shelf.open.has(vm)) this.#settle(vm)
    const adopt = (made: Disk[]): unknown[] => {
      this.#staged.delete(vm)
      // If two calls run concurrently, the disks of the first call are kept.
      const there = this.#shelf.vms.get(vm) ?? []
      const disks = [...there, ...made.slice(there.length)]
      if (there.length === 0) this.#shelf.origins.set(vm, origin)
      this.#shelf.vms.set(vm, disks)
      if (variables !== undefined) this.#shelf.variables.set(vm, variables)
      return handles(vm, disks)
    }
    const there = this.#shelf.vms.get(vm)
    if (there !== undefined && addedDisks(this.madeFrom(vm) ?? [], state).length === 0)
      return this.#later(CHANGE_MS, done, () => {
        if (variables !== undefined) this.#shelf.variables.set(vm, variables)
        return handles(vm, there)
      })
    const staged = this.#staged.get(vm)
    if (staged !== undefined && isMadeFrom(staged, state))
      return this.#later(CHANGE_MS, done, () => adopt(staged))
    this.#runner.run(this.#makeAll(state, there), (made) => {
      if (!made.ok) return this.#fail(done, made.failure)
      const disks = made.value
      const chunks = disks.reduce((sum, { base }) => sum + chunkCount(base), 0)
      this.#later(CHANGE_MS + chunks * CHUNK_MS + this.#shelf.prepareMs, done, () => adopt(disks))
    })
  }

  stage(vm: VmId, sources: DiskState, done: Done<void>): void {
    const away = this.poolFailure(vm, true)
    if (away !== undefined) return this.#fail(done, away)
    this.make(sources, (made) => {
      if (!made.ok) return this.#fail(done, made.failure)
      const disks = made.value
      const known = new Set((this.#staged.get(vm) ?? []).flatMap(({ base }) => chunkIds(base)))
      const fresh = disks.flatMap(({ base }) => chunkIds(base)).filter((id) => !known.has(id))
      this.#later(CHANGE_MS + fresh.length * CHUNK_MS, done, () => void this.#staged.set(vm, disks))
    })
  }

  unstage(vm: VmId, done: Done<void>): void {
    this.#later(CHANGE_MS, done, () => void this.#staged.delete(vm))
  }

  neededImages(vm: VmId): string[] {
    return [...(this.#shelf.vms.get(vm) ?? []), ...(this.#staged.get(vm) ?? [])].map(neededBy)
  }

  outgrown(vm: VmId): string[] {
    return (this.#shelf.vms.get(vm) ?? []).flatMap(outgrownBy)
  }

  hasMovedOn(vm: VmId): boolean {
    return this.outgrown(vm).length > 0
  }

  *#mergeNext(vms: readonly VmId[]): Routine<boolean> {
    const shelf = this.#shelf
    const isDue = ({ mergedMs = 0 }: Disk): boolean => this.#world.nowMs >= mergedMs + shelf.mergeMs
    for (const vm of vms) if (shelf.vms.get(vm)?.some(isDue) === true) shelf.open.get(vm)?.()
    const disksOf = { vms: () => vms.flatMap((vm) => shelf.vms.get(vm) ?? []), copies: shelf.copies }
    for (const kind of ['vms', 'copies'] as const)
      for (const disk of disksOf[kind]()) {
        if (disk.written.size === 0 || !isDue(disk)) continue
        if (!(yield* this.#merge(disk, () => disksOf[kind]().includes(disk)))) continue
        shelf.merges[kind]++
        return true
      }
    return false
  }

  /**
   * Merges one disk's writes into its base.
   * @param isThere Returns false once the disk was deleted, archived or replaced, which ends the merge.
   * @returns Whether the disk was merged.
   */
  *#merge(disk: Disk, isThere: () => boolean): Routine<boolean> {
    takeArrived([disk], this.#stores.chunks)
    if (!isThere() || this.incomplete?.has(disk.base.image) === true) return false
    const { point } = disk
    const before = neededBy(disk)
    const [captured] = yield* waitFor<CapturedDisk[]>((done) => this.captureAll([disk], done))
    if (captured === undefined || !this.#stores.manifests.has(captured.image) || !isThere()) return false
    disk.mergedMs = this.#world.nowMs
    if (captured.image === before) return false
    disk.merged = captured.image
    if (point !== undefined) point.merged = captured.image
    this.#store?.discard([...outgrownBy(disk), before])
    return true
  }

  /** Makes disks that do not belong to a VM yet. */
  make(sources: DiskState, done: Done<Disk[]>): void {
    this.#runner.run(this.#makeAll(sources), done)
  }

  adopt(vm: VmId, disks: Disk[], origin: string, variables: Uint8Array | undefined): void {
    this.#shelf.vms.set(vm, disks)
    this.#shelf.origins.set(vm, origin)
    if (variables !== undefined) this.#shelf.variables.set(vm, variables)
  }

  *#makeAll(sources: DiskState, ready: Disk[] = []): Routine<Disk[]> {
    const { chunks, manifests } = this.#stores
    for (;;) {
      if (this.unknownFolder() !== undefined) refuse(unknownFolderFailure(FOLDER))
      const source = sources[ready.length]
      if (source === undefined) return ready
      if (this.#shelf.readOnly !== undefined) refuse(this.#shelf.readOnly)
      if (this.#shelf.isFull) refuse({ code: 'DISK_FULL', path: FOLDER })
      const base = yield* waitFor<Manifest>((done) => manifests.get(source.image, done))
      const ids = chunkIds(base)
      const held = yield* waitFor<boolean[]>((done) => chunks.has(ids, done))
      const missing = held.filter((each) => !each).length
      const isEarly = this.incomplete?.has(base.image) === true
      if (missing > 0 && !isEarly) refuse({ code: 'CHUNK_MISSING', image: base.image, chunks: missing })
      const frames = new Map(ids.map((id) => [id, chunks.peek(id)]))
      const damaged = ids.find((id, at) => held[at] === true && frames.get(id) === undefined)
      if (damaged !== undefined) {
        yield* waitFor((done) => chunks.read(damaged, done))
        continue
      }
      const indexes = Array.from({ length: missing > 0 ? chunkCount(base) : 0 }, (_, index) => index)
      const isAbsent = (id: ChunkId | undefined): boolean => id !== undefined && frames.get(id) === undefined
      const absent = new Set(indexes.filter((index) => isAbsent(chunkAt(base, index))))
      const bytes = Math.max(source.bytes, base.bytes)
      ready = [...ready, { base, bytes, frames, ...(absent.size > 0 && { absent }), written: new Map() }]
    }
  }

  get incomplete(): StoreAccess['incomplete'] {
    return this.#store?.incomplete
  }

  /** Returns the VM's disks, with all chunks of their bases that have arrived by now. */
  arrived(vm: VmId): Disk[] {
    const disks = this.#shelf.vms.get(vm) ?? []
    takeArrived(disks, this.#stores.chunks)
    return disks
  }

  readonly recordReads = (vm: VmId): void => void this.#recorded.add(vm)
  readonly takeReads = (vm: VmId): number[][] => (this.#recorded.delete(vm) ? [this.#shelf.drillReads] : [])

  capture(vm: VmId, done: Done<CapturedDisk[]>, { series }: Moment = {}): void {
    const disks = this.#shelf.vms.get(vm)
    if (disks === undefined)
      return this.#fail(done, this.poolFailure(vm) ?? { code: 'NOT_FOUND', what: 'disk', name: vm })
    this.#shelf.open.get(vm)?.()
    if (series === undefined || !this.#shelf.open.has(vm)) return this.captureAll(disks, done)
    this.captureAll(disks, done, series)
    for (const disk of disks) disk.point = { id: series.id, written: new Map(disk.written) }
  }

  captureKept(name: string, done: Parameters<Disks['captureKept']>[1]): void {
    const kept = this.#shelf.kept.get(name)
    if (kept === undefined) return this.#fail(done, { code: 'NOT_FOUND', what: 'kept copy', name })
    this.captureAll(kept.disks, (made) =>
      done(made.ok ? ok({ disks: made.value, variables: kept.variables }) : made),
    )
  }

  /** Stores all disks as they are now, whatever a guest writes meanwhile. */
  captureAll(open: readonly Disk[], done: Done<CapturedDisk[]>, series?: Series): void {
    const hold = this.#stores.chunks.hold()
    this.#runner.run(
      this.#captureEach(
        open.map((disk) => ({ ...cloned(disk), point: disk.point })),
        series,
      ),
      (captured) => {
        hold.release()
        this.#later(CHANGE_MS, done, () => must(captured))
      },
    )
  }

  *#captureEach(disks: readonly Disk[], { after }: Partial<Series> = {}): Routine<CapturedDisk[]> {
    const captured: CapturedDisk[] = []
    for (const [slot, disk] of disks.entries()) {
      const isContinued =
        after !== undefined && after.id === disk.point?.id && after.disks[slot]?.bytes === disk.bytes
      const isDelta =
        isContinued && disk.written.size > 0 && ++this.#shelf.deltaTurns % this.#shelf.imageEvery !== 0
      captured.push(yield* isDelta ? this.#captureDelta(disk) : this.#captureOne(disk))
    }
    return captured
  }

  *#captureDelta({ base: { chunkBytes }, bytes, merged, point, written }: Disk): Routine<CapturedDisk> {
    const changed = [...written].filter(([index, content]) => point?.written.get(index) !== content)
    const writes = new Map(changed.map(([index, content]) => [index * chunkBytes, content]))
    const base =
      merged !== undefined && point?.merged === merged
        ? { image: merged, bytes, earlierDeltas: 0 }
        : undefined
    const stored = yield* storeWrites(this.#stores, bytes, writes)
    const delta = { bytes: stored.bytes, base }
    return {
      image: stored.image,
      bytes,
      newBytes: stored.bytes,
      overlayBytes: written.size * chunkBytes,
      delta,
    }
  }

  *#captureOne({
    base,
    bytes,
    merged,
    written,
  }: Pick<Disk, 'base' | 'bytes' | 'merged' | 'written'>): Routine<CapturedDisk> {
    const { chunks, manifests } = this.#stores
    // A real capture of a merged disk is derived from the manifest of its last merge.
    if (merged !== undefined && !manifests.has(merged))
      refuse({ code: 'NOT_FOUND', what: 'image', name: merged })
    const { chunkBytes } = base
    const hashes = Buffer.alloc(chunkCount({ bytes, chunkBytes }) * HASH_BYTES)
    hashes.set(Buffer.concat([...partsOf(base)]))
    for (const index of written.keys()) hashes.fill(0, index * HASH_BYTES, (index + 1) * HASH_BYTES)
    const contents = [...written]
      .filter(([, content]) => content.some((byte) => byte !== 0))
      .map(([index, content]) => ({ index, content, id: hash('sha256', content) }))
    for (const { index, id } of contents) hashes.set(Buffer.from(id, 'hex'), index * HASH_BYTES)
    const ids = contents.map(({ id }) => id)
    const held = yield* waitFor<boolean[]>((done) => chunks.has(ids, done))
    const fresh = contents.filter((_, i) => held[i] !== true)
    for (const { content, id } of fresh)
      yield* waitFor((done) => chunks.write(id, pack(content), content.length, done))
    yield* waitFor((done) => chunks.sync(done))
    const manifest = buildManifest(bytes, chunkBytes, hashes)
    yield* waitFor((done) => manifests.put(manifest, done))
    const newBytes = fresh.reduce((sum, { content }) => sum + content.length, 0)
    return { image: manifest.image, bytes, newBytes, overlayBytes: written.size * chunkBytes }
  }

  variables(vm: VmId, done: Done<Uint8Array | undefined>): void {
    this.#later(CHANGE_MS, done, () => this.#shelf.variables.get(vm))
  }

  archive(vm: VmId, label: string, terms: KeptCopyDetails, done: Done<void>): void {
    this.#later(CHANGE_MS, done, () => {
      refuseIf(this.poolFailure(vm))
      const { vms, kept, open } = this.#shelf
      const disks = vms.get(vm)
      if (disks === undefined) return
      if (open.has(vm)) throw inUse(vm, 'set aside')
      let name = `${vm}.${label}`
      for (let again = 2; kept.has(name); again++) name = `${vm}.${label}.${again}`
      vms.delete(vm)
      kept.set(name, { disks, terms, variables: this.#shelf.variables.get(vm) })
      this.#shelf.variables.delete(vm)
    })
  }

  keptCopies(): KeptCopy[] {
    const copies = [...this.#shelf.kept].map(([name, { disks, terms }]) => {
      const neededImages = [...new Set(disks.map(neededBy))]
      return { name, vm: name.slice(0, name.indexOf('.')), neededImages, ...terms }
    })
    return copies.toSorted((one, other) => one.atMs - other.atMs)
  }

  keptCopyBytes(name: string, done: Done<number>): void {
    this.#later(CHANGE_MS, done, () => {
      const disks = this.#shelf.kept.get(name)?.disks ?? []
      return disks
        .flatMap(({ written }) => [...written.values()])
        .reduce((sum, { length }) => sum + length, 0)
    })
  }

  dropKeptCopy(name: string, done: Done<void>): void {
    this.#later(CHANGE_MS, done, () => void this.#shelf.kept.delete(name))
  }

  remove(vm: VmId, done: Done<void>): void {
    this.#later(CHANGE_MS, done, () => {
      refuseIf(this.poolFailure(vm))
      if (this.#shelf.open.has(vm)) throw inUse(vm, 'removed')
      this.#shelf.vms.delete(vm)
      this.#shelf.variables.delete(vm)
    })
  }

  // Methods for simulated guests

  isBroken(vm: VmId): boolean {
    return this.#shelf.vms.get(vm)?.some(({ base }) => isBrokenImage(base)) === true
  }

  /** Selects the disk on which `readChunk`, `chunkLength` and `writeChunk` work. The default is the VM's first disk. */
  countOn(vm: VmId, slot: number): void {
    if (slot > 0) this.#shelf.slots.set(vm, slot)
  }

  #counting(vm: VmId): Disk | undefined {
    return this.#shelf.vms.get(vm)?.[this.#shelf.slots.get(vm) ?? 0]
  }

  /**
   * Returns the content written to a chunk. For the chunk in which the simulated guest keeps its counter, it falls back
   * to the content of the disk's base image.
   */
  readChunk(vm: VmId, index: number): Uint8Array | undefined {
    const disk = this.#counting(vm)
    return index === COUNTER_CHUNK ? disk && contentAt(disk, index) : disk?.written.get(index)
  }

  /** Returns the size of a chunk in bytes, or 0 if the disk has no such chunk. */
  chunkLength(vm: VmId, index: number): number {
    const disk = this.#counting(vm)
    return disk === undefined ? 0 : lengthAt(disk, index)
  }

  writeChunk(vm: VmId, index: number, content: Uint8Array): void {
    this.#counting(vm)?.written.set(index, content)
  }

  /**
   * Returns what a guest has written since an earlier capture.
   * @param images The images of that capture.
   */
  writesSince(vm: VmId, images: readonly ImageId[]): LateWrites {
    const chunks = (this.#shelf.vms.get(vm) ?? []).map(({ written }, slot) => {
      const captured = this.#stores.manifests.peek(images[slot] ?? '')
      return [...written].filter(
        ([index, content]) => (captured && idAt(captured, index)) !== hash('sha256', content),
      )
    })
    return { chunks, variables: this.#shelf.variables.get(vm) }
  }

  applyWrites(vm: VmId, { chunks, variables }: LateWrites): void {
    for (const [slot, { written }] of (this.#shelf.vms.get(vm) ?? []).entries())
      for (const [index, content] of chunks[slot] ?? []) written.set(index, content)
    if (variables !== undefined) this.#shelf.variables.set(vm, variables)
  }

  /**
   * Marks a VM's disks as opened by its guest.
   * @param flush Writes the guest's current counter to disk.
   */
  hold(vm: VmId, flush: () => void): void {
    this.#shelf.open.set(vm, flush)
  }

  release(vm: VmId): void {
    this.#shelf.open.delete(vm)
    for (const disk of this.#shelf.vms.get(vm) ?? []) disk.point = undefined
  }

  // Methods for the simulated host

  /**
   * Unmounts the disks folder, which hides all disks and kept copies.
   * @returns A function that mounts it again, and so hides any disks that were made meanwhile.
   */
  unmount(): () => void {
    const { mounted } = this.#shelf
    this.#mount(emptyFolder())
    return () => this.#mount(mounted)
  }

  acceptFolder(): void {
    this.#shelf.accepted = this.#shelf.mounted
    this.#mount(this.#shelf.mounted)
  }

  #mount(mounted: Folder): void {
    Object.assign(this.#shelf, { mounted }, mounted === this.#shelf.accepted ? mounted : emptyFolder())
  }

  /** Simulates a crash of the peer's process: calls in progress get no answer. */
  crash(): void {
    this.#dead = true
  }

  /** Returns the same disks for the peer's next process, with the stores of that process. */
  reopen(stores: Stores): SimDisks {
    this.#dead = true
    return new SimDisks(this.#world, stores, this)
  }

  #fail<T>(done: Done<T>, failure: Failure): void {
    this.#later(CHANGE_MS, done, () => refuse(failure))
  }

  #later<T>(ms: number, done: Done<T>, run: () => T): void {
    this.#world.after(ms, () => {
      if (!this.#dead) done(outcomeOf(run))
    })
  }
}

export const cloned = (disk: Disk): Disk => ({ ...disk, written: new Map(disk.written), point: undefined })

/** A chunk as a guest reads it; undefined beyond the end of the disk, and while the chunk has not arrived. */
export function contentAt(disk: Disk, index: number): Uint8Array | undefined {
  const written = disk.written.get(index)
  const length = lengthAt(disk, index)
  if (written !== undefined || length === 0 || disk.absent?.has(index)) return written
  const id = idAt(disk.base, index)
  return id === undefined ? Buffer.alloc(length) : contentOf({ id, frame: disk.frames.get(id) as Uint8Array })
}

/** Returns the size of a chunk in bytes, or 0 beyond the end of the disk. */
export function lengthAt({ base: { chunkBytes }, bytes }: Disk, index: number): number {
  return index < chunkCount({ bytes, chunkBytes }) ? chunkLength({ bytes, chunkBytes }, index) : 0
}

const idAt = (manifest: Manifest, index: number): ChunkId | undefined =>
  index < chunkCount(manifest) ? chunkAt(manifest, index) : undefined

const handles = (vm: VmId, disks: readonly Disk[]): unknown[] => disks.map((_, index) => `sim:${vm}/${index}`)

const isMadeFrom = (disks: readonly Disk[], sources: DiskState): boolean =>
  disks.length === sources.length &&
  sources.every(({ image, bytes }, index) => {
    const disk = disks[index]
    return disk?.base.image === image && disk.bytes === Math.max(bytes, disk.base.bytes)
  })

const inUse = (vm: VmId, wanted: string): GodwitError =>
  new GodwitError({ code: 'ILLEGAL_STATE', vm, state: 'running', wanted })

export function chunkIds(manifest: Manifest): ChunkId[] {
  const ids: ChunkId[] = []
  for (let index = 0; index < chunkCount(manifest); index++) {
    const id = chunkAt(manifest, index)
    if (id !== undefined) ids.push(id)
  }
  return ids
}
