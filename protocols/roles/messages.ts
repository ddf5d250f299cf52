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
  /** Leader → an admitted peer: would it vote? `to`: the peers to which it reports its round trips. */
  candidate: record({ group, to: list(peerId, ROLES_ROUND_TRIPS_MAX) }),
  /**
   * Voter → leader: the voter is about to stop, and another peer should get its vote. Repeated until the answer is
   * `stays: false`.
   */
  leaving: record({ group, member: memberId }),
})
export const rolesAsk = codec('roles ask', askShape)

const answerShape = tagged({
  candidate: record({
    /** The peer's present member id in the group; a new one after it has lost its log. */
    member: memberId,
    /** Empty for the site's own uplink. */
    uplink: text(NAME_LENGTH_MAX, 0),
    uptimeMs: integer(0, 2 ** 48),
    power: known('mains', 'battery'),
    noVote: boolean,
    /** The peer is about to stop. */
    leaving: boolean,
    /** The newest feature level that it knows (features.ts); absent in the first release. */
    level: optional(integer(1, 2 ** 16)),
    /** In ms, to the peers in `to` that are connected. */
    rttMs: dictionary(number(0, 600_000), ROLES_ROUND_TRIPS_MAX, peerId),
  }),
  /** `votes`: the peer still votes. `stays`: no peer can take its vote, so it need not wait. */
  leaving: record({ votes: boolean, stays: boolean }),
})
export const rolesAnswer = codec('roles answer', answerShape)
