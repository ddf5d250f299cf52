/**
 * Encodes where the frames of an image are in the chunk store's segments, for another process that reads them
 * (../bases/base-writer.ts). There is one record of 48 bytes for each chunk with content, in their order unless
 * the image is still being fetched:
 *
 *   u32 index, segment, offset, frameBytes; 32 bytes chunk id
 *
 * For a chunk in a held file the segment is 0, the offset that file's number, and `frameBytes` the position in blocks
 * of 4 KiB. A patch's record is preceded by the records of its chain, starting with the deepest base. These records
 * have the index 2^32 - 1.
 *
 * Garbage collection may move a frame while the records are made. Then the reader misses a segment, and asks again.
 */
import { setImmediate } from 'node:timers/promises'
import { GodwitError } from '../../../protocols/errors.ts'
import type { ChunkId } from '../../../protocols/ids.ts'
import { isSet, set } from '../../../protocols/swarm/have-map.ts'
import {
  chunkAt,
  chunkCount,
  HASH_BYTES,
  type Manifest,
  nextContent,
  pauseAfter,
} from '../../images/manifest.ts'
import type { FileChunkStore } from './chunk-store.ts'
import { fileOf, type ChunkLocation, positionOf } from './segment-frame.ts'

const RECORD_BYTES = 16 + HASH_BYTES
const IN_CHAIN = 2 ** 32 - 1
export const IN_FILE = 0
export const POSITION_BYTES = 4_096
/** The number of ids in one look-up, which takes a few milliseconds. */
const LOOKUP_IDS = 1_024

export type FramePlace = Omit<ChunkLocation, 'chunkBytes' | 'link'> & {
  readonly index: number
  readonly id: ChunkId
  /**
   * For a chunk that is stored as a patch, the frames of the base chunks to which it is applied, starting with the
   * chunk that is stored whole.
   */
  readonly chain: readonly FramePlace[]
}

type Wanted = { readonly index: number; readonly id: ChunkId }

/**
 * Yields the encoded locations of an image's chunks.
 *
 * @param which `present` leaves out the missing chunks of an image that is still being fetched.
 *
 * @throws GodwitError CHUNK_MISSING
 */
export async function* placesOf(
  manifest: Manifest,
  chunks: FileChunkStore,
  which: 'all' | 'present' = 'all',
): AsyncGenerator<Buffer> {
  for await (const wanted of chunksOf(manifest)) {
    const { missing, records } = await lookUp(wanted, chunks)
    if (missing.length > 0 && which === 'all')
      throw new GodwitError({ code: 'CHUNK_MISSING', image: manifest.image, chunks: missing.length })
    yield records
  }
}

type Found = { readonly records: Buffer; readonly missing: readonly number[] }

/** Returns the encoded locations of some chunks of an image, and the indexes of those that the store lacks. */
export function placesAt(
  manifest: Manifest,
  chunks: FileChunkStore,
  indexes: readonly number[],
): Promise<Found> {
  const wanted = indexes.flatMap((index) => {
    const id = index < chunkCount(manifest) ? chunkAt(manifest, index) : undefined
    return id === undefined ? [] : { index, id }
  })
  return lookUp(wanted, chunks)
}

async function lookUp(wanted: readonly Wanted[], chunks: FileChunkStore): Promise<Found> {
  const places = await chunks.places(wanted.map(({ id }) => id))
  const chains = await Promise.all(
    wanted.map(async ({ id }, at) =>
      places[at]?.link === undefined
        ? places[at] && [[id, places[at]] as const]
        : chunks.chains.entriesOf(id),
    ),
  )
  const records = wanted.flatMap(({ index }, at) =>
    (chains[at] ?? [])
      .map(([id, place], depth) => record(depth === 0 ? index : IN_CHAIN, id, place))
      .toReversed(),
  )
  const missing = wanted.flatMap(({ index }, at) => (chains[at] === undefined ? index : []))
  return { records: Buffer.concat(records), missing }
}

/** Returns a bitmap of the image's chunks that are not all zeros. */
export async function contentMapOf(manifest: Manifest): Promise<Buffer> {
  const map = Buffer.alloc(Math.ceil(chunkCount(manifest) / 8))
  for await (const wanted of chunksOf(manifest)) for (const { index } of wanted) set(map, index)
  return map
}

/** Yields the chunks that are not all zeros, LOOKUP_IDS at a time. */
async function* chunksOf(manifest: Manifest): AsyncGenerator<Wanted[]> {
  const count = chunkCount(manifest)
  const wanted: Wanted[] = []
  let pause = pauseAfter(0)
  for (let index = nextContent(manifest, 0); index < count;) {
    if (index >= pause) {
      await setImmediate()
      pause = pauseAfter(index)
    }
    wanted.push({ index, id: chunkAt(manifest, index) as ChunkId })
    index = nextContent(manifest, index + 1)
    if (wanted.length === LOOKUP_IDS || index >= count) yield wanted.splice(0)
  }
}

