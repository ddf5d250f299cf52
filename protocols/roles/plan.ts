/**
 * Compares the voters that a group should have with those that it has. roles.ts acts on the result, one step at a time.
 */
import { type Candidate, CHOSEN_POINTS, INCUMBENT_POINTS, scoreOf } from './candidate.ts'
import { newPlacing, type Placing } from './leader-placement.ts'
import { lossesOf, newSights, type Sights, stableMs } from './candidate-stability.ts'
import { lookAtSides, minorSides, newSidesSeen, type SidesSeen } from './sides.ts'
import { countOf, excessOf, mostOf } from './spread.ts'
import { choose, type Kind, type Scored, type Sided, type Target, targetOf } from './targets.ts'
import { mayVote, WITNESS_STABLE_MS, withIdleWitnesses } from './witnesses.ts'

/**
 * A non-voter can be chosen to vote once it has been reachable for this long (ServerStabilizationTime in Consul's
 * autopilot).
 */
export const STABLE_MS = 10_000
/**
 * A voter is replaced when it was unreachable for this long: longer than a restart of the peer, shorter than a repair
 * of the host.
 */
export const REPLACE_MS = 30_000
/** Reasons to replace a voter, the most urgent first, and how long each must last. */
const TIMEOUT_MS = {
  removed: 0,
  draining: 0,
  'no-vote': 0,
  lost: 0,
  surplus: STABLE_MS,
  /**
   * Replacing the voter would spread the votes over more sites or uplinks. The delay lets a site that returns prove
   * stable first.
   */
  spread: 60_000,
  score: 300_000,
} as const
type Why = keyof typeof TIMEOUT_MS
const RANK = Object.keys(TIMEOUT_MS) as readonly Why[]

type Doubt = { readonly why: Why; readonly sinceMs: number }

export type Roles = {
  readonly kind: Kind
  /**
   * Whether all candidates without a vote are kept as learners. It is set for groups whose log peers cannot follow by
   * other means.
   */
  readonly keepsAll: boolean
  readonly sights: Sights
  readonly doubts: Map<string, Doubt>
  /** Learners that were chosen to vote, and when. */
  readonly chosen: Map<string, number>
  readonly givenUp: Map<string, { readonly times: number; readonly untilMs: number }>
  readonly placing: Placing
  readonly sides: SidesSeen
  inFlightMs: number | undefined
}

/** Returns the empty state with which a new leader starts to plan its group's voters. */
export const newRoles = (kind: Kind, keepsAll: boolean, nowMs: number): Roles => ({
  kind,
  keepsAll,
  sights: newSights(),
  doubts: new Map(),
  chosen: new Map(),
  givenUp: new Map(),
  placing: newPlacing(nowMs),
  sides: newSidesSeen(nowMs),
  inFlightMs: undefined,
})

type Members = {
  readonly voters: readonly string[]
  readonly votersOutgoing: readonly string[]
  readonly learners: readonly string[]
}

export type Event =
  | {
      readonly kind: 'look'
      readonly nowMs: number
      /** The leader's member id. */
      readonly self: string
      readonly members: Members
      /** One entry for each admitted member, reachable or not, and for each other peer that has answered the leader. */
      readonly candidates: readonly Candidate[]
    }
  /** The configuration change or leadership transfer has succeeded, or was refused. */
  | { readonly kind: 'ended' }

export type Look = Extract<Event, { kind: 'look' }>

export type Plan = {
  readonly look: Look
  readonly target: Target
  readonly byMember: ReadonlyMap<string, Sided>
  /** The non-voters that should become voters, best first, limited to the number of open seats. */
  readonly coming: readonly Candidate[]
  /** Voters to replace now, the most urgent first. */
  readonly going: readonly string[]
  /** The target number of voters minus the current number. */
  readonly growth: number
  /** The number of learners to keep: all with `keepsAll`, one beside a sole voter, and otherwise none. */
  readonly learners: number
}

