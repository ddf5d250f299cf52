/**
 * Fakes of the chunk store and the manifest store: on virtual time, in memory, with the same checks as on disk. A crash
 * is a power cut: synced chunks survive, and so does a random prefix of the unsynced chunks. Frames are shared and
 * never copied, so fifty peers with one image use the memory of one.
 */
import { GodwitError, failureOf, type Failure } from '../protocols/errors.ts'
import type { ChunkId, ImageId } from '../protocols/ids.ts'
import { failed, ok, type Done } from '../protocols/outcome.ts'
import { unpackSync } from '../storage/images/chunk-content.ts'
import type {
  ChunkStore,
  Collected,
  Collection,
  ManifestDraft,
  ManifestStore,
  Damaged,
  Packed,
  IncompleteManifest,
  Scrub,
  Scrubbed,
} from '../storage/images/chunk-store.ts'
import { type Hold, ChunksInUse } from '../storage/images/chunks-in-use.ts'
import {
  buildManifest,
  chunkCount,
  HASH_BYTES,
  invalidImage,
  type Manifest,
  partsOf,
  type Seen,
  sizeFault,
  unseenPartsOf,
  verifyManifest,
} from '../storage/images/manifest.ts'
import {
  type DiskSize,
  GROUP_CHUNKS,
  groupChunks,
  groupCount,
  isGroup,
  type Tree,
} from '../storage/images/merkle.ts'
import type { Random } from './random.ts'
import type { World } from './world.ts'

/** The time to read or write a chunk in the page cache or on a fast disk. */
const CHUNK_MS = { min: 0.05, max: 0.5 }
/** The time of an fsync on a small SSD. */
const SYNC_MS = { min: 1, max: 6 }

type Ms = { readonly min: number; readonly max: number }

/** The base of both fake stores. It simulates latency and faults, and stops answering after a power cut. */
class SimDisk {
  /** While set, every write fails with DISK_FULL. */
  full = false
  /** While set, every write ends with this failure, and reads still work. */
  readOnly: Failure | undefined
  /** While set, every call fails with this. */
  fail: Failure | undefined
  readonly world: World
  readonly name: string
  readonly random: Random
  /**
   * A counter that rises whenever data may have been deleted, so that a checker can skip its check while the counter is
   * unchanged.
   */
  losses = 0
  protected dead = false
  #freeAtMs = 0

  constructor(world: World, kind: string, name: string) {
    this.world = world
    this.name = name
    this.random = world.random(`${kind} ${name} ${world.nowMs}`)
  }

  /** Runs `run` and answers with what it returns or throws, in the order of the calls. */
  protected answer<T>({ min, max }: Ms, done: Done<T>, run: () => T): void {
    if (this.dead) return
    const ms = min + this.random() * (max - min)
    this.#freeAtMs = Math.max(this.world.nowMs, this.#freeAtMs) + ms
    this.world.after(this.#freeAtMs - this.world.nowMs, () => {
      if (this.dead) return
      try {
        if (this.fail !== undefined) throw new GodwitError(this.fail)
        const value = run()
        done(ok(value))
      } catch (error) {
        done(failed(failureOf(error)))
      }
    })
  }

  protected refuseUnwritable(): void {
    if (this.readOnly !== undefined) throw new GodwitError(this.readOnly)
    if (this.full) throw new GodwitError({ code: 'DISK_FULL', path: this.name })
  }
}

export class SimChunkStore extends SimDisk implements ChunkStore {
  readonly #held: Map<ChunkId, Uint8Array>
  readonly #holds = new ChunksInUse()
  #unsynced: ChunkId[] = []
  /** Chunks that were found damaged. */
  #lost = new Set<ChunkId>()
  /** The last chunk that was scrubbed. */
  #scrubbed: ChunkId | ''

  constructor(
    world: World,
    name: string,
    found: ReadonlyMap<ChunkId, Uint8Array> = new Map(),
    scrubbed: ChunkId | '' = '',
  ) {
    super(world, 'chunks', name)
    this.#held = new Map(found)
    this.#scrubbed = scrubbed
  }

