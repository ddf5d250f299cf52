/**
 * Messages between a downloader and a source for chunks that no peer of the downloader's site holds (decision 13): only
 * the blocks that the downloader lacks are sent. They use the channel of the chunks (messages.ts), for the same image:
 *
 *   downloader                                        source
 *   sketch-of                              ────────▶
 *                                          ◀────────  sketch {data}                    finds similar images
 *   prints-of {indexes} …                  ────────▶
 *                                          ◀────────  prints {indexes, data}           fingerprints of their blocks
 *   blocks-of {batch, indexes, lacking, …} ────────▶
 *                                          ◀────────  delta {batch, at, total, data} … or chunks as stored
 *
 * A source that cannot do so answers `plain`: the downloader then requests whole chunks.
 *
 * A downloader announces its support in `hello`; a source that supports blocks first answers `blocks`. Other sources
 * get none of these messages.
 */
import {
  BATCH_BYTES_MAX,
  BATCH_CHUNKS_MAX,
  CHUNK_FRAME_SLACK,
  DICTIONARY_CHUNKS_MAX,
  IMAGE_CHUNKS_MAX,
  PRINTS_BYTES_MAX,
  PRINTS_CHUNKS_MAX,
  SKETCH_FINGERPRINTS_MAX,
  SWARM_PART_BYTES,
} from '../limits.ts'
import { boolean, bytes, integer, list, type Of, optional, record } from '../shape.ts'

const index = integer(0, IMAGE_CHUNKS_MAX - 1)
const batch = integer(0, 2 ** 32 - 1)
/** The size of zstd's output for a batch that does not compress. */
const DELTA_BYTES_MAX = BATCH_BYTES_MAX + BATCH_BYTES_MAX / 256 + CHUNK_FRAME_SLACK

export const BLOCK_SHAPES = {
  /**
   * Source → downloader: the source also supports sending single blocks of a chunk. With `heartbeat`, the source
   * repeats this message while it works on a request. It is always set, because a downloader of 0.3.0 gives up sooner
   * without it.
   */
  blocks: record({ heartbeat: optional(boolean) }),
  /**
   * Downloader → source: requests the image's sketch, a sample of its block fingerprints by which similar images are
   * found. The source may take `patienceMs` to make the image's list of block fingerprints first.
   */
  'sketch-of': record({ patienceMs: optional(integer(0, 2 ** 32)) }),
  /**
   * Source → downloader: the image's sketch, by which similar images are found (storage/images/sketch.ts). It is empty
   * when there is none.
   */
  sketch: record({ data: bytes(1 + SKETCH_FINGERPRINTS_MAX * 6) }),
  /** Downloader → source: requests the fingerprints of the blocks of these chunks. */
  'prints-of': record({ indexes: list(index, PRINTS_CHUNKS_MAX) }),
  /** Source → downloader: a fingerprint of 6 bytes for each block of each chunk, in order. */
  prints: record({ indexes: list(index, PRINTS_CHUNKS_MAX), data: bytes(PRINTS_BYTES_MAX) }),
  /**
   * Downloader → source: requests blocks of these chunks. `lacking` has a bit for each block, in whole bytes for each
   * chunk. `dictionary`: the ids of chunks that the downloader holds, 32 bytes each; their contents, one after the
   * other, are zstd's dictionary.
   */
  'blocks-of': record({
    batch,
    indexes: list(index, BATCH_CHUNKS_MAX),
    lacking: bytes(BATCH_CHUNKS_MAX * 128),
    dictionary: bytes(DICTIONARY_CHUNKS_MAX * 32),
    level: integer(1, 19),
  }),
  /** Source → downloader: bytes [at, at + data) of the compressed blocks (migration/block-dedup/delta.ts). */
  delta: record({
    batch,
    withDictionary: boolean,
    /** The size of the stored frames of these chunks. No downloader uses it, but release 0.3.0 requires it. */
    frameBytes: integer(0, 2 ** 32),
    total: integer(1, DELTA_BYTES_MAX),
    at: integer(0, DELTA_BYTES_MAX),
    data: bytes(SWARM_PART_BYTES, 1),
  }),
  /** Source → downloader: these chunks cannot be sent as blocks, so the downloader must request them whole. */
  plain: record({ indexes: list(index, PRINTS_CHUNKS_MAX) }),
}

type BlockMessage = {
  [K in keyof typeof BLOCK_SHAPES]: { readonly kind: K } & Of<(typeof BLOCK_SHAPES)[K]>
}[keyof typeof BLOCK_SHAPES]
/** The block messages that a downloader sends. `BlockAnswer` has the messages that a source sends. */
export type BlockRequest = Extract<BlockMessage, { kind: 'sketch-of' | 'prints-of' | 'blocks-of' }>
export type BlockAnswer = Exclude<BlockMessage, BlockRequest>
