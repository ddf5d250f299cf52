/**
 * Writes deltas (storage/images/disk-delta.ts) into the chunk store, and makes one delta or the image of a disk from a
 * chain of them.
 *
 * Invariant: zeros never stand in silently for a block that the store has lost. An image that is computed from deltas
 * lists the chunk of such a block as damaged, and a joined delta is not made at all.
 */
import { GodwitError } from '../../../protocols/errors.ts'
import type { DiskImage, DiskState } from '../../../protocols/disk-state.ts'
import { must } from '../../../protocols/outcome.ts'
import { toPromise } from '../../images/answer-promise.ts'
import { BLANK } from '../../images/blank.ts'
import { type DeltaLayout, extentOf, layOutDelta, placesOfData } from '../../images/disk-delta.ts'
import type { ChangedExtents, Read } from '../../images/image-reader.ts'
import type { Manifest } from '../../images/manifest.ts'
import type { ReadAround } from '../import/damaged-chunks.ts'
import { type ImportOptions, ingestRanges } from '../import/ingest.ts'
import { type DeltaStores, DeltaReader } from './delta-reader.ts'

type Options = Pick<ImportOptions, 'onProgress' | 'pace' | 'signal'> & {
  /** A check for free space that runs before each part is stored. It may end the work by throwing. */
  readonly checkRoom?: () => Promise<void>
}

/**
 * Stores a delta (the changed blocks of a disk) with the given layout in the chunk store.
 * @param read Reads the disk from which the delta's blocks come.
 */
export async function storeDelta(
  layout: DeltaLayout,
  read: Read,
  stores: DeltaStores,
  { checkRoom, ...options }: Options = {},
): Promise<DiskImage> {
  const { bytes, head } = layout
  const placesIn = placesOfData(layout)
  const readDelta: Read = async (position, into) => {
    into.fill(0).set(head.subarray(position, position + into.length))
    const parts = placesIn({ start: position, length: into.length }).map(({ length, offset = 0, start }) =>
      read(start, into.subarray(offset - position, offset - position + length)),
    )
    await Promise.all(parts)
    await checkRoom?.()
  }
  const changed: ChangedExtents = async (each) => each({ start: 0, length: bytes })
  await stores.chunks.beginDeltas()
  const { manifest } = must(await ingestRanges({ base: BLANK, bytes, changed }, readDelta, stores, options))
  return { image: manifest.image, bytes }
}

/**
 * Joins `deltas` into one delta that has the same effect as applying them in order.
 * @throws GodwitError CHUNK_MISSING, IMAGE_INVALID
 */
export async function joinDeltas(
  deltas: DiskState,
  diskBytes: number,
  stores: DeltaStores,
  options?: Options,
): Promise<DiskImage> {
  const reader = await DeltaReader.open(deltas, diskBytes, stores)
  const read: Read = async (position, into) => {
    if ((await reader.read(position, into)).length > 0)
      throw new GodwitError({ code: 'CHUNK_MISSING', image: deltas[0]?.image ?? '', chunks: 1 })
  }
  return storeDelta(layOutDelta(diskBytes, reader.pieces.map(extentOf)), read, stores, options)
}

/**
 * Makes the image of the disk that a chain describes. That hashes each chunk in which a delta has a block.
 *
 * @param chain The image of a disk, followed by the deltas on it.
 */
export async function resolveChain(
  [first, ...deltas]: DiskState,
  diskBytes: number,
  stores: DeltaStores,
  { checkRoom, ...options }: Options = {},
): Promise<DiskImage & { readonly isDamaged: boolean }> {
  const base = await toPromise<Manifest>((done) => stores.manifests.get(first?.image ?? '', done))
  const reader = await DeltaReader.open(deltas, diskBytes, stores, base)
  let isDamaged = false
  const read: ReadAround = async (position, into) => {
    const lost = await reader.read(position, into)
    await checkRoom?.()
    isDamaged ||= lost.length > 0
    return lost
  }
  const changed: ChangedExtents = async (each) => reader.pieces.forEach((piece) => each(extentOf(piece)))
  const { manifest } = must(await ingestRanges({ base, bytes: diskBytes, changed }, read, stores, options))
  return { image: manifest.image, bytes: diskBytes, isDamaged }
}
