/**
 * `/godwit/copies/1`: requests of the leader of a site's group to peers of other sites (protocols/roles/copies.ts).
 * They are repeated from time to time; the answers are samples, and enter no log.
 */
import { codec } from '../codec.ts'
import { NAME_LENGTH_MAX } from '../limits.ts'
import { boolean, integer, known, optional, record, tagged, text } from '../shape.ts'

export const PROTOCOL = '/godwit/copies/1'

const group = text(96)

const askShape = tagged({
  /** Asks whether the peer could keep a copy of the group's log. */
  offer: record({ group }),
  /** Tells the peer that it was chosen to keep a copy, and should follow the log from now on. */
  keep: record({ group }),
})
export const copyAsk = codec('copies ask', askShape)

const answerShape = record({
  /** The peer has a copy of the site's log, or has started to follow the log. */
  keeps: boolean,
  /** Whether the peer can keep one more log copy. */
  hasRoom: boolean,
  /** The name of the peer's uplink, or an empty string for its site's own uplink. */
  uplink: text(NAME_LENGTH_MAX, 0),
  uptimeMs: integer(0, 2 ** 48),
  power: known('mains', 'battery'),
  /** `noVote` and `level` serve to choose a witness. Releases that cannot be a witness omit them. */
  noVote: optional(boolean),
  level: optional(integer(1, 2 ** 16)),
})
export const copyAnswer = codec('copies answer', answerShape)
