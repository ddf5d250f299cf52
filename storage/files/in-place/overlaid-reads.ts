/** Looks chunks up in the tables of a frozen overlay, so that a worker thread can read them by itself (overlaid-chunks.ts). */
import type { FileHandle } from 'node:fs/promises'
import { noteBulk } from '../../../protocols/engine-flags.ts'
import { type ChunkAt, type Overlaid, type Part, runsOf } from './overlaid-chunks.ts'
import type { OverlayFile } from './overlay-file.ts'

/**
 * Returns where the chunks are in the base and the overlay, or `undefined` if an overlay table that covers them has a
 * bad sector. Both files must stay open until the worker has answered.
 *
 * @param chunks The chunks, in ascending order.
 */
export async function locateChunks(
  base: FileHandle,
  overlay: OverlayFile,
  chunks: readonly ChunkAt[],
): Promise<Overlaid | undefined> {
  const runs = runsOf(chunks)
  noteBulk(runs.reduce((sum, { length }) => sum + length, 0))
  const parts: Part[] = []
  for (const run of runs)
    for await (const piece of overlay.pieces({ start: run.offset, length: run.length })) {
      if (piece.isUnreadable) return undefined
      parts.push({ start: run.start + piece.start - run.offset, length: piece.length, offset: piece.offset })
    }
  return { base: { file: base.fd, parts: runs }, overlay: { file: overlay.fd, parts } }
}
