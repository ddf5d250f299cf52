/**
 * Messages between a downloader and a source over one long-lived channel, about one image.
 *
 *   downloader                               source
 *   hello {image, manifest?}   ────────▶
 *                              ◀────────     tree {bytes, chunkBytes, tops}       if the manifest is requested and held
 *                              ◀────────     group {group, total, at, data} …
 *   groups {groups} …          ────────▶                                          requests further groups
 *                              ◀────────     have {total, from, count, …} …       held chunks; later have-more
 *                              ◀────────     peers {peers}                        other downloaders of the image
 *   want {indexes} …           ────────▶
 *                              ◀────────     piece {index, at, total, data}       or lack {index}
 *   cancel {indexes}           ────────▶
 *
 * Super-seeding (migration/swarm/super-seeding.ts): a source that holds the whole image sends an empty map with
 * `gains`, if the downloader supports it, and then announces chunks one by one. The downloader answers with a map of
 * the chunks that it does not need, and with `have-more` for each chunk that it gets from any source.
 *
 * A manifest is sent in groups of hashes. The image id proves the tree, and the tree proves each group. So groups may
 * arrive in any order and from several sources, and are not requested again after an interruption. `hello` names the
 * first group.
 *
 * A downloader that holds an earlier image of the disk sets `changes`. A source that supports this answers with the
 * tree alone, and sends no map. The two find the hashes that differ (leaves-of, leaves, slices-of, slices:
 * migration/swarm/manifest-changes.ts). A second `hello` then names the chunks that are needed, and is answered with
 * `have-more`; or it names none, and gets the map.
 *
 * A source without the manifest answers `unknown`. It may still hold chunks of the image from other images: the
 * downloader sends the ids of the chunks that it lacks in `list`, and from then on an index on this channel is a
 * position in that list. It has at most LISTED_CHUNKS_MAX ids, so that neither end has to hold or send a whole manifest
 * for a guess.
 *
 * Chunks are sent as they are stored. They are most of the traffic, so they are not copied into MessagePack: a piece
 * begins with 0xc1, the one byte that MessagePack never uses.
 */
import { codec } from '../codec.ts'
import { GodwitError } from '../errors.ts'
import { imageId } from '../ids.ts'
import {
  CHUNK_BYTES_MAX,
  CHUNK_BYTES_MIN,
  CHUNK_FRAME_SLACK,
  FRAME_BYTES_MAX,
  HAVE_SECTION_CHUNKS,
  IMAGE_BYTES_MAX,
  IMAGE_CHUNKS_MAX,
  INDEXES_MAX,
  LISTED_CHUNKS_MAX,
  MANIFEST_GROUP_BYTES_MAX,
  MANIFEST_GROUPS_AHEAD,
  MANIFEST_GROUP_CHUNKS,
  MANIFEST_GROUPS_MAX,
  MANIFEST_SLICE_CHUNKS,
  MANIFEST_SLICES_MAX,
  SOURCES_MAX,
  SWARM_PART_BYTES,
} from '../limits.ts'
import {
  boolean,
  bytes,
  integer,
  known,
  list,
  type Of,
  oneOf,
  optional,
  record,
  tagged,
  text,
} from '../shape.ts'
import { BLOCK_SHAPES } from './block-messages.ts'

export const PROTOCOL = '/godwit/swarm/1'

const index = integer(0, IMAGE_CHUNKS_MAX - 1)
const indexes = list(index, INDEXES_MAX)
const group = integer(0, MANIFEST_GROUPS_MAX - 1)
const GROUP_PARTS = 256
const GROUP_SLICES = MANIFEST_GROUP_CHUNKS / MANIFEST_SLICE_CHUNKS
const LIST_BYTES_MAX = LISTED_CHUNKS_MAX * 32
const FRAME_MAX = CHUNK_BYTES_MAX + CHUNK_FRAME_SLACK

