/**
 * The leader of a group selects its voters and its successor, as a pure core. `step(roles, event)` returns at most one
 * effect: a configuration change or a leadership transfer. The next effect comes after that one has ended.
 *
 *   spare ──chosen, stable for STABLE_MS──▶ learner ──caught up──▶ voter, in one change with the voter that it replaces
 *                                              └── not within CATCH_UP_MS ──▶ spare, not chosen again for a while
 *   voter ──lost for REPLACE_MS, draining, removed, or worse for long──▶ replaced; a leader transfers leadership first
 *
 * Each step compares the voters that there should be (targets.ts) with those that there are. The only memory of a plan
 * is which learners were chosen, so a failed change or a new leader costs one more step.
 *
 * Invariants: a voter leaves only in the change that adds its replacement, unless the target is smaller, or the mesh
 * has removed the peer. After each change the reachable voters are a majority. No change puts a majority behind one
 * site or uplink that had none before, if the target allows better (`Target.caps`).
 */
import type { ConfigurationChange } from '../raft/types.ts'
import { backoffMs } from '../tasks.ts'
import type { Candidate } from './candidate.ts'
import { type Event, type Plan, planOf, type Roles } from './plan.ts'
import { type Placing, placeLeader } from './leader-placement.ts'
import { observe } from './candidate-stability.ts'
import { excessOf, mostOf } from './spread.ts'
import type { Sided } from './targets.ts'

/**
 * A learner that has not caught up with the log within this time is replaced. The largest snapshot takes as long at 10
 * Mbit/s.
 */
export const CATCH_UP_MS = 120_000
/** The backoff before a learner that failed to catch up is chosen again. It doubles with each failure. */
const GIVEN_UP_MS = { min: 60_000, max: 3_600_000 }
/** After this time a membership change or leadership transfer counts as ended, even if no result was reported. */
const IN_FLIGHT_MS = 10_000
/** The most membership changes in one log entry. The Raft core accepts 14, two for each voter. */
const CHANGES_MAX = 14

export type Effect =
  | { readonly kind: 'change'; readonly why: string; readonly change: ConfigurationChange }
  | { readonly kind: 'transfer'; readonly why: string; readonly to: string }

export function step(roles: Roles, event: Event): Effect[] {
  if (event.kind === 'ended') {
    roles.inFlightMs = undefined
    return []
  }
  const { nowMs, candidates, members } = event
  observe(roles.sights, candidates, nowMs)
  if (members.votersOutgoing.length > 0) return []
  if (roles.inFlightMs !== undefined && nowMs - roles.inFlightMs < IN_FLIGHT_MS) return []
  const plan = planOf(roles, event)
  const effect =
    transferBeforeLeaving(roles, plan) ??
    replace(roles, plan) ??
    addLearners(roles, plan) ??
    adjustLearners(roles, plan) ??
    place(roles, plan)
  if (effect === undefined) return []
  roles.inFlightMs = nowMs
  return [effect]
}

/**
 * Transfers leadership before the leader loses its vote, drains or stops. A witness in another site transfers
 * leadership at once.
 */
function transferBeforeLeaving(roles: Roles, { look, going, byMember }: Plan): Effect | undefined {
  const { self, members, nowMs } = look
  const own = byMember.get(self)
  const isRemote = own?.witness === 'remote'
  if (!going.includes(self) && own?.leaving !== true && !isRemote) return undefined
  const able = members.voters
    .flatMap((member) => byMember.get(member) ?? [])
    .filter((each) => each.member !== self && each.reachable && each.caughtUp && each.witness !== 'remote')
  const staying = able.filter((each) => !each.draining && !each.leaving && !each.noVote)
  // A draining peer of the site is a better leader than a witness in another site.
  const heirs = isRemote && staying.length === 0 ? able.filter(({ leaving }) => !leaving) : staying
  const heir = nextHeir(roles.placing, heirs, going, nowMs)
  if (heir === undefined) return undefined
  return {
    kind: 'transfer',
    to: heir,
    why: isRemote ? 'witness' : (roles.doubts.get(self)?.why ?? 'draining'),
  }
}

/**
 * Chooses the target of a leadership transfer. It prefers voters that will keep their vote, and then the voter that was
 * tried least recently.
 */
function nextHeir(
  placing: Placing,
  heirs: readonly Candidate[],
  going: readonly string[],
  nowMs: number,
): string | undefined {
  const tried = (member: string): number => placing.tried.get(member) ?? 0
  const [heir] = heirs
    .map(({ member }) => member)
    .toSorted(
      (a, b) =>
        Number(going.includes(a)) - Number(going.includes(b)) || tried(a) - tried(b) || (a < b ? -1 : 1),
    )
  if (heir !== undefined) placing.tried.set(heir, nowMs)
  return heir
}

/**
 * Returns one change that promotes the learners that have caught up and demotes or removes the voters that they
 * replace.
 */
function replace(roles: Roles, plan: Plan): Effect | undefined {
  const { look, coming, growth } = plan
  const { self, members } = look
  // A leader keeps its vote until it has transferred leadership, if necessary to its own replacement.
  const going = plan.going.filter((member) => member !== self)
  const ready = coming.filter(({ member, caughtUp }) => caughtUp && members.learners.includes(member))
  const standsIn = plan.going.includes(self) && members.voters.length === 1
  const tries: (readonly [come: number, go: number])[] =
    ready.length === coming.length
      ? [[ready.length, standsIn ? 0 : Math.min(going.length, ready.length - growth)]]
      : []
  for (let pairs = Math.min(ready.length, going.length); pairs > 0; pairs--) tries.push([pairs, pairs])
  for (const [come, go] of tries) {
    const effect = swap(roles, plan, ready.slice(0, come), going.slice(0, go), standsIn)
    if (effect !== undefined) return effect
  }
  return undefined
}

