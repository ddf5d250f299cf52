/**
 * The members of a group. The configuration changes by log entries, each in force from the moment it is applied
 * (confchange.ts). It is empty until the group's first entry, whose changes are taken without a vote.
 */
import { codec } from '../codec.ts'
import { LEARNERS_MAX, VOTERS_MAX } from '../limits.ts'
import { boolean, list, oneOf, record, type Shape } from '../shape.ts'
import { type MemberId, memberId } from './member.ts'
import type { Configuration, ConfigurationChange } from './types.ts'

export const configuration: Shape<Configuration> = record({
  voters: list(memberId, VOTERS_MAX),
  votersOutgoing: list(memberId, VOTERS_MAX),
  learners: list(memberId, LEARNERS_MAX),
  learnersNext: list(memberId, VOTERS_MAX),
  autoLeave: boolean,
})

export const NOBODY: Configuration = {
  voters: [],
  votersOutgoing: [],
  learners: [],
  learnersNext: [],
  autoLeave: false,
}

const changeShape: Shape<ConfigurationChange> = record({
  transition: oneOf('auto', 'implicit', 'explicit'),
  /** The list of changes is long enough to make every voter a learner and add as many new voters. */
  changes: list(
    record({ kind: oneOf('add-node', 'add-learner-node', 'remove-node', 'update-node'), peer: memberId }),
    2 * VOTERS_MAX,
  ),
})
const changeRecord = codec('raft configuration change', changeShape)

/**
 * Encodes the data of a `configuration` entry. The change that leaves a joint configuration has no data, so that no
 * size limit stops it.
 */
export const encodeChange = (change: ConfigurationChange): Uint8Array =>
  isLeaveJoint(change) ? new Uint8Array() : changeRecord.encode(change)

export const decodeChange = (data: Uint8Array): ConfigurationChange =>
  data.length === 0 ? { transition: 'auto', changes: [] } : changeRecord.decode(data)

export const isLeaveJoint = ({ transition, changes }: ConfigurationChange): boolean =>
  transition === 'auto' && changes.length === 0

/** Whether a member is a voter, in either half of a joint configuration. */
export const isVoter = ({ voters, votersOutgoing }: Configuration, member: MemberId): boolean =>
  voters.includes(member) || votersOutgoing.includes(member)

/** Returns the voters of both halves of a joint configuration, sorted by id. */
export const votersOf = once(({ voters, votersOutgoing }) =>
  [...new Set([...voters, ...votersOutgoing])].sort(),
)

/** Returns all members, sorted by id. */
export const membersOf = once((configuration) =>
  [...new Set([...votersOf(configuration), ...configuration.learners])].sort(),
)

/** Memoizes a function of a configuration. A configuration never changes, and every message needs the result. */
function once(
  find: (configuration: Configuration) => readonly MemberId[],
): (configuration: Configuration) => readonly MemberId[] {
  const found = new WeakMap<Configuration, readonly MemberId[]>()
  return (configuration) => {
    const known = found.get(configuration) ?? find(configuration)
    found.set(configuration, known)
    return known
  }
}

/** Whether `member` alone is a quorum. */
export const isSoleVoter = ({ voters, votersOutgoing }: Configuration, member: MemberId): boolean =>
  voters.length === 1 && [...voters, ...votersOutgoing].every((voter) => voter === member)
