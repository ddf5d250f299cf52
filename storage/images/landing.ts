/**
 * Port: a disk's base file that takes the chunks of a download in place of the store, so that each byte is written
 * once. The store then holds these chunks as references into that file.
 */
import type { ChunkId } from '../../protocols/ids.ts'
import type { Done } from '../../protocols/outcome.ts'
import type { Manifest } from './manifest.ts'

export type Landing = {
  /** Whether the file still takes chunks. Once it does not, they go to the store. */
  readonly isOpen: boolean
  /**
   * Works like `ChunkStore.write` for the chunk at `index` of the image. It calls `done` when the chunk is verified,
   * synced, and held by the store.
   */
  write(index: number, id: ChunkId, frame: Uint8Array, done: Done<void>): void
}

/** Begins the base file of an image. Answers with undefined if the chunks have to go to the store. */
export type Land = (manifest: Manifest, done: (landing: Landing | undefined) => void) => void
