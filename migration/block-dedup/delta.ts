/**
 * Takes the missing blocks ("literals") out of a chunk, and puts a chunk together from copied and missing blocks.
 *
 *   source      literalsOf(each chunk) -> encodeDelta (storage/images/delta.ts)
 *   downloader  decodeDelta -> assemble(each chunk) -> verify its SHA-256; on a mismatch the chunk is fetched whole
 */
import { isSet } from '../../protocols/swarm/have-map.ts'
import { BLOCK_BYTES, blockCount } from '../../storage/images/fingerprint.ts'
import type { Copy, Plan } from './wanted-blocks.ts'

/** Returns the missing blocks of a chunk as views of `content`, with one view for each run of neighbouring blocks. */
export function literalsOf(content: Uint8Array, lacking: Uint8Array): Uint8Array[] {
  return runsOf(lacking, blockCount(content.length)).map(({ from, until }) =>
    content.subarray(from * BLOCK_BYTES, until * BLOCK_BYTES),
  )
}

/** Returns the total size of the missing blocks of a chunk that is `chunkBytes` long. */
export const literalBytes = (lacking: Uint8Array, chunkBytes: number): number =>
  runsOf(lacking, blockCount(chunkBytes)).reduce(
    (sum, { from, until }) => sum + Math.min(until * BLOCK_BYTES, chunkBytes) - from * BLOCK_BYTES,
    0,
  )

type Run = { readonly from: number; readonly until: number }

function runsOf(lacking: Uint8Array, blocks: number): Run[] {
  const runs: Run[] = []
  for (let at = 0; at < blocks; at++) {
    if (!isSet(lacking, at)) continue
    const from = at
    while (at + 1 < blocks && isSet(lacking, at + 1)) at++
    runs.push({ from, until: at + 1 })
  }
  return runs
}

/**
 * Assembles a chunk as `plan` says, from the blocks that `read` copies out of local images and from the literals, which
 * are the missing blocks that the source has sent.
 * @returns undefined when the sizes of the copied blocks or of the literals do not fit.
 */
export function assemble(
  chunkBytes: number,
  plan: Plan,
  read: (copy: Copy) => Uint8Array,
  literals: Uint8Array,
): Uint8Array | undefined {
  const content = new Uint8Array(chunkBytes)
  for (const copy of plan.copies) {
    const from = copy.at * BLOCK_BYTES
    const length = Math.min(copy.count * BLOCK_BYTES, chunkBytes - from)
    const blocks = read(copy)
    if (blocks.length !== length) return undefined
    content.set(blocks, from)
  }
  let used = 0
  for (const { from, until } of runsOf(plan.lacking, blockCount(chunkBytes))) {
    const start = from * BLOCK_BYTES
    const length = Math.min(until * BLOCK_BYTES, chunkBytes) - start
    if (used + length > literals.length) return undefined
    content.set(literals.subarray(used, used + length), start)
    used += length
  }
  return used === literals.length ? content : undefined
}
