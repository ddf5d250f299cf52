/**
 * The rules of membership changes. A simple change adds or removes at most one voter. A joint change (Raft section 6;
 * thesis 4.3) needs the majorities of the old and the new voters until it is left:
 *
 *   (1 2 3) ──enterJoint──▶ (1 2 4)&&(1 2 3) ──leaveJoint──▶ (1 2 4)
 *
 * Pure functions from a configuration to the next one, or to the reason of a refusal, so that all members come to the
 * same result. Names, reasons and the printed form are those of etcd's confchange package.
 *
 * Invariants of every result: voters, outgoing voters and learners are sorted by id, without duplicates; no learner is
 * a voter in either half; members in `learnersNext` are outgoing voters; without outgoing voters `learnersNext` is
 * empty and `autoLeave` is false.
 */
import { NOBODY } from './configuration.ts'
import type { MemberId } from './member.ts'
import type { Configuration, ConfigurationChange, SingleChange } from './types.ts'

export type Outcome = { readonly configuration: Configuration } | { readonly refused: string }

/**
 * Returns the configuration after a change entry. Several changes, or an explicit request, enter a joint configuration,
 * and an empty list of changes leaves it. An empty configuration takes the changes as they are, because it has no
 * members to agree.
 */
export function changed(before: Configuration, { transition, changes }: ConfigurationChange): Outcome {
  if (transition === 'auto' && changes.length === 0) return leaveJoint(before)
  if (isEmpty(before)) return checked(applied(before, changes))
  if (transition === 'auto' && changes.length === 1) return simple(before, changes)
  return enterJoint(before, transition !== 'explicit', changes)
}

/**
 * Applies a change without joint consensus. With at most one voter added or removed, any old majority shares a member
 * with any new one.
 */
export function simple(before: Configuration, changes: readonly SingleChange[]): Outcome {
  if (isJoint(before)) return { refused: "can't apply simple config change in joint config" }
  const after = applied(before, changes)
  if ('refused' in after) return after
  const { voters } = after.configuration
  const came = voters.filter((member) => !before.voters.includes(member))
  const went = before.voters.filter((member) => !voters.includes(member))
  if (came.length + went.length > 1) {
    return { refused: 'more than one voter changed without entering joint config' }
  }
  return checked(after)
}

/**
 * Enters a joint configuration. With `autoLeave` the leader proposes to leave it as soon as the change is applied.
 * Otherwise the client has to.
 */
export function enterJoint(
  before: Configuration,
  autoLeave: boolean,
  changes: readonly SingleChange[],
): Outcome {
  if (isJoint(before)) return { refused: 'config is already joint' }
  if (before.voters.length === 0) return { refused: "can't make a zero-voter config joint" }
  return checked(applied({ ...before, votersOutgoing: before.voters, autoLeave }, changes))
}

export function leaveJoint(before: Configuration): Outcome {
  if (!isJoint(before)) return { refused: "can't leave a non-joint config" }
  const { voters, learners, learnersNext } = before
  return checked({
    configuration: { ...NOBODY, voters, learners: sorted([...learners, ...learnersNext]) },
  })
}

const isJoint = ({ votersOutgoing }: Configuration): boolean => votersOutgoing.length > 0

const isEmpty = ({ voters, votersOutgoing, learners }: Configuration): boolean =>
  voters.length + votersOutgoing.length + learners.length === 0

/** Applies membership changes in order, to the incoming (new) half of a possibly joint Raft configuration. */
function applied(before: Configuration, changes: readonly SingleChange[]): Outcome {
  const configuration = changes.reduce(one, before)
  return configuration.voters.length === 0 ? { refused: 'removed all voters' } : { configuration }
}

function one(before: Configuration, { kind, peer: member }: SingleChange): Configuration {
  switch (kind) {
    case 'add-node':
      return withVoter(before, member)
    case 'add-learner-node':
      return withLearner(before, member)
    case 'remove-node':
      return without(before, member)
    case 'update-node':
      // `update-node` announces a change of the member itself, such as its address, which is not part of the
      // configuration.
      return before
  }
}

function withVoter(before: Configuration, member: MemberId): Configuration {
  const rest = without(before, member)
  return { ...rest, voters: sorted([...rest.voters, member]) }
}

/**
 * Makes a member a learner. A member that is still an outgoing voter becomes a learner when the joint configuration is
 * left.
 */
function withLearner(before: Configuration, member: MemberId): Configuration {
  const rest = without(before, member)
  const list = rest.votersOutgoing.includes(member) ? 'learnersNext' : 'learners'
  return { ...rest, [list]: sorted([...rest[list], member]) }
}

function without(before: Configuration, member: MemberId): Configuration {
  const others = (members: readonly MemberId[]): MemberId[] => members.filter((other) => other !== member)
  const { voters, learners, learnersNext } = before
  return {
    ...before,
    voters: others(voters),
    learners: others(learners),
    learnersNext: others(learnersNext),
  }
}

const sorted = (members: readonly MemberId[]): MemberId[] => [...new Set(members)].sort()

function checked(outcome: Outcome): Outcome {
  const fault = 'refused' in outcome ? undefined : faultOf(outcome.configuration)
  return fault === undefined ? outcome : { refused: fault }
}

/** Returns the invariant that a configuration breaks, if any. It also validates configurations from other peers. */
export function faultOf(configuration: Configuration): string | undefined {
  const { voters, votersOutgoing, learners, learnersNext, autoLeave } = configuration
  for (const member of learnersNext) {
    if (!votersOutgoing.includes(member)) return `${member} is in LearnersNext, but not Voters[1]`
    if (learners.includes(member)) return `${member} is in LearnersNext, but is already marked as learner`
  }
  for (const member of learners) {
    if (votersOutgoing.includes(member)) return `${member} is in Learners and Voters[1]`
    if (voters.includes(member)) return `${member} is in Learners and Voters[0]`
  }
  if (isJoint(configuration)) return undefined
  return autoLeave ? 'AutoLeave must be false when not joint' : undefined
}

/** Formats a configuration as in etcd's logs: `voters=(1 2 3)&&(1 2) learners=(4) learners_next=(2) autoleave`. */
export function describeConfiguration(
  { voters, votersOutgoing, learners, learnersNext, autoLeave }: Configuration,
  name: (member: MemberId) => string,
): string {
  const list = (members: readonly MemberId[]): string => `(${members.map(name).join(' ')})`
  const parts = [`voters=${list(voters)}${votersOutgoing.length > 0 ? `&&${list(votersOutgoing)}` : ''}`]
  if (learners.length > 0) parts.push(`learners=${list(learners)}`)
  if (learnersNext.length > 0) parts.push(`learners_next=${list(learnersNext)}`)
  if (autoLeave) parts.push('autoleave')
  return parts.join(' ')
}
