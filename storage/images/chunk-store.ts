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
  /** Returns whether the store has each chunk, in the order of `ids`. */
  has(ids: readonly ChunkId[], done: Done<boolean[]>): void
  /**
   * Returns the size of each chunk's frame as `read` would return it, in the order of `ids`, and 0 for a missing chunk.
   * The size is an estimate unless the chunk is stored whole. With `records`, a patch counts with its own size.
   */
  sizes(ids: readonly ChunkId[], done: Done<number[]>, of?: 'frames' | 'records'): void
  /** Returns the disk space that the store takes, including garbage but not the index. */
  bytes(): number
  /**
   * Returns a chunk's frame. Fails with CHUNK_MISSING, or with CHUNK_CORRUPT when it changed on disk. A caller that
   * only unpacks the frame asks for `any` form, so that a chunk that is held in a disk's file is not compressed first.
   */
  read(id: ChunkId, done: Done<Uint8Array>, form?: FrameForm): void
  /**
   * Returns a chunk's content, verified against its id, with less work than unpacking the result of `read`. Answers with
   * undefined for a missing or damaged chunk, which only `read` tells apart and records.
   */
  content?(id: ChunkId, done: Done<Uint8Array | undefined>): void
  /**
   * Verifies and stores a frame whose content has `chunkBytes` bytes. It calls `done` once a crash of this process
   * cannot lose the chunk. A power cut still can, until `sync`. A borrowed buffer (protocols/buffers.ts) may be reused
   * after `done`. If the content does not match `id`, it stores nothing and fails with CHUNK_CORRUPT. `like` has the
   * same meaning as in `Packed`.
   */
  write(id: ChunkId, frame: Uint8Array, chunkBytes: number, done: Done<void>, like?: ChunkId): void
  /**
   * Stores frames that this process packed from content that it hashed. They are not verified again, which would take
   * half the time of an import. Frames from anywhere else go through `write`.
   */
  put(packed: readonly Packed[], done: Done<void>): void
  /**
   * Makes all earlier writes survive a power cut. Fails if some of them were lost, in which case the store no longer
   * has those chunks. With `hold` (a protection of chunks from garbage collection) it also fails if another call has
   * noticed a loss since the hold was taken. The work that was done under the hold must then be repeated.
   */
  sync(done: Done<void>, hold?: Hold): void
  /**
   * Returns a *hold*, which protects all chunks that any caller looks up or writes from now on from garbage collection.
   * The hold lasts until `release`, or until the process exits.
   */
  hold(): Hold
  /** Removes unused chunks. Only one collection may run at a time. A crash at any point loses no chunk in use. */
  collect(collection: Collection, done: Done<Collected>): void
  /**
   * Verifies stored chunks, from where the last call ended, also across restarts, up to `bytesMax` bytes or the last
   * chunk. Removes chunks that changed on disk. Only one call may run at a time.
   */
  scrub(scrub: Scrub, done: Done<Scrubbed>): void
  /**
   * Returns the chunks that the disk has damaged and that have not been repaired. It includes damage that any call has
   * found, even before a restart.
   */
  damaged?(done: Done<Damaged>): void
  /**
   * Returns the base chunk against which the caller may encode a new chunk as a patch itself. Unlike passing `like` in
   * `Packed`, this saves compressing the whole chunk. Call it while a `hold` protects the base from garbage collection.
   */
  baseOf?(like: ChunkId, done: Done<NewBase | undefined>): void
  /**
   * Returns, for each pair, a patch from its second chunk to its first, if the store can make that patch without
   * reading either chunk.
   */
  patches?(pairs: readonly (readonly [ChunkId, ChunkId])[], done: Done<(StoredPatch | undefined)[]>): void
}

/** The damaged chunks, and the wall-clock time at which the latest damage was found. */
export type Damaged = { readonly chunks: readonly ChunkId[]; readonly lastFoundMs: number }

export type Packed = {
  readonly id: ChunkId
  readonly frame: Uint8Array
  readonly chunkBytes: number
  /**
   * The chunk that the disk previously had at the same offset. The store may keep only the blocks that differ from that
   * chunk.
   */
  readonly like?: ChunkId | undefined
  /**
   * The pointer to the base chunk that `baseOf` returned, if the frame is a patch, which holds only the differences
   * from that base.
   */
  readonly link?: NewBase['link'] | undefined
}

export type NewBase = PatchBase & {
  /** The largest size that a patch (a chunk stored as its differences from this base chunk) may have. */
  readonly bytesMax: number
  readonly link: { readonly base: ChunkId; readonly wholeBytes: number }
}

/** A patch from the store. `wholeBytes` is roughly the size that the chunk would have as a whole frame. */
export type StoredPatch = { readonly frame: Uint8Array; readonly wholeBytes: number }