const shape = tagged({
  ...BLOCK_SHAPES,
  /**
   * Downloader → source: the first message, which is sent again to request the manifest later. `gains` means that the
   * downloader supports super-seeding, and `blocks` that it supports blocks (block-messages.ts). `group` requests the
   * manifest in groups, beginning with that group. `changes` asks for the differences from a manifest that the
   * downloader holds. `need` limits the request to the listed chunks. `purpose` is the category in which both ends
   * count the channel's bytes (traffic.ts).
   */
  hello: record({
    image: imageId,
    manifest: boolean,
    gains: optional(boolean),
    blocks: optional(boolean),
    group: optional(group),
    changes: optional(boolean),
    need: optional(indexes),
    purpose: optional(known('images', 'replicas', 'moves')),
  }),
  /** Source → downloader: the source does not have the manifest, so the downloader should send a `list` of chunks. */
  unknown: record({}),
  /**
   * Source → downloader: the size of the image, and the top hashes of its manifest (storage/images/merkle.ts). With
   * `changes`, no group follows until one is requested.
   */
  tree: record({
    bytes: integer(1, IMAGE_BYTES_MAX),
    chunkBytes: integer(CHUNK_BYTES_MIN, CHUNK_BYTES_MAX),
    tops: bytes(MANIFEST_GROUPS_MAX * 32, 32),
    changes: optional(boolean),
  }),
  /** Downloader → source: requests the checksums of the parts of a manifest group. It follows a `tree` with `changes`. */
  'leaves-of': record({ group }),
  /** Source → downloader: a checksum of 4 bytes for each part of the manifest group (storage/images/changes.ts). */
  leaves: record({ group, sums: bytes(GROUP_PARTS * 4, 4) }),
  /**
   * Downloader → source: the parts of the manifest group that differ, in ascending order, with a checksum of 4 bytes
   * for each of their slices as the downloader has them.
   */
  'slices-of': record({
    group,
    parts: list(integer(0, GROUP_PARTS - 1), GROUP_PARTS),
    sums: bytes(GROUP_SLICES * 4),
  }),
  /**
   * Source → downloader: the slices of the manifest group that differ from the downloader's, in ascending order, and
   * their hashes.
   */
  slices: record({
    group,
    slices: list(integer(0, GROUP_SLICES - 1), MANIFEST_SLICES_MAX),
    data: bytes(SWARM_PART_BYTES),
    last: boolean,
  }),
  /** Downloader → source, after `tree`: requests further groups of the manifest's hashes. */
  groups: record({ groups: list(group, MANIFEST_GROUPS_AHEAD) }),
  /**
   * Source → downloader: bytes [at, at + data) of an encoded group of the manifest's hashes
   * (storage/images/manifest-form.ts), in order.
   */
  group: record({
    group,
    total: integer(1, MANIFEST_GROUP_BYTES_MAX),
    at: integer(0, MANIFEST_GROUP_BYTES_MAX),
    data: bytes(SWARM_PART_BYTES, 1),
  }),
  /** Downloader → source: bytes [at, at + data) of the ids of chunks, 32 bytes each, in order. */
  list: record({
    total: integer(32, LIST_BYTES_MAX),
    at: integer(0, LIST_BYTES_MAX),
    data: bytes(SWARM_PART_BYTES, 1),
  }),
  /**
   * Source → downloader: which of the chunks [from, from + count) of `total` the source holds (have-map.ts). `gains`
   * means that the source holds more chunks, and announces them as they are needed. The downloader then sends this
   * message too, with the chunks that it does not need or, if `elsewhere` is set, the chunks that other sources hold.
   */
  have: record({
    total: integer(1, IMAGE_CHUNKS_MAX),
    from: index,
    count: integer(1, HAVE_SECTION_CHUNKS),
    form: oneOf('bits', 'runs'),
    data: bytes(HAVE_SECTION_CHUNKS / 8),
    gains: optional(boolean),
    elsewhere: optional(boolean),
  }),
  /**
   * Source → downloader: the chunks that the source has gained since it sent its map. During super-seeding (`gains`),
   * the downloader reports its new chunks in the same way.
   */
  'have-more': record({ indexes }),
  /** Source → downloader: other downloaders of this image, which are sources of it, or will be soon. */
  peers: record({ peers: list(text(64), SOURCES_MAX) }),
  /** Downloader → source. With `raw`, a source of the same site need not compress the chunks that it holds raw. */
  want: record({ indexes, raw: optional(boolean) }),
  /** Source → downloader: the source does not hold the requested chunk after all, or found it corrupt. */
  lack: record({ index }),
  cancel: record({ indexes }),
  /** Either end sends its reason before it closes the channel. */
  bye: record({ why: text(100) }),
})

