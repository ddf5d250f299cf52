/**
 * Peers outside a group follow its committed log (decision 10): a follower asks for the entries after its
 * position, and the source answers at once, or holds the request until there are some.
 *
 * Held requests (long polls) are used instead of a stream, because each request contains everything that its answer
 * depends on: a source keeps no state for a follower, and a follower can continue at any other source. Each follower
 * has one request in flight for each group, which bounds pages and bytes without acknowledgements. The price is one
 * round trip for each page of 256 KiB.
 */
import { codec } from '../codec.ts'
import { peerId } from '../ids.ts'
import {
  APPEND_ENTRIES_MAX,
  FOLLOW_HOLD_MS,
  FOLLOW_HOPS_MAX,
  MESSAGE_BYTES_MAX,
  SNAPSHOT_BYTES_MAX,
  SNAPSHOT_PART_BYTES,
} from '../limits.ts'
import { configuration } from '../raft/configuration.ts'
import { entry } from '../raft/messages.ts'
import {
  boolean,
  bytes,
  integer,
  known,
  list,
  type Of,
  optional,
  record,
  type Shape,
  tagged,
  text,
} from '../shape.ts'

export const PROTOCOL = '/godwit/follow/1'

const counter = integer(0, 2 ** 52)
const checksum = integer(0, 2 ** 32 - 1)
const leader: Shape<string> = (value, at) => (value === '' ? '' : peerId(value, at))

const askShape = record({
  cluster: text(64),
  group: text(96),
  /** The position of the follower's newest entry. `index` is 0 if the follower has no entry. */
  generation: counter,
  index: counter,
  /** The snapshot of which the follower has the first `offset` bytes. A source with the same snapshot continues there. */
  snapshot: optional(
    record({ generation: counter, index: counter, checksum, offset: integer(0, SNAPSHOT_BYTES_MAX) }),
  ),
  waitMs: integer(0, FOLLOW_HOLD_MS),
  /**
   * Asks the source to hold the request for FOLLOW_QUIET_MS instead of `waitMs`, as long as the source is in contact
   * with the group. The follower takes silence to mean that it is current.
   */
  quiet: optional(boolean),
})
export type Ask = Of<typeof askShape>
export const followAsk = codec('follow ask', askShape)

/** How current the answering peer's own log is. */
const standing = {
  /** The position of the answering peer's newest entry. */
  generation: counter,
  index: counter,
  term: counter,
  leader,
  /** How long ago the answering peer's data was known to be current, according to a member that heard the leader. */
  ageMs: counter,
  /**
   * The peers through which the answering peer has received the log, the nearest first. The list is empty for a member
   * of the Raft group.
   */
  path: list(peerId, FOLLOW_HOPS_MAX),
}
const standingShape = record(standing)
export type Standing = Of<typeof standingShape>

const answerShape = tagged({
  /**
   * The committed entries that follow the position in the request. An empty list means that the follower is current and
   * the wait has timed out.
   */
  entries: record({ ...standing, entries: list(entry, APPEND_ENTRIES_MAX) }),
  /**
   * Part of a snapshot of `generation`, from the requested byte or from the first; `checksum` is the CRC-32 of the
   * whole.
   */
  part: record({
    ...standing,
    snapshot: record({ index: counter, term: counter, configuration, checksum }),
    offset: integer(0, SNAPSHOT_BYTES_MAX),
    total: integer(0, SNAPSHOT_BYTES_MAX),
    data: bytes(SNAPSHOT_PART_BYTES),
  }),
  /**
   * The follower should ask another peer. `behind`: the follower has more than this peer. `adrift`: this peer has
   * nothing newer, and no contact with the group. `loop`: this peer's data came through the follower. `busy`: there are
   * too many requests, or the reason is from a later version. `stranger`: the request is for another mesh or group.
   */
  nothing: record({ ...standing, why: known('busy', 'behind', 'adrift', 'loop', 'stranger') }),
})
export type Answer = Of<typeof answerShape>
export type AnswerOf<K extends Answer['kind']> = Extract<Answer, { kind: K }>
export const followAnswer = codec('follow answer', answerShape, MESSAGE_BYTES_MAX)

/** The newest committed entry of a log. A later generation replaces all of an earlier one, whatever the index. */
export type Position = { readonly generation: number; readonly index: number }

export const compare = (a: Position, b: Position): number => a.generation - b.generation || a.index - b.index
