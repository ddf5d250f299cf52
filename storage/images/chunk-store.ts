/**
 * Ports: the chunks and manifests on this peer. Every implementation passes test/contracts/chunk-store.ts.
 *
 * A chunk is stored and sent as a zstd frame. A frame is stored only if its content matches the chunk's id. Chunks of
 * zeros are never stored, requested or sent.
 */
import type { Failure } from '../../protocols/errors.ts'
import type { ChunkId, ImageId } from '../../protocols/ids.ts'
import type { Done } from '../../protocols/outcome.ts'
import type { ChunkNames } from './chunk-names.ts'
import type { Hold } from './chunks-in-use.ts'
import type { Manifest, Seen } from './manifest.ts'
import type { PatchBase } from './patch.ts'
import type { DiskSize, Tree } from './merkle.ts'

export type FrameForm = 'compressed' | 'any'

export type ChunkStore = {
  /** Whether the store has each chunk, in the order of `ids`. */
  has(ids: readonly ChunkId[], done: Done<boolean[]>): void
  /**
   * Size of each chunk's frame as `read` returns it, in the order of `ids`; 0 for a missing chunk. An estimate unless the chunk is stored
   * whole. With `records` a patch counts with its own size.
   */
  sizes(ids: readonly ChunkId[], done: Done<number[]>, of?: 'frames' | 'records'): void
  /** Disk space that the store takes, including garbage but not the index. */
  bytes(): number
  /**
   * The stored frame. Fails with CHUNK_MISSING, or with CHUNK_CORRUPT when it changed on disk. A caller that only unpacks the frame asks
   * for `any` form, so that a chunk that is held in a disk's file is not compressed first.
   */
  read(id: ChunkId, done: Done<Uint8Array>, form?: FrameForm): void
  /**
   * Stores a frame whose content has `chunkBytes` bytes. A borrowed buffer (protocols/buffers.ts) is free again when
   * done. Done when a crash of this process cannot lose the chunk any more; a power cut still can until `sync`.
   * CHUNK_CORRUPT when the content does not match `id`: nothing is stored then. `like`: as in `Packed`.
   */
  write(id: ChunkId, frame: Uint8Array, chunkBytes: number, done: Done<void>, like?: ChunkId): void
  /**
   * Stores frames that this process packed from content that it hashed. They are not verified again, which would take
   * half the time of an import. Frames from anywhere else go through `write`.
   */
  put(packed: readonly Packed[], done: Done<void>): void
  /**
   * Done when everything written before survives a power cut. Fails when some of it was lost; the store does not have
   * that any more. With `hold` it also fails when another call noticed the loss since the hold was taken. Work that was
   * done under the hold must be repeated then.
   */
  sync(done: Done<void>, hold?: Hold): void
  /**
   * Protects all chunks that are looked up or written from now on, by any caller, from collection until `release`. Ends
   * with the process.
   */
  hold(): Hold
  /** Removes unused chunks; one collection at a time. A crash at any point loses no chunk in use. */
  collect(collection: Collection, done: Done<Collected>): void
  /**
   * Verifies stored chunks, from where the last call ended, also across restarts, up to `bytesMax` bytes or the last
   * chunk. Removes chunks that changed on disk. One call at a time.
   */
  scrub(scrub: Scrub, done: Done<Scrubbed>): void
  /** The chunks that the disk has damaged and that are not whole again, whichever call has found them, also before a restart. */
  damaged?(done: Done<Damaged>): void
  /** What a new chunk may be a patch on, instead of `like` in its `Packed`: it then need not be compressed whole. Call it under a hold. */
  baseOf?(like: ChunkId, done: Done<NewBase | undefined>): void
  /** For each pair, a patch from its second chunk to its first, if the store has that without reading either. */
  patches?(pairs: readonly (readonly [ChunkId, ChunkId])[], done: Done<(StoredPatch | undefined)[]>): void
  /** Until this is first true the store writes only whole frames, which earlier versions read. */
  linkWhile?(isAllowed: () => boolean): void
}

/** `lastFoundMs`: when the newest of them was found, by the wall clock. */
export type Damaged = { readonly chunks: readonly ChunkId[]; readonly lastFoundMs: number }

export type Packed = {
  readonly id: ChunkId
  readonly frame: Uint8Array
  readonly chunkBytes: number
  /** The chunk that its disk had at the same place before. The store may keep only the blocks that differ. */
  readonly like?: ChunkId | undefined
  /** From `baseOf`: the frame is a patch. */
  readonly link?: NewBase['link'] | undefined
}