export type Message = Of<typeof shape>
export type Hello = Extract<Message, { kind: 'hello' }>
export type ChangeRequest = Extract<Message, { kind: 'leaves-of' | 'slices-of' }>
export type ChangeAnswer = Extract<Message, { kind: 'leaves' | 'slices' }>
const message = codec('swarm', shape, FRAME_BYTES_MAX)

/** Bytes [at, at + data) of chunk `index` as it is stored. The parts of a chunk follow each other. */
export type Piece = {
  readonly kind: 'piece'
  readonly index: number
  readonly at: number
  readonly total: number
  readonly data: Uint8Array
}

const PIECE = 0xc1
const HEAD_BYTES = 13
/** The most data in one piece. A chunk of 256 KiB fits into one piece, and a chunk of 4 MiB takes five. */
export const PIECE_BYTES_MAX = FRAME_BYTES_MAX - HEAD_BYTES

export function encode(each: Message | Piece): Uint8Array {
  return each.kind === 'piece' ? Buffer.concat([pieceHead(each), each.data]) : message.encode(each)
}

/** Encodes the header that precedes a piece's data. */
export function pieceHead({ index, at, total }: Omit<Piece, 'kind' | 'data'>): Uint8Array {
  const head = Buffer.allocUnsafe(HEAD_BYTES)
  head[0] = PIECE
  head.writeUInt32BE(index, 1)
  head.writeUInt32BE(at, 5)
  head.writeUInt32BE(total, 9)
  return head
}

/**
 * Decodes a message or a piece. The data of a piece is a view into `frame`; the data of other messages is a copy.
 *
 * @throws GodwitError as every codec does, and nothing else, whatever the peer sent.
 */
export function decode(frame: Uint8Array): Message | Piece {
  if (frame[0] !== PIECE) return message.decode(frame)
  if (frame.length > FRAME_BYTES_MAX)
    throw new GodwitError({ code: 'FRAME_TOO_LARGE', bytes: frame.length, bytesMax: FRAME_BYTES_MAX })
  const view = Buffer.from(frame.buffer, frame.byteOffset, frame.length)
  if (view.length <= HEAD_BYTES) return refuse('a head and data')
  const index = view.readUInt32BE(1)
  const at = view.readUInt32BE(5)
  const total = view.readUInt32BE(9)
  const data = frame.subarray(HEAD_BYTES)
  if (index >= IMAGE_CHUNKS_MAX) return refuse('the index of a chunk')
  if (total > FRAME_MAX || at + data.length > total) return refuse('a part of a frame')
  return { kind: 'piece', index, at, total, data }
}

const refuse = (expected: string): never => {
  throw new GodwitError({ code: 'FRAME_INVALID', at: 'swarm.piece', expected })
}

/** Splits data into parts of `partBytes`, with the position of each. */
export function* parts(data: Uint8Array, partBytes: number): Generator<{ at: number; data: Uint8Array }> {
  for (let at = 0; at < data.length; at += partBytes) yield { at, data: data.subarray(at, at + partBytes) }
}

/** Regroups data that is produced in pieces of any size into parts of `partBytes`, with the position of each part. */
export function* gather(
  pieces: Iterable<Uint8Array>,
  partBytes: number,
): Generator<{ at: number; data: Uint8Array }> {
  let waiting: Uint8Array[] = []
  let bytes = 0
  let at = 0
  for (const piece of pieces) {
    waiting.push(piece)
    bytes += piece.length
    if (bytes < partBytes) continue
    const all = Buffer.concat(waiting)
    for (; bytes >= partBytes; bytes -= partBytes) {
      const from = all.length - bytes
      yield { at, data: all.subarray(from, from + partBytes) }
      at += partBytes
    }
    waiting = [all.subarray(all.length - bytes)]
  }
  if (bytes > 0) yield { at, data: Buffer.concat(waiting) }
}
