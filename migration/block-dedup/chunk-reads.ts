/** Reads chunks for the work on their blocks (storage/images/block-work.ts), which takes a frame in any form. */
import type { ChunkId } from '../../protocols/ids.ts'
import { type Done, ok, type Outcome } from '../../protocols/outcome.ts'
import { all } from '../../protocols/tasks.ts'
import type { StoredChunk } from '../../storage/images/block-work.ts'
import type { ChunkStore } from '../../storage/images/chunk-store.ts'

type Chunks = Pick<ChunkStore, 'read'>

/** The number of concurrent chunk reads. Each chunk waits first for the disk and then for a worker thread. */
export const READS_AT_ONCE = 4

export function readChunk(chunks: Chunks, id: ChunkId, done: Done<StoredChunk>): void {
  chunks.read(id, (frame) => done(frame.ok ? ok({ id, frame: frame.value }) : frame), 'any')
}

/** Reads the chunks and returns them in order, leaving out any chunk that cannot be read. */
export function readChunks(
  chunks: Chunks,
  ids: Iterable<ChunkId>,
  done: (read: StoredChunk[]) => void,
): void {
  all<ChunkId, Outcome<StoredChunk>>(
    ids,
    (id, next) => readChunk(chunks, id, next),
    (outcomes) => done(outcomes.flatMap((each) => (each.ok ? [each.value] : []))),
    READS_AT_ONCE,
  )
}
