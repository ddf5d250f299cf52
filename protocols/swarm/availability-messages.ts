/**
 * Asks which chunks a peer holds: one request and one answer. It serves to estimate the cost of a download, to show
 * where an image is, and to find peers that hold chunks of an image from other images, without its manifest.
 *
 *   image {image, from, count, need?}  ────────▶
 *                                      ◀────────  image {total, count, …}   held chunks of the section, or unknown {}
 *   chunks {ids}                       ────────▶
 *                                      ◀────────  chunks {data, …}          held chunks of a sample
 *
 * The sample has up to 256 ids of the missing chunks. Ids are hashes, so any sample is representative: a peer that
 * holds 1 % of the missing chunks has one of them with a probability of 92 %, with 2 % it is 99.4 %. A complete list
 * would take up to 2 MiB for each peer. An answer may be wrong: chunks are requested and verified as usual.
 *
 * A request costs the answering peer look-ups in its index, without reading chunks. Their number is bounded for each
 * request (AVAILABILITY_CHUNKS_MAX), and for each peer (AVAILABILITY_CHUNKS_PER_SECOND,
 * migration/availability/allowance.ts).
 */
import { codec } from '../codec.ts'
import { imageId } from '../ids.ts'
import {
  CHUNK_BYTES_MAX,
  CHUNK_FRAME_SLACK,
  AVAILABILITY_CHUNKS_MAX,
  AVAILABILITY_SAMPLE_MAX,
  IMAGE_BYTES_MAX,
  IMAGE_CHUNKS_MAX,
} from '../limits.ts'
import { bytes, integer, type Of, oneOf, optional, record, tagged } from '../shape.ts'

export const PROTOCOL = '/godwit/holdings/1'

const HASH_BYTES = 32
const form = oneOf('bits', 'runs')
const bits = bytes(AVAILABILITY_CHUNKS_MAX / 8)
const count = integer(0, AVAILABILITY_CHUNKS_MAX)
/** The total stored size of chunks, bounded by the number of chunks that one request may name. */
const frameBytes = integer(0, AVAILABILITY_CHUNKS_MAX * (CHUNK_BYTES_MAX + CHUNK_FRAME_SLACK))

const ask = tagged({
  /**
   * Asks about the chunks [from, from + count) of an image, or only those in `need` (have-map.ts). The section may
   * exceed the image.
   */
  image: record({
    image: imageId,
    from: integer(0, IMAGE_CHUNKS_MAX - 1),
    count: integer(1, AVAILABILITY_CHUNKS_MAX),
    need: optional(record({ form, data: bits })),
  }),
  /** Asks about chunks of any image, by their ids of 32 bytes. */
  chunks: record({ ids: bytes(AVAILABILITY_SAMPLE_MAX * HASH_BYTES, HASH_BYTES) }),
})

const answer = tagged({
  /** The peer does not have the manifest; ask about a sample of chunks instead. */
  unknown: record({}),
  image: record({
    /** The number of chunks of the image, and its size in bytes. */
    total: integer(1, IMAGE_CHUNKS_MAX),
    bytes: integer(1, IMAGE_BYTES_MAX),
    /**
     * `content` is the number of requested chunks that are not all zeros. `held` is how many of those the peer holds,
     * and `heldBytes` is their uncompressed size.
     */
    content: count,
    held: count,
    heldBytes: integer(0, AVAILABILITY_CHUNKS_MAX * CHUNK_BYTES_MAX),
    /** The size of the held chunks as they are stored and sent. */
    frameBytes,
    /** The following fields encode which of the requested chunks the peer holds, up to the end of the image. */
    count,
    form,
    data: bits,
  }),
  chunks: record({
    /** One bit for each requested id, in order, which is set if the peer holds the chunk. */
    data: bytes(AVAILABILITY_SAMPLE_MAX / 8),
    frameBytes,
  }),
})

export type AvailabilityAsk = Of<typeof ask>
export type AvailabilityAnswer = Of<typeof answer>

const FRAME_MAX = 16 * 1024
export const availabilityAsk = codec('holdings-ask', ask, FRAME_MAX)
export const availabilityAnswer = codec('holdings-answer', answer, FRAME_MAX)
