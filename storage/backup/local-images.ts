/** Lets a repository's child process (place-process.ts) read and write this peer's images. Each call is one message. */
import { giveBack } from '../../protocols/buffers.ts'
import { noteBulk } from '../../protocols/engine-flags.ts'
import { GodwitError } from '../../protocols/errors.ts'
import type { ChunkId, ImageId } from '../../protocols/ids.ts'
import { inWorker } from '../files/workers/pack-pool.ts'
import { toPromise } from '../images/answer-promise.ts'
import type { ManifestDraft, StoredPatch } from '../images/chunk-store.ts'
import type { Hold } from '../images/chunks-in-use.ts'
import { isWorthLanding, type Landing } from '../images/landing.ts'
import { chunkLength, dataBytesOf, groupOf, isZeroGroup, type Manifest } from '../images/manifest.ts'
import type { DiskSize } from '../images/merkle.ts'
import { type Chain, movable } from '../images/patch.ts'
import type { Intake, Stores } from './backups.ts'

/** The number of an image's chunks that the store lacks, and the size of their frames. */
type Missing = { count: number; frameBytes: number }

/** The operations on this peer's images. All of them throw GodwitError on failure. */
export type LocalImages = {
  sizeOf(image: ImageId): Promise<DiskSize & { readonly dataBytes: number }>
  /** Returns the chunk hashes in one group of the image's manifest, or `undefined` if the whole group is zeros. */
  group(image: ImageId, number: number): Promise<Buffer | undefined>
  read(id: ChunkId): Promise<Uint8Array>
  /** Returns the patch from a stored or a given chunk to the chunk `id`. It is empty if they differ too much. */
  compare(id: ChunkId, base: ChunkId | Chain): Promise<Uint8Array>
  /** Returns what each chunk takes as a compressed frame, which may be an estimate. */
  sizes(ids: readonly ChunkId[]): Promise<number[]>
  /** Returns the stored patch for each pair of chunks, as `ChunkStore.patches` does. */
  patches(pairs: readonly (readonly [ChunkId, ChunkId])[]): Promise<(StoredPatch | undefined)[]>
  has(ids: readonly ChunkId[]): Promise<boolean[]>
  /**
   * Starts to load an image, and returns the number of that load. Until the load is dropped, no chunk that is looked up
   * or written is garbage-collected.
   */
  begin(size: DiskSize, image: ImageId): Promise<number>
  set(load: number, index: number, hashes: Uint8Array): Promise<void>
  /** Stores the image's manifest, whose hashes are all set, and makes room for its missing chunks. */
  open(load: number, missing: Missing): Promise<void>
  /** Verifies and stores the chunk at `index` of the image. */
  write(load: number, index: number, id: ChunkId, chain: Chain): Promise<void>
  /** Resolves once the image's chunks are synced. */
  sync(load: number): Promise<void>
  drop(load: number): Promise<void>
}

type Load = {
  readonly size: DiskSize
  readonly hold: Hold
  draft: ManifestDraft | undefined
  landing?: Landing | undefined
}

/**
 * Implements `LocalImages` on this peer's stores.
 * @param ended Signals that the backup repository's child process has exited, which drops all its loads.
 */
export function localImages(
  { chunks, manifests }: Stores,
  ended?: AbortSignal,
  intakeOf?: (image: ImageId) => Intake | undefined,
): LocalImages {
  const loads = new Map<number, Load>()
  let last = 0
  const manifestOf = (image: ImageId) => toPromise<Manifest>((done) => manifests.get(image, done))
  // A chunk that is only compared need not be compressed first.
  const readToCompare = (id: ChunkId) => toPromise<Uint8Array>((done) => chunks.read(id, done, 'any'))
  function loadOf(number: number): Load {
    const found = loads.get(number)
    if (found === undefined) throw new GodwitError({ code: 'CANCELLED', what: 'the reading of a backup' })
    return found
  }
  function drop(number: number): void {
    loads.get(number)?.draft?.drop()
    loads.get(number)?.hold.release()
    loads.delete(number)
  }
  ended?.addEventListener('abort', () => loads.keys().forEach(drop))

  return {
    async sizeOf(image) {
      const manifest = await manifestOf(image)
      return { bytes: manifest.bytes, chunkBytes: manifest.chunkBytes, dataBytes: dataBytesOf(manifest) }
    },
    async group(image, number) {
      const manifest = await manifestOf(image)
      return isZeroGroup(manifest.hashes.tops, number) ? undefined : groupOf(manifest, number)
    },
    read: (id) => toPromise((done) => chunks.read(id, done)),
    async compare(id, base) {
      const before = typeof base === 'string' ? [await readToCompare(base)] : base
      const frames = [...before, await readToCompare(id)]
      const { chain, transfer } = movable(frames)
      frames.forEach(giveBack)
      return inWorker(
        'patchOn',
        { base: { chain: chain.slice(0, -1) }, frame: chain.at(-1) as Uint8Array },
        transfer,
      )
    },
    sizes: (ids) => toPromise((done) => chunks.sizes(ids, done)),
    patches: async (pairs) => (chunks.patches ? toPromise((done) => chunks.patches?.(pairs, done)) : []),
    has: (ids) => toPromise((done) => chunks.has(ids, done)),
    async begin(size, image) {
      const draft = await toPromise<ManifestDraft>((done) => manifests.begin(size, image, done))
      loads.set(++last, { size, draft, hold: chunks.hold() })
      if (ended?.aborted) drop(last)
      return last
    },
    set: async (number, index, hashes) => loadOf(number).draft?.set(index, hashes),
    async open(number, { count, frameBytes }) {
      const load = loadOf(number)
      const { draft } = load
      load.draft = undefined
      const manifest = await toPromise<Manifest>((done) => draft?.finish(done))
      const intake = intakeOf?.(manifest.image)
      if (intake === undefined || count === 0) return
      if (isWorthLanding(manifest, count))
        load.landing = await new Promise((done) => intake.land(manifest, done))
      if (load.landing === undefined) await toPromise<void>((done) => intake.reserve(frameBytes, done))
    },
    async write(number, index, id, chain) {
      const { landing, size } = loadOf(number)
      const chunkBytes = chunkLength(size, index)
      // The message that has brought the chain is left to the garbage collector.
      noteBulk(chunkBytes, { leavesGarbage: true })
      if (landing?.isOpen === true) return toPromise((done) => landing.write(index, id, chain, done))
      const frame = await frameOf(id, chain)
      return toPromise((done) => chunks.write(id, frame, chunkBytes, done))
    },
    sync: (number) => toPromise((done) => chunks.sync(done, loadOf(number).hold)),
    drop: async (number) => drop(number),
  }
}

/** Returns a chunk as one compressed frame. */
async function frameOf(id: ChunkId, frames: Chain): Promise<Uint8Array> {
  if (frames.length === 1) return frames[0] as Uint8Array
  const { chain, transfer } = movable(frames)
  const [frame] = await inWorker('rebuild', { id, chain, form: 'compressed' }, transfer)
  if (frame === undefined) throw new GodwitError({ code: 'CHUNK_CORRUPT', chunk: id, from: 'its source' })
  return frame
}