function record(index: number, id: ChunkId, place: ChunkLocation): Buffer {
  const file = fileOf(place)
  const numbers =
    file === undefined
      ? [place.segment, place.offset, place.frameBytes]
      : [IN_FILE, file, positionOf(place) / POSITION_BYTES]
  const bytes = Buffer.alloc(RECORD_BYTES)
  for (const [at, number] of [index, ...numbers].entries()) bytes.writeUInt32BE(number, at * 4)
  bytes.write(id, 16, 'hex')
  return bytes
}

/**
 * Collects the records that locate an image's chunks in the chunk store, as they arrive. They take 192 MiB for a
 * terabyte of data, and a few MiB for an image of usual size.
 */
export class FramePlaces {
  readonly #records: Buffer
  #bytes = 0
  /**
   * For each chunk that is stored as a patch (its differences from a base chunk), the location records of its chain of
   * bases, keyed by the number of the patch's own record.
   */
  readonly #chains = new Map<number, Buffer>()
  /** The bytes of location records that were received so far for a chunk whose own location record is still incomplete. */
  #rest: Buffer = Buffer.alloc(0)

  /** For records that come in any order: the chunks that have content, and by chunk the number of its record plus one. */
  readonly #unordered: { readonly contentMap: Uint8Array; readonly numbers: Uint32Array } | undefined

  /**
   * @param count The number of chunks that are not all zeros.
   * @param contentMap A bitmap of those chunks. With it, records may come in any order and more than once.
   */
  constructor(count: number, contentMap?: Uint8Array) {
    this.#records = Buffer.alloc(count * RECORD_BYTES)
    this.#unordered = contentMap && { contentMap, numbers: new Uint32Array(contentMap.length * 8) }
  }

  add(data: Buffer): void {
    const all = Buffer.concat([this.#rest, data])
    let first = 0
    for (let at = 0; at + RECORD_BYTES <= all.length; at += RECORD_BYTES) {
      const index = all.readUInt32BE(at)
      if (index === IN_CHAIN) continue
      const chainAt = first
      first = at + RECORD_BYTES
      if (this.#unordered?.numbers[index]) continue
      if (at > chainAt) this.#chains.set(this.count, Buffer.from(all.subarray(chainAt, at)))
      this.#bytes += all.copy(this.#records, this.#bytes, at, first)
      if (this.#unordered !== undefined) this.#unordered.numbers[index] = this.count
    }
    this.#rest = all.subarray(first)
  }

  /** The number of complete records. */
  get count(): number {
    return Math.floor(this.#bytes / RECORD_BYTES)
  }

  get isComplete(): boolean {
    return this.#bytes === this.#records.length
  }

  at(record: number): FramePlace {
    const before = this.#chains.get(record) ?? Buffer.alloc(0)
    const chain = Array.from({ length: before.length / RECORD_BYTES }, (_, at) => placeIn(before, at, []))
    return placeIn(this.#records, record, chain)
  }

  /**
   * Returns the location of the chunk at `index`, `undefined` for a chunk of zeros, or 'unknown' if its record may
   * still arrive.
   */
  find(index: number): FramePlace | undefined | 'unknown' {
    if (this.#unordered !== undefined) {
      const { contentMap, numbers } = this.#unordered
      if (numbers[index]) return this.at(numbers[index] - 1)
      return isSet(contentMap, index) ? 'unknown' : undefined
    }
    let low = 0
    let high = this.count
    while (low < high) {
      const middle = (low + high) >>> 1
      if (this.#indexAt(middle) < index) low = middle + 1
      else high = middle
    }
    if (low === this.count) return this.isComplete ? undefined : 'unknown'
    return this.#indexAt(low) === index ? this.at(low) : undefined
  }

  #indexAt(record: number): number {
    return this.#records.readUInt32BE(record * RECORD_BYTES)
  }
}

function placeIn(records: Buffer, record: number, chain: readonly FramePlace[]): FramePlace {
  const at = record * RECORD_BYTES
  const [index = 0, segment = 0, offset = 0, frameBytes = 0] = [0, 4, 8, 12].map((n) =>
    records.readUInt32BE(at + n),
  )
  return {
    index,
    segment,
    offset,
    frameBytes,
    id: records.toString('hex', at + 16, at + RECORD_BYTES),
    chain,
  }
}
