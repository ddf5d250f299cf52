/**
 * `/godwit/roles/1`: requests between the leader of a group and peers that may vote in it (decision 10, "Voters
 * are elected"). The answers are samples, and enter no log.
 */
import { codec } from '../codec.ts'
import { peerId } from '../ids.ts'
import { NAME_LENGTH_MAX, ROLES_ROUND_TRIPS_MAX } from '../limits.ts'
import { memberId } from '../raft/member.ts'
import {
  boolean,
  dictionary,
  integer,
  known,
  list,
  number,
  optional,
  record,
  tagged,
  text,
} from '../shape.ts'

export const PROTOCOL = '/godwit/roles/1'

const group = text(96)

const askShape = tagged({
  /** The leader asks an admitted peer whether it could vote. The peer reports its round trips to the peers in `to`. */
  candidate: record({ group, to: list(peerId, ROLES_ROUND_TRIPS_MAX) }),
  /**
   * A voter tells the leader that it is about to stop, so that another peer gets its vote. The voter repeats the
   * request until it has lost its vote or the answer has `stays`.
   */
  leaving: record({ group, member: memberId }),
})
export const rolesAsk = codec('roles ask', askShape)

const answerShape = tagged({
  candidate: record({
    /** The peer's current member id in the group. A peer that has lost its log gets a new id. */
    member: memberId,
    /** The name of the peer's uplink, or an empty string for its site's own uplink. */
    uplink: text(NAME_LENGTH_MAX, 0),
    uptimeMs: integer(0, 2 ** 48),
    power: known('mains', 'battery'),
    noVote: boolean,
    /** The peer is about to stop. */
    leaving: boolean,
    /** The newest feature level that the peer knows (features.ts). The first release omits it. */
    level: optional(integer(1, 2 ** 16)),
    /** The round trips in ms to those peers of the request's `to` that are connected. */
    rttMs: dictionary(number(0, 600_000), ROLES_ROUND_TRIPS_MAX, peerId),
  }),
  /**
   * `votes` means that the leaving peer is still a voter. `stays` means that no other peer can take its vote, so the
   * leaving peer need not wait.
   */
  leaving: record({ votes: boolean, stays: boolean }),
})
export const rolesAnswer = codec('roles answer', answerShape)