export type NewBase = PatchBase & {
  /** Of a patch on it. */
  readonly bytesMax: number
  readonly link: { readonly base: ChunkId; readonly wholeBytes: number }
}

/** `wholeBytes`: about the size of the whole chunk's frame. */
export type StoredPatch = { readonly frame: Uint8Array; readonly wholeBytes: number }

export type Collection = {
  /**
   * Called once, when chunks in use are protected (chunks-in-use.ts). Returns the chunks to keep; if it fails nothing
   * is removed.
   */
  mark(done: Done<ChunkNames>): void
  /**
   * Space is freed by copying the used chunks out of files in which less than this share is used. At 1 every unused
   * chunk is removed, whatever that costs.
   */
  readonly liveMax: number
  /** Limit for copying. */
  readonly bytesPerSecondMax: number
  /** Also copies chunks that are not encrypted with the current key, however many are in use, and those in files of deleted disks. */
  readonly renew?: boolean
  /** Once true the collection soon ends with CANCELLED; what it has removed stays removed. */
  readonly isCancelled?: () => boolean
  /** Only counts unused chunks. */
  readonly dryRun?: boolean
}

export type Collected = {
  readonly chunks: number
  /** Freed disk space; with `dryRun` the size of the unused chunks, which a `liveMax` of 1 would free. */
  readonly bytes: number
  /** With `dryRun`: what the store takes in each pool. */
  readonly pools?: Readonly<Record<string, PoolShare>>
}

export type PoolShare = { readonly bytes: number; readonly unusedBytes: number }

export type Scrub = { readonly bytesMax: number; readonly bytesPerSecondMax: number }

export type Scrubbed = {
  readonly chunks: number
  readonly bytes: number
  /** Removed from the store. */
  readonly damaged: readonly ChunkId[]
  /** The last chunk was reached; the next call starts with the first. */
  readonly wrapped: boolean
}

export type ManifestStore = {
  /** Why `list` may lack images whose chunks are here. */
  readonly whyIncomplete?: Failure | undefined
  /** Images with a manifest here, whether or not all of their chunks are. They may be 300,000, so they are not sorted. */
  list(): ImageId[]
  /** Whether `list` has the image. */
  has(image: ImageId): boolean
  /** Images whose manifest changed on disk; unusable until it is stored or received again. */
  damaged(): ImageId[]
  /** DATA_CORRUPT when the manifest changed on disk. Later reads of its hashes are verified as well (manifest.ts). */
  get(image: ImageId, done: Done<Manifest>): void
  /** Done when the manifest is on disk. IMAGE_INVALID when it does not match its name. */
  put(manifest: Manifest, done: Done<void>): void
  remove(image: ImageId, done: Done<void>): void
  /**
   * Passes the hashes of an image to `take`, a part at a time, with pauses for other work. Fails with what `take`
   * throws. With `seen` it leaves out the parts that earlier walks have passed on.
   */
  walk(image: ImageId, take: (part: Uint8Array) => void, done: Done<void>, seen?: Seen): void
  /**
   * Starts a manifest whose hashes arrive bit by bit. IMAGE_INVALID at its end unless it is that of `image`, where one
   * is given.
   */
  begin(size: DiskSize, image: ImageId | undefined, done: Done<ManifestDraft>): void
  /**
   * As `begin`, but chunks that are not set are those of `base`, as far as both disks reach. Between disks of one size it costs what
   * is set. The base may be deleted at any time.
   */
  derive(base: Manifest, size: DiskSize, image: ImageId | undefined, done: Done<ManifestDraft>): void
  /** While this is false `derive` copies its base, in the format that earlier versions read. */
  shareWhile(isAllowed: () => boolean): void
  /**
   * Starts or continues the manifest of a tree. Groups of an earlier attempt are kept, also across restarts. The caller
   * verifies new ones.
   */
  receive(tree: Tree, done: Done<IncompleteManifest>): void
  /** The tree of an incomplete manifest. */
  pending(image: ImageId, done: Done<Tree | undefined>): void
}

/** `missing`: groups that are not here yet. `drop` keeps what has arrived for the next attempt. */
export type IncompleteManifest = { readonly draft: ManifestDraft; readonly missing: readonly number[] }

/** An incomplete manifest. It takes no memory. Its owner must finish or drop it. */
export type ManifestDraft = {
  /**
   * Hashes of chunks from `index` on, in any order. Chunks that are not set are zeros. Throws GodwitError DISK_FULL or
   * IO.
   */
  set(index: number, hashes: Uint8Array): void
  /** Names and stores the manifest; on failure it is dropped. */
  finish(done: Done<Manifest>): void
  drop(): void
}