export function planOf(roles: Roles, look: Look): Plan {
  const { nowMs, members } = look
  if (roles.kind === 'mesh') lookAtSides(roles.sides, look.candidates, nowMs)
  const sides = minorSides(roles.sides.inForce)
  const isVoter = new Set(members.voters)
  const isUsable = (each: Candidate): boolean =>
    isVoter.has(each.member) ? reasonToReplace(roles, each, nowMs) === undefined : isReady(roles, each, look)
  const withIdle = roles.kind === 'mesh' ? withIdleMetered : withIdleWitnesses
  const candidates = withIdle(look.candidates, isUsable).map((each): Sided => {
    const side = sides.get(each.site)
    return side === undefined ? each : { ...each, side }
  })
  const byMember = new Map(candidates.map((each) => [each.member, each]))
  forget(roles, look, byMember)
  const eligible = candidates.filter(mayVote)
  const target = targetOf(roles.kind, eligible, new Set(sides.values()))
  const usable = eligible.filter(isUsable)
  // The scores are computed only once, because each score reads the candidate's round trips to all other candidates.
  const points = new Map(
    eligible.map((each) => [each.member, pointsOf(roles, each, eligible, isVoter, nowMs)]),
  )
  const wanted = best(usable, points, target).map(({ member }) => member)
  // Current voters fill the remaining seats, because a voter that is unreachable, or one too many in its site, is
  // better than one voter less.
  for (const member of incumbents(roles, look, byMember, eligible)) {
    if (wanted.length < target.voters && !wanted.includes(member)) wanted.push(member)
  }
  if (wanted.length % 2 === 0) wanted.pop()

  const out = members.voters.filter((member) => !wanted.includes(member))
  const all = wanted.filter((member) => !isVoter.has(member)).flatMap((member) => byMember.get(member) ?? [])
  const going = replaceable(roles, look, byMember, out, wanted, target)
  const growth = wanted.length - members.voters.length
  const isEarly =
    growth > 0 && going.length === 0 && isSoonBetter(roles, look, eligible, points, target, wanted)
  const coming = isEarly ? [] : all.slice(0, Math.max(0, going.length + growth))
  const learners = roles.keepsAll ? Infinity : wanted.length === 1 ? 1 : 0
  return { look, target, byMember, coming, going, growth, learners }
}

/**
 * Returns the candidates with `noVote` set on metered peers, as long as any other peer can vote. Voting causes more
 * traffic than everything else that a metered peer sends.
 */
function withIdleMetered(
  candidates: readonly Candidate[],
  isUsable: (candidate: Candidate) => boolean,
): readonly Candidate[] {
  if (!candidates.some((each) => each.metered !== true && mayVote(each) && isUsable(each))) return candidates
  return candidates.map((each) => (each.metered === true ? { ...each, noVote: true } : each))
}

/**
 * Whether peers that have just appeared would be chosen as voters if they stay. A growing group waits for them.
 * Otherwise it would add a second voter in a site, and replace it a minute later. It does not wait for peers that were
 * lost before.
 */
function isSoonBetter(
  roles: Roles,
  look: Look,
  eligible: readonly Candidate[],
  points: ReadonlyMap<string, number>,
  target: Target,
  wanted: readonly string[],
): boolean {
  const { nowMs, members } = look
  const isVoter = new Set(members.voters)
  const hopeful = eligible.filter(
    (each) =>
      wanted.includes(each.member) ||
      isReady(roles, each, look) ||
      (each.reachable && !each.leaving && isNew(roles, each, nowMs)),
  )
  return best(hopeful, points, target).some(
    (each) => !isVoter.has(each.member) && !isReady(roles, each, look),
  )
}

const isNew = ({ sights, givenUp }: Roles, { member }: Candidate, nowMs: number): boolean =>
  lossesOf(sights, member, nowMs) === 0 && !givenUp.has(member)

/** Drops the state kept about members that have left, or have gained or lost their vote. */
function forget(
  { chosen, doubts, givenUp }: Roles,
  look: Look,
  byMember: ReadonlyMap<string, Candidate>,
): void {
  const { voters } = look.members
  for (const member of chosen.keys())
    if (!byMember.has(member) || voters.includes(member)) chosen.delete(member)
  for (const member of givenUp.keys()) if (!byMember.has(member)) givenUp.delete(member)
  for (const member of doubts.keys()) if (!voters.includes(member)) doubts.delete(member)
}

/** Returns the reason why a voter must be replaced whatever the alternatives are, or undefined if it may stay. */
function reasonToReplace(roles: Roles, candidate: Candidate | undefined, nowMs: number): Why | undefined {
  if (candidate === undefined) return 'removed'
  if (candidate.draining || candidate.leaving) return 'draining'
  if (candidate.noVote) return 'no-vote'
  const lost = !candidate.reachable && stableMs(roles.sights, candidate.member, nowMs) >= REPLACE_MS
  return lost ? 'lost' : undefined
}

