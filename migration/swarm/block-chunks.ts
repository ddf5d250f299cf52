/**
 * Chooses the chunks that a source sends by blocks: runs of neighbouring chunks, because related blocks compress best
 * together. This file is part of the picker, and does no I/O.
 */
import { LEND_CHUNKS_MIN } from '../../protocols/limits.ts'
import { isSet, set } from '../../protocols/swarm/have-map.ts'
import { mayRequest } from './chunk-choice.ts'
import { type DownloadState, isFree, NEEDED, relist, changeStatus } from './download-state.ts'
import type { Source } from './source.ts'

/**
 * Takes chunks that this source can send by blocks now. With several such sources each takes a share of what is left,
 * which shrinks with it, so that all end together whatever their speeds (guided self-scheduling; Polychronopoulos and
 * Kuck, 1987).
 */
export function takeForBlocks(download: DownloadState, source: Source): number[] {
  const room = Math.min(source.blockCapacity - source.byBlocks.size, shareOf(download))
  if (room <= 0 || source.isExhausted) return []
  const indexes: number[] = []
  // Chunks are taken in the image's order from a random index, so that peers that start together begin at different
  // chunks.
  const start = Math.floor(download.dice() * download.chunks)
  for (const index of neededFrom(download, start)) {
    if (indexes.length >= room) break
    if (!isSet(source.have, index) || !isFree(download, index) || isSet(download.wholeOnly, index)) continue
    if (mayRequest(download, source, index)) indexes.push(index)
  }
  for (const index of indexes) {
    source.byBlocks.add(index)
    changeStatus(download, index, 'off', 'due')
  }
  return indexes
}

/**
 * Yields each needed chunk once, starting at `start` and wrapping around. It uses `indexOf`, because a large image may
 * need only a few of a million chunks.
 */
function* neededFrom({ state }: DownloadState, start: number): Generator<number> {
  for (let at = state.indexOf(NEEDED, start); at !== -1; at = state.indexOf(NEEDED, at + 1)) yield at
  for (let at = state.indexOf(NEEDED); at !== -1 && at < start; at = state.indexOf(NEEDED, at + 1)) yield at
}

function shareOf({ sources, free }: DownloadState): number {
  const senders = sources.filter(({ blockCapacity }) => blockCapacity > 0).length
  return senders < 2 ? Infinity : Math.max(LEND_CHUNKS_MIN, Math.ceil(free / (2 * senders)))
}

/** Removes a chunk from the set that the source sends by blocks. Returns false if the chunk was not in that set. */
export function removeFromBlocks(download: DownloadState, source: Source, index: number): boolean {
  if (!source.byBlocks.delete(index)) return false
  changeStatus(download, index, 'due', 'off')
  return true
}

export function returnChunks(
  download: DownloadState,
  source: Source,
  indexes: readonly number[],
  wholeOnly: boolean,
): void {
  for (const index of indexes) {
    if (wholeOnly) set(download.wholeOnly, index)
    if (removeFromBlocks(download, source, index)) relist(download, index)
  }
}
