/** Lets a repository's child process (place-process.ts) read and write this peer's images. Each call is one message. */
import { noteBulk } from '../../protocols/engine-flags.ts'
import { GodwitError } from '../../protocols/errors.ts'
import type { ChunkId, ImageId } from '../../protocols/ids.ts'
import { toPromise } from '../images/answer-promise.ts'
import type { FrameForm, ManifestDraft, StoredPatch } from '../images/chunk-store.ts'
import type { Hold } from '../images/chunks-in-use.ts'
import { dataBytesOf, groupOf, isZeroGroup, type Manifest } from '../images/manifest.ts'
import type { DiskSize } from '../images/merkle.ts'
import type { Stores } from './backups.ts'

/** The operations on this peer's images. All of them throw GodwitError on failure. */
export type LocalImages = {
  sizeOf(image: ImageId): Promise<DiskSize & { readonly dataBytes: number }>
  /** Returns the chunk hashes in one group of the image's manifest, or `undefined` if the whole group is zeros. */
  group(image: ImageId, number: number): Promise<Buffer | undefined>
  read(id: ChunkId, form?: FrameForm): Promise<Uint8Array>
  /** Returns what each chunk takes as a compressed frame, which may be an estimate. */
  sizes(ids: readonly ChunkId[]): Promise<number[]>
  /** Returns the stored patch for each pair of chunks, as `ChunkStore.patches` does. */
  patches(pairs: readonly (readonly [ChunkId, ChunkId])[]): Promise<(StoredPatch | undefined)[]>
  has(ids: readonly ChunkId[]): Promise<boolean[]>
  write(id: ChunkId, frame: Uint8Array, chunkBytes: number): Promise<void>
  /**
   * Starts a draft manifest, and returns its number. Until the draft is finished or dropped, no chunk that is looked up
   * or written is garbage-collected.
   */
  begin(size: DiskSize, image: ImageId): Promise<number>
  set(draft: number, index: number, hashes: Uint8Array): Promise<void>
  /**
   * Stores the draft that `begin` started as an image's manifest, and resolves once the manifest and its chunks are
   * synced.
   */
  finish(draft: number): Promise<void>
  /** Discards an incomplete manifest. It does nothing after `finish` has stored the manifest. */
  drop(draft: number): Promise<void>
}

/**
 * Implements `LocalImages` on this peer's stores.
 * @param ended Signals that the backup repository's child process has exited, which drops all its unfinished manifests.
 */
export function localImages({ chunks, manifests }: Stores, ended?: AbortSignal): LocalImages {
  const drafts = new Map<number, { readonly draft: ManifestDraft; readonly hold: Hold }>()
  let last = 0
  const manifestOf = (image: ImageId) => toPromise<Manifest>((done) => manifests.get(image, done))
  function draftOf(number: number): { draft: ManifestDraft; hold: Hold } {
    const found = drafts.get(number)
    if (found === undefined) throw new GodwitError({ code: 'CANCELLED', what: 'the reading of a backup' })
    return found
  }
  function drop(number: number): void {
    drafts.get(number)?.draft.drop()
    drafts.get(number)?.hold.release()
    drafts.delete(number)
  }
  ended?.addEventListener('abort', () => drafts.keys().forEach(drop))

  return {
    async sizeOf(image) {
      const manifest = await manifestOf(image)
      return { bytes: manifest.bytes, chunkBytes: manifest.chunkBytes, dataBytes: dataBytesOf(manifest) }
    },
    async group(image, number) {
      const manifest = await manifestOf(image)
      return isZeroGroup(manifest.hashes.tops, number) ? undefined : groupOf(manifest, number)
    },
    read: (id, form) => toPromise((done) => chunks.read(id, done, form)),
    sizes: (ids) => toPromise((done) => chunks.sizes(ids, done)),
    patches: async (pairs) => (chunks.patches ? toPromise((done) => chunks.patches?.(pairs, done)) : []),
    has: (ids) => toPromise((done) => chunks.has(ids, done)),
    write(id, frame, chunkBytes) {
      // The message that has brought the frame is left to the garbage collector.
      noteBulk(chunkBytes, { leavesGarbage: true })
      return toPromise((done) => chunks.write(id, frame, chunkBytes, done))
    },
    async begin(size, image) {
      const draft = await toPromise<ManifestDraft>((done) => manifests.begin(size, image, done))
      drafts.set(++last, { draft, hold: chunks.hold() })
      if (ended?.aborted) drop(last)
      return last
    },
    set: async (number, index, hashes) => draftOf(number).draft.set(index, hashes),
    async finish(number) {
      await toPromise<void>((done) => chunks.sync(done, draftOf(number).hold))
      const { draft, hold } = draftOf(number)
      drafts.delete(number)
      await toPromise<Manifest>((done) => draft.finish(done)).finally(() => hold.release())
    },
    drop: async (number) => drop(number),
  }
}
