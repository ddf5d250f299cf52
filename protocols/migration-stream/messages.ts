/**
 * The memory and the changed blocks of a guest that moves while it runs, over a way that outlives its channels.
 *
 *   source                                destination
 *   hello {m, life, known} ────────────▶               first on each channel
 *                   ◀─────────────────── at            continue with frame `arrived`
 *   memory, blocks … finish ───────────▶               numbered from 0, and kept until they are used
 *                   ◀─────────────────── at …          after each, and every MIGRATION_STREAM_BEAT_MS
 *   bye             ◀──────────────────▶               the migration stream has ended, and why
 *
 * When a channel closes, the source opens another one and sends again what has not arrived. The migration stream ends when
 * either process has lost its state.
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
    /** Names the attempt. */
    m: text(64, 1),
    /** Drawn for each migration stream: another one of the same move cannot continue it. */
    life: number,
    /** Memory for earlier versions of pages, on either end (migration/ram/encoder.ts). */
    versionBytes: integer(0, MIGRATION_STREAM_VERSIONS_BYTES_MAX),
    /** The last migration stream of this guest that the source has taken part in. */
    known: optional(text(64, 1)),
  }),
  /**
   * Frames before `arrived` have arrived, those before `used` are where they belong. `isKnown`: the destination has what the migration stream
   * `known` has left, so both ends begin with it.
   */
  at: record({ arrived: number, used: number, isKnown: optional(boolean) }),
  /** A frame of migration/ram/frame.ts. The last one ends the memory. */
  memory: record({ number, data: bytes(FRAME_BYTES_MAX) }),
  /** A part of a disk, as differences from its image (migration/live/disk-difference.ts). */
  blocks: record({
    number,
    disk: integer(0, DISKS_MAX - 1),
    position: integer(0, IMAGE_BYTES_MAX),
    length: integer(1, FRAME_BYTES_MAX),
    data: bytes(FRAME_BYTES_MAX),
  }),
  /** Everything was sent. It is used once the destination has loaded and synced it. */
  finish: record({ number }),
  /** A failure, as in an answer to a request. */
  bye: record({ failure: bytes(FAILURE_BYTES_MAX) }),
})

export type StreamMessage = Of<typeof shape>
/** What is numbered, and sent again. */
export type StreamFrame = Extract<StreamMessage, { number: number }>
export const streamMessage = codec('passage', shape, FRAME_BYTES_MAX)
