/**
 * The migration stream carries the memory and the changed disk blocks of a guest during a live move. It outlives the
 * channels that it uses.
 *
 *   source                                destination
 *   hello {m, life, known} ────────────▶               first on each channel
 *                   ◀─────────────────── at            continue with frame `arrived`
 *   memory, blocks … finish ───────────▶               numbered from 0, and kept until they are used
 *                   ◀─────────────────── at …          after each, and every MIGRATION_STREAM_BEAT_MS
 *   bye             ◀──────────────────▶               the migration stream has ended, and why
 *
 * When a channel closes, the source opens another one and sends again what has not arrived. The migration stream ends
 * when either process has lost its state.
 */
import { codec } from '../codec.ts'
import {
  DISKS_MAX,
  FRAME_BYTES_MAX,
  IMAGE_BYTES_MAX,
  MIGRATION_STREAM_VERSIONS_BYTES_MAX,
} from '../limits.ts'
import { boolean, bytes, integer, type Of, optional, record, tagged, text } from '../shape.ts'

export const PROTOCOL = '/godwit/passage/1'

const number = integer(0, 2 ** 52)
const FAILURE_BYTES_MAX = 8 * 1024

const shape = tagged({
  hello: record({
    /** The id of this attempt of the move. */
    m: text(64, 1),
    /** A random number for each migration stream, so that another stream of the same move cannot continue it. */
    life: number,
    /** The size of the cache for earlier versions of pages, on either end (migration/ram/encoder.ts). */
    versionBytes: integer(0, MIGRATION_STREAM_VERSIONS_BYTES_MAX),
    /** The last migration stream of this guest that the source has taken part in. */
    known: optional(text(64, 1)),
  }),
  /**
   * Acknowledges that the frames before `arrived` have arrived, and that the frames before `used` are applied.
   * `isKnown` means that the destination still has the pages of the migration stream `known`, so both ends start with
   * them.
   */
  at: record({ arrived: number, used: number, isKnown: optional(boolean) }),
  /** Guest memory as a frame of migration/ram/frame.ts. The last such frame ends the memory. */
  memory: record({ number, data: bytes(FRAME_BYTES_MAX) }),
  /** A part of a disk, as differences from its image (migration/live/disk-difference.ts). */
  blocks: record({
    number,
    disk: integer(0, DISKS_MAX - 1),
    position: integer(0, IMAGE_BYTES_MAX),
    length: integer(1, FRAME_BYTES_MAX),
    data: bytes(FRAME_BYTES_MAX),
  }),
  /** The source has sent everything. This frame counts as `used` once the destination has loaded and synced all data. */
  finish: record({ number }),
  /** Ends the stream with a failure, which is encoded as in an answer to a request. */
  bye: record({ failure: bytes(FAILURE_BYTES_MAX) }),
})

export type StreamMessage = Of<typeof shape>
/** The messages that are numbered, and are sent again if their channel closes. */
export type StreamFrame = Extract<StreamMessage, { number: number }>
export const streamMessage = codec('passage', shape, FRAME_BYTES_MAX)
