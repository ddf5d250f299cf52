/**
 * Where the frames of an image are in the chunk store's segments, for another process that reads them (../bases/base-writer.ts).
 * One record of 48 bytes for each chunk with content, in their order:
 *
 *   u32 index, segment, offset, frameBytes; 32 bytes chunk id
 *
 * For a chunk in a held file the segment is 0, the offset that file's number, and `frameBytes` the position in blocks of 4 KiB. A patch
 * follows the records of its chain, the end first; they have the index 2^32 - 1.
 *
 * A collection of garbage may move a frame while the records are made. Then the reader misses a segment, and asks again.
 */
import { setImmediate } from 'node:timers/promises'
import { GodwitError } from '../../../protocols/errors.ts'
import type { ChunkId } from '../../../protocols/ids.ts'
import {
  chunkAt,
  chunkCount,
  HASH_BYTES,
  type Manifest,
  nextContent,
  pauseAfter,
} from '../../images/manifest.ts'
import type { FileChunkStore } from './chunk-store.ts'
import { fileOf, type Place, positionOf } from './segment-frame.ts'

const RECORD_BYTES = 16 + HASH_BYTES
const IN_CHAIN = 2 ** 32 - 1
export const IN_FILE = 0
export const POSITION_BYTES = 4_096
/** Ids looked up at once: a few milliseconds. */
const LOOKUP_IDS = 1_024

export type FramePlace = Omit<Place, 'chunkBytes' | 'link'> & {
  readonly index: number
  readonly id: ChunkId
  /** What a patch is applied to. */
  readonly chain: readonly FramePlace[]
}

type Wanted = { readonly index: number; readonly id: ChunkId }

/**
 * @param which `present` leaves out the missing chunks of an image that is still being fetched.
 * @throws GodwitError CHUNK_MISSING
 */
export async function* placesOf(
  manifest: Manifest,
  chunks: FileChunkStore,
  which: 'all' | 'present' = 'all',
): AsyncGenerator<Buffer> {
  for await (const wanted of chunksOf(manifest)) {
    const places = await chunks.places(wanted.map(({ id }) => id))
    const chains = await Promise.all(
      wanted.map(async ({ id }, at) =>
        places[at]?.link === undefined
          ? places[at] && [[id, places[at]] as const]
          : chunks.chains.entriesOf(id),
      ),
    )
    const missing = chains.filter((chain) => chain === undefined).length
    if (missing > 0 && which === 'all')
      throw new GodwitError({ code: 'CHUNK_MISSING', image: manifest.image, chunks: missing })
    const records = wanted.flatMap(({ index }, at) =>
      (chains[at] ?? [])
        .map(([id, place], depth) => record(depth === 0 ? index : IN_CHAIN, id, place))
        .toReversed(),
    )
    yield Buffer.concat(records)
  }
}

/** The chunks with content, LOOKUP_IDS at a time. */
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

function record(index: number, id: ChunkId, place: Place): Buffer {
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

/** The records as they arrive. A terabyte of data has 192 MiB of them, an image of usual size a few MiB. */
export class FramePlaces {
  readonly #records: Buffer
  #bytes = 0
  /** By the number of a patch's record, those of its chain. */
  readonly #chains = new Map<number, Buffer>()
  /** Of a chunk whose own record has not arrived whole. */
  #rest: Buffer = Buffer.alloc(0)

  /** @param count Number of chunks with content. */
  constructor(count: number) {
    this.#records = Buffer.alloc(count * RECORD_BYTES)
  }

  add(data: Buffer): void {
    const all = Buffer.concat([this.#rest, data])
    let first = 0
    for (let at = 0; at + RECORD_BYTES <= all.length; at += RECORD_BYTES) {
      if (all.readUInt32BE(at) === IN_CHAIN) continue
      if (at > first) this.#chains.set(this.count, Buffer.from(all.subarray(first, at)))
      first = at + RECORD_BYTES
      this.#bytes += all.copy(this.#records, this.#bytes, at, first)
    }
    this.#rest = all.subarray(first)
  }

  /** Number of complete records. */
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

  /** Undefined for a chunk of zeros; 'unknown' if its record may still arrive. */
  find(index: number): FramePlace | undefined | 'unknown' {
    let [low, high] = [0, this.count]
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
