/**
 * Reads chunks from a backup repository. A chunk that is stored as a patch, which holds its differences from a base
 * chunk, is read with its whole chain of bases (storage/images/patch.ts).
 */
import { inWorker } from '../files/workers/pack-pool.ts'
import { type Chain, movable } from '../images/patch.ts'
import type { Blob } from './blob-table.ts'
import type { Index } from './pack-index.ts'
import { readBlobs, type Reader } from './packs.ts'

/** The limits on a batch of blobs, which are held in memory together. */
const BATCH_BYTES = 16 * 1024 ** 2
const BATCH_CHAINS = 4_096

/**
 * Returns the blobs that are needed to rebuild a row's chunk: a whole blob first, then patches, ending with the row's
 * own blob.
 */
export function linksOf({ blobs }: Index, row: number): Blob[] {
  const links = [blobs.at(row)]
  for (let base = links[0]?.base; base !== undefined; base = links[0]?.base) links.unshift(blobs.at(base))
  return links
}

/**
 * The result of reading the chain (a whole chunk and the patches on top of it) for one row of a backup repository's
 * index. If a blob is damaged, `chain` is `undefined` and `blob` is the damaged blob. Otherwise `blob` is the row's own
 * blob.
 */
type ReadChain = { readonly row: number; readonly blob: Blob; readonly chain: Chain | undefined }

/**
 * Reads the chain of each index row in order (a whole chunk and the patches on top of it), and yields them in batches.
 * A base that several chains of a batch share is read once.
 */
export async function* readChains(reader: Reader, rows: Iterable<number>): AsyncGenerator<ReadChain[]> {
  let batch = new Map<number, Blob[]>()
  let blobs = new Map<string, Blob>()
  let bytes = 0
  for (const row of rows) {
    const links = linksOf(reader.index, row)
    batch.set(row, links)
    for (const blob of links) {
      if (!blobs.has(keyOf(blob))) bytes += blob.length
      blobs.set(keyOf(blob), blob)
    }
    if (bytes < BATCH_BYTES && batch.size < BATCH_CHAINS) continue
    yield await readBatch(reader, batch, [...blobs.values()])
    ;[batch, blobs, bytes] = [new Map(), new Map(), 0]
  }
  if (batch.size > 0) yield await readBatch(reader, batch, [...blobs.values()])
}

async function readBatch(
  { index, onChanged, repository }: Reader,
  batch: ReadonlyMap<number, readonly Blob[]>,
  blobs: readonly Blob[],
): Promise<ReadChain[]> {
  const frames = new Map<string, Uint8Array>()
  for await (const run of readBlobs(repository, index, blobs))
    for (const { blob, frame } of run)
      if (frame === undefined) onChanged?.(blob)
      else frames.set(keyOf(blob), frame)
  return [...batch].map(([row, links]) => {
    const bad = links.find((blob) => !frames.has(keyOf(blob)))
    const chain = bad ? undefined : links.map((blob) => frames.get(keyOf(blob)) as Uint8Array)
    return { row, blob: bad ?? (links.at(-1) as Blob), chain }
  })
}

const keyOf = ({ pack, start }: Blob): string => `${pack}/${start}`

/** Returns whether a chain (a whole chunk and the patches on top of it) yields the chunk `id`. */
export async function yieldsChunk(id: string, frames: Chain): Promise<boolean> {
  const { chain, transfer } = movable(frames)
  return (await inWorker('rebuild', { id, chain, form: 'none' }, transfer)).length > 0
}