function swap(
  roles: Roles,
  { look, target, byMember, learners }: Plan,
  come: readonly Candidate[],
  go: readonly string[],
  standsIn: boolean,
): Effect | undefined {
  const { voters } = look.members
  if (come.length + go.length === 0) return undefined
  const after = [...voters.filter((member) => !go.includes(member)), ...come.map(({ member }) => member)]
  const mustGo = go.every((member) => roles.doubts.get(member)?.why === 'removed')
  if (after.length % 2 === 0 && !standsIn && !mustGo) return undefined
  const live = after.filter((member) => member === look.self || byMember.get(member)?.reachable === true)
  if (live.length * 2 <= after.length) return undefined
  const places = (list: readonly string[]): Sided[] => list.flatMap((member) => byMember.get(member) ?? [])
  const worse =
    excessOf(places(after), target.caps) > excessOf(places(voters), target.caps) ||
    (['site', 'uplink'] as const).some(
      (by) => mostOf(places(after), by) > Math.max(target.caps[by], mostOf(places(voters), by)),
    )
  if (worse) return undefined
  const stays = (member: string): boolean => byMember.has(member) && learners > 0
  return change(
    why('vote', [...come.map(({ member }) => `+${member}`), ...go.map((member) => `-${member}`)]),
    [
      ...come.map(({ member }) => ({ kind: 'add-node' as const, peer: member })),
      ...go.map((member) => ({
        kind: stays(member) ? ('add-learner-node' as const) : ('remove-node' as const),
        peer: member,
      })),
    ],
  )
}

/** Adds future voters as learners first, and gives up on a learner that does not catch up in time. */
function addLearners(roles: Roles, { look, coming }: Plan): Effect | undefined {
  const { nowMs, members } = look
  for (const { member, caughtUp } of coming) {
    const sinceMs = roles.chosen.get(member)
    if (sinceMs === undefined) roles.chosen.set(member, nowMs)
    else if (!caughtUp && nowMs - sinceMs >= CATCH_UP_MS) giveUp(roles, member, nowMs)
  }
  for (const member of roles.chosen.keys())
    if (!coming.some((each) => each.member === member)) roles.chosen.delete(member)
  const missing = coming.filter(
    ({ member }) => roles.chosen.has(member) && !members.learners.includes(member),
  )
  return missing.length === 0 ? undefined : learn(missing.map(({ member }) => member))
}

function giveUp({ chosen, givenUp }: Roles, member: string, nowMs: number): void {
  chosen.delete(member)
  const times = (givenUp.get(member)?.times ?? 0) + 1
  const forMs = backoffMs(GIVEN_UP_MS.min, GIVEN_UP_MS.max, times - 1)
  givenUp.set(member, { times, untilMs: nowMs + forMs })
}

/**
 * Removes learners that are not needed, and adds those that are: the second of two hosts, and all peers where learners
 * are kept. A witness in another site follows the log without heartbeats while it has no vote.
 */
function adjustLearners(roles: Roles, { look, byMember, learners }: Plan): Effect | undefined {
  const { members, candidates } = look
  // A learner receives heartbeats and must be able to take over the vote, so unreachable, metered and `noVote` peers
  // rank last.
  const unfitness = ({ member, metered, noVote, reachable }: Candidate): number =>
    !reachable && !members.learners.includes(member) ? 4 : 2 * Number(metered === true) + Number(noVote)
  const others = candidates
    .filter(({ member, witness }) => !members.voters.includes(member) && witness !== 'remote')
    .toSorted(
      (a, b) =>
        (roles.keepsAll ? 0 : unfitness(a) - unfitness(b)) ||
        Number(members.learners.includes(b.member)) - Number(members.learners.includes(a.member)) ||
        Number(b.reachable) - Number(a.reachable) ||
        (a.member < b.member ? -1 : 1),
    )
  const kept = others.slice(0, learners)
  const useless = members.learners.filter(
    (member) =>
      !byMember.has(member) || !(roles.chosen.has(member) || kept.some((each) => each.member === member)),
  )
  if (useless.length > 0) {
    const list = useless.slice(0, CHANGES_MAX)
    return change(
      why('away', list),
      list.map((peer) => ({ kind: 'remove-node', peer })),
    )
  }
  const missing = kept.filter(({ member, reachable }) => reachable && !members.learners.includes(member))
  return missing.length === 0 ? undefined : learn(missing.map(({ member }) => member))
}

function place(roles: Roles, { look, byMember }: Plan): Effect | undefined {
  const voters = look.members.voters.flatMap((member) => byMember.get(member) ?? [])
  const to = placeLeader(roles.placing, look.self, voters, look.nowMs)
  return to === undefined ? undefined : { kind: 'transfer', to, why: 'nearer to the voters' }
}

const learn = (list: readonly string[]): Effect =>
  change(
    why('learn', list.slice(0, CHANGES_MAX)),
    list.slice(0, CHANGES_MAX).map((peer) => ({ kind: 'add-learner-node', peer })),
  )

const change = (text: string, changes: ConfigurationChange['changes']): Effect => ({
  kind: 'change',
  why: text,
  change: { transition: 'implicit', changes },
})

const why = (what: string, members: readonly string[]): string => `${what} ${members.join(' ')}`
