/**
 * Requests for blocks, and the meaning of their answers. A download (migration/swarm/block-fetch.ts) and the prediction
 * of its cost (migration/availability/block-costs.ts) send the same requests, so that the prediction holds.
 */
import { PRINTS_CHUNKS_MAX, WINDOW_BLOCKS_MAX } from '../../protocols/limits.ts'
import type { BlockRequest } from '../../protocols/swarm/block-messages.ts'
import type { StoredChunk } from '../../storage/images/block-work.ts'
import { blockCount, FINGERPRINT_BYTES } from '../../storage/images/fingerprint.ts'
import { chunkLength, type Manifest } from '../../storage/images/manifest.ts'
import type { Batch, Planned } from './batch.ts'
import type { Plan } from './wanted-blocks.ts'

/**
 * Returns the leading chunks of `indexes` that fit in one window: a group whose fingerprints are requested and searched
 * together.
 */
export function windowFrom(manifest: Manifest, indexes: Iterable<number>): number[] {
  const window: number[] = []
  let blocks = 0
  for (const index of indexes) {
    blocks += blockCount(chunkLength(manifest, index))
    if (blocks > WINDOW_BLOCKS_MAX || window.length === PRINTS_CHUNKS_MAX) break
    window.push(index)
  }
  return window
}

/** Returns the total size of the fingerprints of the given chunks. */
export const printBytes = (manifest: Manifest, indexes: readonly number[]): number =>
  indexes.reduce((sum, index) => sum + blockCount(chunkLength(manifest, index)) * FINGERPRINT_BYTES, 0)

/** Splits an answer into the fingerprints of each chunk. Returns undefined if the answer does not match the request. */
export function printsIn(
  manifest: Manifest,
  requested: readonly number[],
  indexes: readonly number[],
  data: Uint8Array,
): Uint8Array[] | undefined {
  const expected = new Set(requested)
  const isAnswer = new Set(indexes).size === indexes.length && indexes.every((index) => expected.has(index))
  if (!isAnswer || data.length !== printBytes(manifest, indexes)) return undefined
  let at = 0
  return indexes.map((index) => data.slice(at, (at += printBytes(manifest, [index]))))
}

export const plannedOf = (
  manifest: Manifest,
  indexes: readonly number[],
  plans: readonly Plan[],
): Planned[] =>
  indexes.flatMap((index, at) => {
    const plan = plans[at]
    return plan === undefined ? [] : [{ index, chunkBytes: chunkLength(manifest, index), plan }]
  })

export const blocksOf = (
  { chunks }: Batch,
  dictionary: readonly StoredChunk[],
  { number, level }: { readonly number: number; readonly level: number },
): Extract<BlockRequest, { kind: 'blocks-of' }> => ({
  kind: 'blocks-of',
  batch: number,
  indexes: chunks.map(({ index }) => index),
  lacking: Buffer.concat(chunks.map(({ plan }) => plan.lacking)),
  dictionary: Buffer.concat(dictionary.map(({ id }) => Buffer.from(id, 'hex'))),
  level,
})