/**
 * Returns whether a non-voter may be chosen to vote. Each earlier outage doubles the time for which it must have been
 * reachable.
 */
function isReady(
  { sights, givenUp }: Roles,
  { member, reachable, leaving }: Candidate,
  { candidates, members, nowMs }: Look,
): boolean {
  if (!reachable || leaving || (givenUp.get(member)?.untilMs ?? 0) > nowMs) return false
  const isUrgent = members.voters.length < 3 && candidates.some(({ witness }) => witness !== undefined)
  const neededMs = isUrgent ? WITNESS_STABLE_MS : STABLE_MS * 2 ** lossesOf(sights, member, nowMs)
  return stableMs(sights, member, nowMs) >= neededMs
}

function pointsOf(
  roles: Roles,
  candidate: Candidate,
  pool: readonly Candidate[],
  isVoter: ReadonlySet<string>,
  nowMs: number,
): number {
  const { member } = candidate
  const ahead = isVoter.has(member) ? INCUMBENT_POINTS : roles.chosen.has(member) ? CHOSEN_POINTS : 0
  return scoreOf(candidate, pool, lossesOf(roles.sights, member, nowMs)) + ahead
}

const best = (from: readonly Candidate[], points: ReadonlyMap<string, number>, target: Target): Scored[] =>
  choose(
    from.map((each) => ({ ...each, points: points.get(each.member) ?? 0 })),
    target,
  )

/** Returns the voters that may stay while there is no replacement, reachable voters first. */
function incumbents(
  roles: Roles,
  look: Look,
  byMember: ReadonlyMap<string, Candidate>,
  eligible: readonly Candidate[],
): string[] {
  const last = (member: string): number => {
    const why = reasonToReplace(roles, byMember.get(member), look.nowMs)
    return why === undefined ? 0 : byMember.get(member)?.reachable === true ? 1 : 2
  }
  return look.members.voters
    .filter((member) => eligible.some((each) => each.member === member))
    .toSorted((a, b) => last(a) - last(b) || (a < b ? -1 : 1))
}

/** Returns the unwanted voters whose reason for replacement has lasted long enough, the most urgent first. */
function replaceable(
  roles: Roles,
  look: Look,
  byMember: ReadonlyMap<string, Sided>,
  out: readonly string[],
  wanted: readonly string[],
  target: Target,
): string[] {
  const { nowMs, members } = look
  const places = (list: readonly string[]): Sided[] => list.flatMap((member) => byMember.get(member) ?? [])
  const wider = out.length > 0 && isWider(places(wanted), places(members.voters), target)
  const less = wanted.length < members.voters.length
  // When the group has too many voters, the timer for removing one carries over to whichever voter is unwanted now,
  // because among equal voters a different voter may score worst in each step.
  const surplusMs: number[] = []
  for (const [member, { why, sinceMs }] of roles.doubts) {
    if (out.includes(member)) continue
    if (why === 'surplus') surplusMs.push(sinceMs)
    roles.doubts.delete(member)
  }
  for (const member of out) {
    const why =
      reasonToReplace(roles, byMember.get(member), nowMs) ?? (less ? 'surplus' : wider ? 'spread' : 'score')
    if (roles.doubts.get(member)?.why === why) continue
    const sinceMs = why === 'surplus' ? (surplusMs.shift() ?? nowMs) : nowMs
    roles.doubts.set(member, { why, sinceMs })
  }
  const whyOf = (member: string): Why => roles.doubts.get(member)?.why ?? 'score'
  return out
    .filter((member) => nowMs - (roles.doubts.get(member)?.sinceMs ?? nowMs) >= TIMEOUT_MS[whyOf(member)])
    .toSorted((a, b) => RANK.indexOf(whyOf(a)) - RANK.indexOf(whyOf(b)) || (a < b ? -1 : 1))
}

function isWider(after: readonly Sided[], before: readonly Sided[], { caps }: Target): boolean {
  if (excessOf(after, caps) < excessOf(before, caps)) return true
  return (['site', 'uplink'] as const).some((by) => {
    const names = (list: readonly Sided[]): number => countOf(list, by).size
    return mostOf(after, by) < mostOf(before, by) || names(after) > names(before)
  })
}
