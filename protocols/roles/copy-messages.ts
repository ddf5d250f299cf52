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
  /** Could the peer keep a copy of the group's log? */
  offer: record({ group }),
  /** The log names the peer as one that keeps a copy: it should follow the log from now on. */
  keep: record({ group }),
})
export const copyAsk = codec('copies ask', askShape)

const answerShape = record({
  /** The peer has the copy, or has started to follow the log. */
  keeps: boolean,
  /** It can keep another copy. */
  hasRoom: boolean,
  /** Empty for the site's own uplink. */
  uplink: text(NAME_LENGTH_MAX, 0),
  uptimeMs: integer(0, 2 ** 48),
  power: known('mains', 'battery'),
  /** For the choice of a witness; absent in versions that cannot be one. */
  noVote: optional(boolean),
  level: optional(integer(1, 2 ** 16)),
})
export const copyAnswer = codec('copies answer', answerShape)