export type Collection = {
  /**
   * Returns the chunks to keep. It is called once, after the chunks in use have been protected (chunks-in-use.ts). If
   * it fails, nothing is removed.
   */
  mark(done: Done<ChunkNames>): void
  /**
   * Space is freed by copying the used chunks out of files in which less than this share is used. At 1 every unused
   * chunk is removed, whatever that costs.
   */
  readonly liveMax: number
  /** The rate limit for copying used chunks. */
  readonly bytesPerSecondMax: number
  /**
   * Whether to also copy chunks that are not encrypted with the current key, however much of their segment is in use,
   * and chunks in the files of deleted disks.
   */
  readonly renew?: boolean
  /** Once this returns true, the collection soon ends with CANCELLED. Chunks that it has removed stay removed. */
  readonly isCancelled?: () => boolean
  /** Whether to only count the unused chunks, without removing them. */
  readonly dryRun?: boolean
}

export type Collected = {
  readonly chunks: number
  /** The freed disk space. With `dryRun` it is the size of the unused chunks, which a `liveMax` of 1 would free. */
  readonly bytes: number
  /** The space that the store takes in each pool. It is set only with `dryRun`. */
  readonly pools?: Readonly<Record<string, PoolShare>>
}

export type PoolShare = { readonly bytes: number; readonly unusedBytes: number }

export type Scrub = { readonly bytesMax: number; readonly bytesPerSecondMax: number }

export type Scrubbed = {
  readonly chunks: number
  readonly bytes: number
  /** The damaged chunks that the scrub found and removed from the store. */
  readonly damaged: readonly ChunkId[]
  /** Whether the scrub reached the last chunk, so that the next call starts with the first. */
  readonly wrapped: boolean
}

export type ManifestStore = {
  /** The reason why `list` may lack images whose chunks are in the store, if there is such a reason. */
  readonly whyIncomplete?: Failure | undefined
  /**
   * Returns the images that have a manifest here, whether or not all their chunks are stored. The list is unsorted,
   * because it may have 300,000 entries.
   */
  list(): ImageId[]
  /** Returns whether the store has a manifest of the image. */
  has(image: ImageId): boolean
  /**
   * Returns the images whose manifest has changed on disk. They are unusable until the manifest is stored or received
   * again.
   */
  damaged(): ImageId[]
  /**
   * Returns an image's manifest. Fails with DATA_CORRUPT if the manifest has changed on disk. Later reads of its hashes
   * are verified too (manifest.ts).
   */
  get(image: ImageId, done: Done<Manifest>): void
  /**
   * Stores a manifest, and calls `done` when it is on disk. Fails with IMAGE_INVALID if the manifest does not match its
   * image id.
   */
  put(manifest: Manifest, done: Done<void>): void
  remove(image: ImageId, done: Done<void>): void
  /**
   * Passes the hashes of an image to `take`, a part at a time, with pauses for other work. Fails with what `take`
   * throws. With `seen` it leaves out the parts that earlier walks have passed on.
   */
  walk(image: ImageId, take: (part: Uint8Array) => void, done: Done<void>, seen?: Seen): void
  /**
   * Starts a manifest whose hashes arrive gradually. If `image` is given, finishing the draft fails with IMAGE_INVALID
   * unless the result is that image.
   */
  begin(size: DiskSize, image: ImageId | undefined, done: Done<ManifestDraft>): void
  /**
   * Works like `begin`, but chunks that are not set come from `base`, up to the end of the shorter disk. For disks of
   * equal size, the cost is proportional to the hashes that are set. The base may be deleted at any time.
   */
  derive(base: Manifest, size: DiskSize, image: ImageId | undefined, done: Done<ManifestDraft>): void
  /**
   * Starts or resumes receiving the manifest with this Merkle tree. Groups of chunk hashes from an earlier attempt are
   * kept, even across restarts. The caller verifies new groups.
   */
  receive(tree: Tree, done: Done<IncompleteManifest>): void
  /** Returns the Merkle tree of a partly received manifest of the image, if there is one. */
  pending(image: ImageId, done: Done<Tree | undefined>): void
}

/**
 * A partly received manifest. `missing` lists the groups of chunk hashes that have not arrived. The draft's `drop`
 * keeps the received groups for the next attempt.
 */
export type IncompleteManifest = { readonly draft: ManifestDraft; readonly missing: readonly number[] }

/** An incomplete manifest. It takes no memory. Its owner must finish or drop it. */
export type ManifestDraft = {
  /**
   * Sets the hashes of chunks from `index` on. Calls may come in any order. Chunks that are not set are zeros. Throws
   * GodwitError DISK_FULL or IO.
   */
  set(index: number, hashes: Uint8Array): void
  /** Computes the image id and stores the manifest. On failure the draft is dropped. */
  finish(done: Done<Manifest>): void
  drop(): void
}
