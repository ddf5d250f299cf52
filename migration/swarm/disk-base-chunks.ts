/**
 * Copies missing chunks from the backing files of disks on this host into the chunk store, instead of fetching them.
 * The store needs its own copy, because a backing file is deleted with its last disk.
 */
import { failureOf } from '../../protocols/errors.ts'
import type { ChunkId } from '../../protocols/ids.ts'
import { type Done, failed, ok } from '../../protocols/outcome.ts'
import { all } from '../../protocols/tasks.ts'
import type { Bases } from '../../storage/images/bases.ts'
import type { ChunkStore } from '../../storage/images/chunk-store.ts'
import { chunkAt, chunkCount, chunkLength, type Manifest } from '../../storage/images/manifest.ts'
import { Missing } from '../availability/missing-chunks.ts'

type Stores = {
  readonly chunks: Pick<ChunkStore, 'write'>
  readonly bases: Bases
  /** Returns whether the download has ended. */
  readonly isStopped: () => boolean
}
type Found = { readonly index: number; readonly id: ChunkId }

/** The most ids in one look-up in the base files of this host's disks. */
const LOOKUP_IDS = 4_096
/** The number of chunks that are read, compressed and written at once. */
const PARALLEL_COPIES = 4

/**
 * Copies missing chunks from the base files of this host's disks into the chunk store, and returns the chunks that are
 * still missing. A failure of the store fails the call. A failure of a base file only leaves its chunks missing.
 */
export function copyFromBases(
  manifest: Manifest,
  missing: Missing,
  stores: Stores,
  done: Done<Missing>,
): void {
  const rest = new Missing(chunkCount(manifest))
  const indexes = missing[Symbol.iterator]()
  const next = (): void => {
    const batch: Found[] = []
    try {
      for (let each = indexes.next(); each.done !== true; each = indexes.next()) {
        batch.push({ index: each.value, id: chunkAt(manifest, each.value) as ChunkId })
        if (batch.length === LOOKUP_IDS) break
      }
    } catch (error) {
      return done(failed(failureOf(error)))
    }
    if (batch.length === 0) return done(ok(rest))
    const ids = batch.map(({ id }) => id)
    stores.bases.find(ids, (found) => {
      const inBases: Found[] = []
      for (const [at, each] of batch.entries())
        if (found.ok && (found.value[at] ?? 0) > 0) inBases.push(each)
        else rest.add(each.index)
      copyChunks(manifest, inBases, stores, rest, (outcome) => (outcome.ok ? next() : done(outcome)))
    })
  }
  next()
}

function copyChunks(
  manifest: Manifest,
  found: Found[],
  { bases, chunks, isStopped }: Stores,
  rest: Missing,
  done: Done<void>,
): void {
  let failure: Parameters<typeof failed>[0] | undefined
  const copy = ({ id, index }: Found, next: () => void): void => {
    if (isStopped()) failure = { code: 'CANCELLED', what: 'taking over what a base holds' }
    if (failure !== undefined) return next()
    bases.read(id, (frame) => {
      if (!frame.ok) {
        rest.add(index)
        return next()
      }
      chunks.write(id, frame.value, chunkLength(manifest, index), (written) => {
        if (!written.ok && written.failure.code !== 'CHUNK_CORRUPT') failure = written.failure
        else if (!written.ok) rest.add(index)
        next()
      })
    })
  }
  all(
    found.toReversed(),
    copy,
    () => done(failure === undefined ? ok(undefined) : failed(failure)),
    PARALLEL_COPIES,
  )
}
