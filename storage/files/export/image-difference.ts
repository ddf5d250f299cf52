/** Finds the chunks in which an image differs from an earlier image, from their manifests alone. */
import { setImmediate } from 'node:timers/promises'
import { chunkCount, type Manifest, nextContent } from '../../images/manifest.ts'
import {
  GROUP_CHUNKS,
  groupChunks,
  groupCount,
  HASH_BYTES,
  PART_CHUNKS,
  partCount,
} from '../../images/merkle.ts'

/**
 * Returns the indexes of the chunks that differ. Returns `undefined` if there are more than `most`, or the images
 * cannot be compared: `to` has chunks of another size, or is the shorter disk. Equal regions cost at most 8 bytes read
 * for each MiB of the disk, and equal groups of 16 GiB cost nothing.
 */
export async function differenceOf(
  from: Manifest,
  to: Manifest,
  most: number,
): Promise<number[] | undefined> {
  if (from.chunkBytes !== to.chunkBytes || from.bytes > to.bytes) return undefined
  const different: number[] = []
  // The chunk in which the shorter disk ends always counts as different. The longer disk has more bytes in that chunk,
  // though the hash may be the same.
  const end = from.bytes % from.chunkBytes === 0 || from.bytes === to.bytes ? -1 : chunkCount(from) - 1
  for (let group = 0; group < groupCount(from); group++) {
    await setImmediate()
    if (end === -1 && isSameGroup(from, to, group)) continue
    const parts = Math.min(partCount(from), ((group + 1) * GROUP_CHUNKS) / PART_CHUNKS)
    for (let part = (group * GROUP_CHUNKS) / PART_CHUNKS; part < parts; part++) {
      for (const index of differentIn(from, to, part, end)) different.push(index)
      if (different.length > most) return undefined
    }
  }
  const known = partCount(from) * PART_CHUNKS
  for (let index = nextContent(to, known); index < chunkCount(to); index = nextContent(to, index + 1)) {
    different.push(index)
    if (different.length > most) return undefined
  }
  return different
}

const isSameGroup = (from: Manifest, to: Manifest, group: number): boolean =>
  groupChunks(from, group) === groupChunks(to, group) &&
  Buffer.compare(topOf(from, group), topOf(to, group)) === 0

const topOf = ({ hashes }: Manifest, group: number): Uint8Array =>
  hashes.tops.subarray(group * HASH_BYTES, (group + 1) * HASH_BYTES)

const BEFORE = Buffer.alloc(PART_CHUNKS * HASH_BYTES)

function differentIn(from: Manifest, to: Manifest, part: number, end: number): number[] {
  // The hashes are copied, because the next call of `part` for any image reuses its buffer. Chunks beyond the end of
  // the shorter disk count as zeros.
  BEFORE.fill(0, from.hashes.part(part).copy(BEFORE))
  const after = to.hashes.part(part)
  const isSame = BEFORE.compare(after, 0, after.length, 0, after.length) === 0
  if (isSame && Math.floor(end / PART_CHUNKS) !== part) return []
  const different: number[] = []
  for (let at = 0; at < after.length; at += HASH_BYTES) {
    const index = part * PART_CHUNKS + at / HASH_BYTES
    if (index === end || BEFORE.compare(after, at, at + HASH_BYTES, at, at + HASH_BYTES) !== 0)
      different.push(index)
  }
  return different
}
