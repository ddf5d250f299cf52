/**
 * Port: a disk's base file that takes the chunks of a download or a backup in place of the store, so that each byte is
 * written once. The store then holds these chunks as references into that file.
 */
import type { ChunkId } from '../../protocols/ids.ts'
import type { Done } from '../../protocols/outcome.ts'
import type { Manifest } from './manifest.ts'
import type { Chain } from './patch.ts'

export type Landing = {
  /** Whether the file still takes chunks. Once it does not, they go to the store. */
  readonly isOpen: boolean
  /**
   * Works like `ChunkStore.write` for the chunk at `index` of the image. It calls `done` when the chunk is verified,
   * synced, and held by the store.
   */
  write(index: number, id: ChunkId, chain: Chain, done: Done<void>): void
}

/** Begins the base file of an image. Answers with undefined if the chunks have to go to the store. */
export type Land = (manifest: Manifest, done: (landing: Landing | undefined) => void) => void

/** An image that this peer mostly holds needs no base of its own, because its disk can start on a similar one. */
export const isWorthLanding = ({ hashes }: Manifest, missingCount: number): boolean =>
  2 * missingCount > hashes.runs.content
