/**
 * The guest of the simulator, a fake of the tiny test guest. Its disk holds a counter in the second chunk, in the
 * format of test/guest/boot-sector.ts. The other chunks are noise that only copies of the image share.
 */
import { hash } from 'node:crypto'
import type { ChunkId } from '../protocols/ids.ts'
import { pack } from '../storage/images/chunk-content.ts'
import {
  buildManifest,
  chunkAt,
  chunkCount,
  chunkLength,
  HASH_BYTES,
  type Manifest,
} from '../storage/images/manifest.ts'
import { random } from './random.ts'

const MAGIC = 'GODWITCT'
/**
 * The counter that a simulated guest writes to its disk has a chunk of its own, so that a guest that only counts
 * changes one chunk.
 */
export const COUNTER_CHUNK = 1

export type SimGuestImage = {
  readonly manifest: Manifest
  readonly frames: ReadonlyMap<ChunkId, Uint8Array>
}

/** Builds an image with a counter in its second chunk, followed by `dataChunks` chunks of noise. The rest is zeros. */
export function simGuestImage(options: {
  readonly seed: number
  readonly bytes: number
  readonly chunkBytes: number
  readonly dataChunks: number
  /** Whether guests of this image fail every health check, although they run. */
  readonly isBroken?: boolean
}): SimGuestImage {
  const { seed, bytes, chunkBytes, dataChunks } = options
  const hashes = Buffer.alloc(chunkCount({ bytes, chunkBytes }) * HASH_BYTES)
  const frames = new Map<ChunkId, Uint8Array>()
  const dice = random(seed, 'guest image')
  const put = (index: number, content: Uint8Array): void => {
    const id = hash('sha256', content)
    hashes.set(Buffer.from(id, 'hex'), index * HASH_BYTES)
    frames.set(id, pack(content))
  }
  if (options.isBroken === true) put(0, brokenContent(chunkBytes))
  put(COUNTER_CHUNK, counterContent(0, chunkLength(options, COUNTER_CHUNK)))
  for (let index = 2; index < 2 + dataChunks; index++) {
    const content = Buffer.alloc(chunkLength(options, index))
    for (let at = 0; at + 4 <= content.length; at += 4)
      content.writeUInt32LE(Math.floor(dice() * 2 ** 32), at)
    put(index, content)
  }
  return { manifest: buildManifest(bytes, chunkBytes, hashes), frames }
}

const brokenContent = (bytes: number): Uint8Array => Buffer.alloc(bytes, 'broken')

/**
 * Returns whether an image is marked as broken. The mark is in the first chunk, so a disk keeps it through moves and
 * recovery points.
 */
export function isBrokenImage(manifest: Manifest): boolean {
  const first = chunkCount(manifest) > 0 ? chunkAt(manifest, 0) : undefined
  return first !== undefined && first === hash('sha256', brokenContent(manifest.chunkBytes))
}

export function counterContent(count: number, bytes: number): Uint8Array {
  const content = Buffer.alloc(bytes)
  content.write(MAGIC, 'latin1')
  content.writeUInt32LE(count, MAGIC.length)
  return content
}

/** Returns the counter in a chunk, or 0 if the chunk has no counter because no simulated guest wrote it. */
export function countOf(content: Uint8Array | undefined): number {
  if (content === undefined || content.length < MAGIC.length + 4) return 0
  const buffer = Buffer.from(content.buffer, content.byteOffset, content.length)
  return buffer.toString('latin1', 0, MAGIC.length) === MAGIC ? buffer.readUInt32LE(MAGIC.length) : 0
}

/**
 * One run of a guest, given as the values of its on-disk counter at boot and at the end. `to` is known once the run has
 * ended.
 */
export type Session = { readonly from: number; to: number; off: boolean }

/**
 * The newest `most` lines of a guest's serial port, oldest first. `now` is the count of the newest session while it
 * runs.
 */
export function serialLines(
  sessions: readonly Session[],
  most: number,
  now: { readonly count: number | undefined; readonly booting: boolean },
): string[] {
  const lines: string[] = []
  for (let at = sessions.length - 1; at >= 0 && lines.length < most; at--) {
    const { from, to, off } = sessions[at] as Session
    const newest = at === sessions.length - 1
    if (newest && now.booting) continue
    const last = (newest ? now.count : undefined) ?? to
    if (off) lines.push(`godwit-guest off count=${last}`)
    for (let count = last; count > from && lines.length < most; count--)
      lines.push(`godwit-guest count=${count}`)
    lines.push(`godwit-guest boot count=${from}`)
  }
  return lines.slice(0, most).reverse()
}

/** Parameters of `image.import` for the file of `baseImages`. */
export const BASE_IMAGE = { name: 'base', path: 'base.raw', format: 'raw' }

/** The image files of a scenario that needs only `base.raw`. Its chunks are small, so that a seed takes little CPU. */
export function baseImages(
  seed: number,
  size: { chunks: number; dataChunks: number },
): Map<string, SimGuestImage> {
  const chunkBytes = 4_096
  const image = simGuestImage({
    seed,
    bytes: size.chunks * chunkBytes,
    chunkBytes,
    dataChunks: size.dataChunks,
  })
  return new Map([['base.raw', image]])
}
