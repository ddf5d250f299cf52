/** Scans a segment for frames that the index does not have, after a crash or a lost index. */
import { type FileHandle, open } from 'node:fs/promises'
import type { ChunkId } from '../../../protocols/ids.ts'
import { readAround } from '../system/bad-sectors.ts'
import type { FrameKeys } from './frame-keys.ts'
import {
  checksum,
  decodeHeader,
  decodeLink,
  HEAD_BYTES,
  HEADER_BYTES,
  keyIn,
  type ChunkLocation,
} from './segment-frame.ts'

/**
 * Calls `found` for every valid frame after `from`, and returns the end of the last valid frame. Anything after that is
 * a torn tail, to be cut off the last segment. A damaged frame is skipped if valid frames follow.
 */
export async function scanSegment(
  file: FileHandle,
  segment: number,
  from: number,
  found: (id: ChunkId, place: ChunkLocation) => void,
): Promise<number> {
  const { size } = await file.stat()
  const head = Buffer.alloc(HEADER_BYTES)
  // The index may point past the end of a file that lost its tail.
  let end = Math.min(from, size)
  for (let offset = end; offset + HEADER_BYTES <= size;) {
    await readAround(file, offset, head)
    const header = decodeHeader(head)
    if (header === undefined || offset + HEADER_BYTES + header.frameBytes > size) break
    const { id, frameBytes, chunkBytes, crc, linkBytes } = header
    const frame = Buffer.allocUnsafe(frameBytes)
    await readAround(file, offset + HEADER_BYTES, frame)
    const next = offset + HEADER_BYTES + frameBytes
    if (checksum(head, frame) === crc) {
      found(id, {
        segment,
        offset,
        frameBytes,
        chunkBytes,
        ...(linkBytes > 0 && { link: decodeLink(frame) }),
      })
      end = next
    }
    offset = next
  }
  return end
}

/**
 * Returns the key id of a segment's records: 0 if they are unencrypted, and `undefined` for an empty segment or a
 * damaged header.
 */
export async function keyOfSegment(path: string, { byId }: FrameKeys): Promise<number | undefined> {
  const file = await open(path, 'r')
  try {
    const head = Buffer.alloc(HEAD_BYTES)
    await readAround(file, 0, head)
    const key = keyIn(head)
    if (key === undefined || key === 0 || byId.has(key)) return key
    // An unknown key keeps the peer from starting, so make sure that it is not just a damaged header.
    let isSound = false
    await scanFirst(file, () => (isSound = true))
    return isSound ? key : undefined
  } finally {
    await file.close()
  }
}

async function scanFirst(file: FileHandle, found: () => void): Promise<void> {
  const head = Buffer.alloc(HEADER_BYTES)
  await readAround(file, 0, head)
  const header = decodeHeader(head)
  if (header === undefined) return
  const payload = Buffer.alloc(header.frameBytes)
  await readAround(file, HEADER_BYTES, payload)
  if (checksum(head, payload) === header.crc) found()
}
