/**
 * Makes the next image of a disk together with its block list. The chunks that have changed are in memory at that
 * moment, and the fingerprints of the other chunks are in the list of the earlier image. Reading the new image again
 * for its list would cost several times as much as making the image.
 */
import type { ImageId } from '../../../protocols/ids.ts'
import type { Outcome } from '../../../protocols/outcome.ts'
import { toPromise } from '../../images/answer-promise.ts'
import type { BlockLists } from '../../images/block-lists.ts'
import { BLOCK_BYTES, blockCount, FINGERPRINT_BYTES } from '../../images/fingerprint.ts'
import { copySharedChunks } from '../../images/list-copy.ts'
import { dataBytesOf } from '../../images/manifest.ts'
import { type ChunkAt, type Overlaid, runsOf } from '../in-place/overlaid-chunks.ts'
import type { ReadAround } from './damaged-chunks.ts'
import { type Ingested, ingestRanges, type Stores } from './ingest.ts'

type Arguments = Required<Parameters<typeof ingestRanges>>

/**
 * The largest share of the store's spare space that a block list (the fingerprints of an image's blocks) may take. On a
 * full disk all space is needed for the image itself.
 */
const SPARE_SHARE_MAX = 1 / 8
/**
 * The new image's list of block fingerprints is made only if at least this share of the data has changed. Otherwise
 * copying the rest of the list would take longer than making the image.
 */
const CHANGED_SHARE_MIN = 1 / 32

/**
 * Works like `ingestRanges`, and also writes the new image's block list. If it skips the list,
 * migration/block-dedup/list-upkeep.ts makes it later.
 */
export async function ingestListedRanges(
  disk: Arguments[0],
  read: ReadAround,
  stores: Stores,
  options: Arguments[3] & { readonly spareBytes: number },
): Promise<Outcome<Ingested>> {
  const { base } = disk
  const { lists } = stores
  const hasRoom = blockCount(disk.bytes) * FINGERPRINT_BYTES <= SPARE_SHARE_MAX * options.spareBytes
  if (!hasRoom || lists?.list().includes(base.image) !== true)
    return ingestRanges(disk, read, stores, options)

  const draft = lists.draft(base.chunkBytes)
  let hasBadSector = false
  const readAndNote: ReadAround = async (position, into) => {
    const unreadable = await read(position, into)
    hasBadSector ||= unreadable !== undefined && unreadable.length > 0
    return unreadable
  }
  let changedBytes = 0
  const onFingerprints = (index: number, fingerprints: Uint8Array): void => {
    changedBytes += base.chunkBytes
    draft.set(index, fingerprints)
  }
  const locate = async (chunks: readonly ChunkAt[]): Promise<Overlaid | undefined> => {
    const located = await options.locate?.(chunks)
    return located && { ...located, baseFingerprints: await readFingerprints(lists, base.image, chunks) }
  }
  const ingested = await ingestRanges(disk, readAndNote, stores, { ...options, locate, onFingerprints })
  const isWorthCopying = changedBytes >= CHANGED_SHARE_MIN * dataBytesOf(base)
  if (ingested.ok && isWorthCopying && !hasBadSector && ingested.value.manifest.image !== base.image) {
    const { manifest } = ingested.value
    const copy = { draft, listed: base, manifest, pause: setImmediate }
    if (await new Promise<boolean>((done) => copySharedChunks(lists, copy, done))) {
      await new Promise((done) => draft.finish(manifest, done))
      return ingested
    }
  }
  draft.drop()
  return ingested
}

async function readFingerprints(
  lists: BlockLists,
  image: ImageId,
  chunks: readonly ChunkAt[],
): Promise<Uint8Array | undefined> {
  const parts = runsOf(chunks).map(({ length, offset }) =>
    toPromise<Uint8Array>((done) => lists.read(image, offset / BLOCK_BYTES, blockCount(length), done)),
  )
  return Promise.all(parts).then(
    (read) => new Uint8Array(Buffer.concat(read)),
    () => undefined,
  )
}