  has(ids: readonly ChunkId[], done: Done<boolean[]>): void {
    for (const id of ids) this.#holds.markUsed(id)
    this.answer(CHUNK_MS, done, () => ids.map((id) => this.#held.has(id)))
  }

  sizes(ids: readonly ChunkId[], done: Done<number[]>): void {
    this.answer(CHUNK_MS, done, () => ids.map((id) => this.#held.get(id)?.length ?? 0))
  }

  bytes(): number {
    return [...this.#held.values()].reduce((sum, frame) => sum + frame.length, 0)
  }

  read(id: ChunkId, done: Done<Uint8Array>): void {
    this.answer(CHUNK_MS, done, () => {
      const frame = this.#held.get(id)
      if (frame === undefined)
        throw new GodwitError({ code: 'CHUNK_MISSING', image: `with chunk ${id}`, chunks: 1 })
      if (frame !== DAMAGED) return frame
      this.#lost.add(id)
      this.#held.delete(id)
      throw new GodwitError({ code: 'CHUNK_CORRUPT', chunk: id, from: 'the disk' })
    })
  }

  write(id: ChunkId, frame: Uint8Array, chunkBytes: number, done: Done<void>): void {
    this.#holds.markUsed(id)
    this.answer(CHUNK_MS, done, () => {
      if (this.#held.has(id)) return
      if (unpackSync(id, frame, chunkBytes) === undefined)
        throw new GodwitError({ code: 'CHUNK_CORRUPT', chunk: id, from: 'its source' })
      this.refuseUnwritable()
      // A simulated channel does not reuse its buffers, so the frame may be kept.
      this.#held.set(id, frame)
      this.#unsynced.push(id)
    })
  }

  put(packed: readonly Packed[], done: Done<void>): void {
    for (const { id } of packed) this.#holds.markUsed(id)
    this.answer(CHUNK_MS, done, () => {
      this.refuseUnwritable()
      for (const { id, frame } of packed.filter(({ id }) => !this.#held.has(id))) {
        this.#held.set(id, frame)
        this.#unsynced.push(id)
      }
    })
  }

  sync(done: Done<void>, hold?: Hold): void {
    const told: Done<void> = (outcome) => {
      if (!outcome.ok && this.fail !== undefined) this.#lose(new GodwitError(outcome.failure))
      const loss = hold && this.#holds.lossOf(hold)
      done(loss === undefined ? outcome : failed(failureOf(loss.why)))
    }
    this.answer(SYNC_MS, told, () => {
      this.refuseUnwritable()
      this.#unsynced = []
    })
  }

  /** A sync that takes no time. */
  syncNow(): void {
    this.#unsynced = []
  }

  /** After a failed sync any unsynced chunk may be missing from the disk, so all of them are dropped. */
  #lose(why: GodwitError): void {
    for (const id of this.#unsynced.splice(0)) this.#held.delete(id)
    this.#holds.reportLoss(why)
  }

  hold(): Hold {
    return this.#holds.hold()
  }

  /**
   * Deletes the chunks that are neither marked nor in use. Simulated chunks share no files, so `liveMax` is ignored and
   * nothing is copied.
   */
  collect(collection: Collection, done: Done<Collected>): void {
    this.#holds.startCollection()
    collection.mark((marked) =>
      this.answer(SYNC_MS, done, () => {
        const kept = (id: ChunkId): boolean => !marked.ok || marked.value.has(id) || this.#holds.isInUse(id)
        const gone = [...this.#held].filter(([id]) => !kept(id))
        this.#holds.endCollection()
        if (!marked.ok) throw new GodwitError(marked.failure)
        if (collection.isCancelled?.() === true)
          throw new GodwitError({ code: 'CANCELLED', what: 'the collection of garbage' })
        this.losses++
        if (collection.dryRun !== true) for (const [id] of gone) this.#held.delete(id)
        return { chunks: gone.length, bytes: gone.reduce((sum, [, frame]) => sum + frame.length, 0) }
      }),
    )
  }

  scrub({ bytesMax }: Scrub, done: Done<Scrubbed>): void {
    this.answer(CHUNK_MS, done, () => {
      const damaged: ChunkId[] = []
      let chunks = 0
      let bytes = 0
      for (const id of [...this.#held.keys()].filter((each) => each > this.#scrubbed).sort()) {
        if (bytes >= bytesMax) return { chunks, bytes, damaged, wrapped: false }
        const frame = this.#held.get(id) ?? DAMAGED
        if (frame === DAMAGED) damaged.push(id)
        chunks++
        bytes += Math.max(1, frame.length)
        this.#scrubbed = id
        if (frame === DAMAGED && this.#held.delete(id)) this.#lost.add(id)
      }
      if (bytes >= bytesMax) return { chunks, bytes, damaged, wrapped: false }
      this.#scrubbed = ''
      return { chunks, bytes, damaged, wrapped: true }
    })
  }

  damaged(done: Done<Damaged>): void {
    for (const id of this.#lost) if (this.#held.has(id)) this.#lost.delete(id)
    this.answer(CHUNK_MS, done, () => ({ chunks: [...this.#lost], lastFoundMs: 0 }))
  }

  /** The ids in the store, for checkers. */
  held(): ReadonlySet<ChunkId> {
    return new Set(this.#held.keys())
  }

  /** Returns the frame of a chunk synchronously, or undefined if the chunk is missing or damaged. */
  peek(id: ChunkId): Uint8Array | undefined {
    const frame = this.#held.get(id)
    return frame === DAMAGED ? undefined : frame
  }

  /** Damages a stored chunk. The next read detects the damage. */
  damage(id: ChunkId): void {
    if (this.#held.has(id)) this.#held.set(id, DAMAGED)
  }

  crash(): void {
    if (this.dead) return
    this.dead = true
    this.losses++
    const kept = this.random.below(this.#unsynced.length + 1)
    for (const id of this.#unsynced.slice(kept)) this.#held.delete(id)
  }

  /** Returns the store as the peer finds it after a restart. Nothing is lost unless `crash` was called. */
  reopen(): SimChunkStore {
    this.dead = true
    const next = new SimChunkStore(this.world, this.name, this.#held, this.#scrubbed)
    next.#lost = this.#lost
    return next
  }
}

const DAMAGED = new Uint8Array()

export class SimManifestStore extends SimDisk implements ManifestStore {
  readonly #held: Map<ImageId, Manifest>
  readonly #damaged = new Set<ImageId>()
  /** The manifests whose removal is in progress: they are not listed, but are still on the disk. */
  readonly #leaving = new Set<ImageId>()
  /** Manifests that are not complete. */
  readonly #drafts: Map<ImageId, { readonly tree: Tree; readonly hashes: Buffer }>

  constructor(
    world: World,
    name: string,
    found: ReadonlyMap<ImageId, Manifest> = new Map(),
    drafts: ReadonlyMap<ImageId, { readonly tree: Tree; readonly hashes: Buffer }> = new Map(),
  ) {
    super(world, 'manifests', name)
    this.#held = new Map(found)
    this.#drafts = new Map(drafts)
  }

  list(): ImageId[] {
    return [...this.#held.keys()].filter((image) => !this.#leaving.has(image)).sort()
  }

  /** Returns a manifest synchronously, for checkers. */
  peek(image: ImageId): Manifest | undefined {
    return this.#held.get(image)
  }

  has(image: ImageId): boolean {
    return this.#held.has(image) && !this.#leaving.has(image)
  }

  damaged(): ImageId[] {
    return [...this.#damaged]
  }

  /** Damages a manifest, so that `get` fails and `damaged` lists it. */
  damage(image: ImageId): void {
    this.#damaged.add(image)
  }

  get(image: ImageId, done: Done<Manifest>): void {
    this.answer(CHUNK_MS, done, () => {
      if (this.#damaged.has(image))
        throw new GodwitError({ code: 'DATA_CORRUPT', what: 'a manifest', why: 'the disk has changed it' })
      const manifest = this.#held.get(image)
      if (manifest === undefined) throw new GodwitError({ code: 'NOT_FOUND', what: 'image', name: image })
      return manifest
    })
  }

  put(manifest: Manifest, done: Done<void>): void {
    this.answer(SYNC_MS, done, () => {
      const why = verifyManifest(manifest)
      if (why !== undefined) throw new GodwitError({ code: 'IMAGE_INVALID', path: manifest.image, why })
      this.refuseUnwritable()
      this.#held.set(manifest.image, manifest)
      this.#damaged.delete(manifest.image)
    })
  }

  walk(image: ImageId, take: (part: Uint8Array) => void, done: Done<void>, seen?: Seen): void {
    this.get(image, (found) => {
      if (!found.ok) return done(found)
      try {
        for (const part of seen ? unseenPartsOf(found.value, seen) : partsOf(found.value)) take(part)
      } catch (error) {
        return done(failed(failureOf(error)))
      }
      done(ok(undefined))
    })
  }

  begin(size: DiskSize, image: ImageId | undefined, done: Done<ManifestDraft>): void {
    this.derive(undefined, size, image, done)
  }

  derive(
    base: Manifest | undefined,
    size: DiskSize,
    image: ImageId | undefined,
    done: Done<ManifestDraft>,
  ): void {
    this.answer(CHUNK_MS, done, () => {
      const fault = sizeFault(size)
      if (fault !== undefined) throw invalidImage('a new image', fault)
      const hashes = Buffer.alloc(chunkCount(size) * HASH_BYTES)
      let at = 0
      for (const part of base === undefined ? [] : partsOf(base)) at += part.copy(hashes, at)
      return {
        set: (index, some) => hashes.set(some, index * HASH_BYTES),
        finish: (finished) => this.#finish(size, image, hashes, finished),
        drop: () => {},
      }
    })
  }

  receive(tree: Tree, done: Done<IncompleteManifest>): void {
    this.answer(CHUNK_MS, done, () => {
      const { image } = tree
      const hashes = this.#drafts.get(image)?.hashes ?? Buffer.alloc(chunkCount(tree) * HASH_BYTES)
      const missing: number[] = []
      for (let group = 0; group < groupCount(tree); group++) {
        const first = group * GROUP_CHUNKS
        const held = hashes.subarray(first * HASH_BYTES, (first + groupChunks(tree, group)) * HASH_BYTES)
        if (!isGroup(tree, group, held)) missing.push(group)
      }
      return {
        draft: {
          set: (index, some) => {
            hashes.set(some, index * HASH_BYTES)
            this.#drafts.set(image, { tree, hashes })
          },
          finish: (finished) => this.#finish(tree, image, hashes, finished),
          drop: () => {},
        },
        missing,
      }
    })
  }

  pending(image: ImageId, done: Done<Tree | undefined>): void {
    this.answer(CHUNK_MS, done, () => this.#drafts.get(image)?.tree)
  }

  #finish(size: DiskSize, image: ImageId | undefined, hashes: Buffer, done: Done<Manifest>): void {
    this.answer(SYNC_MS, done, () => {
      const manifest = buildManifest(size.bytes, size.chunkBytes, hashes)
      if (image !== undefined && manifest.image !== image)
        throw invalidImage(image, 'its Merkle root is another')
      this.refuseUnwritable()
      this.#held.set(manifest.image, manifest)
      this.#damaged.delete(manifest.image)
      this.#drafts.delete(manifest.image)
      return manifest
    })
  }

  remove(image: ImageId, done: Done<void>): void {
    this.#leaving.add(image)
    const settle: Done<void> = (outcome) => {
      this.#leaving.delete(image)
      done(outcome)
    }
    this.answer(SYNC_MS, settle, () => {
      this.losses++
      if (!this.#held.delete(image)) throw new GodwitError({ code: 'NOT_FOUND', what: 'image', name: image })
    })
  }

  crash(): void {
    this.dead = true
  }

  /** Returns the store as the peer finds it after a restart. Finished changes are durable. */
  reopen(): SimManifestStore {
    this.dead = true
    return new SimManifestStore(this.world, this.name, this.#held, this.#drafts)
  }
}
