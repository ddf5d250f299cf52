/**
 * Selects the voters and the leader of each group that this peer leads: the pure code in protocols/roles/ plans, and
 * this file carries out one configuration change or transfer at a time.
 *
 * This file also answers other leaders as a candidate. Before a planned stop it hands over this peer's leadership and
 * votes, as far as another peer can take them:
 *
 *   leads ──the plan transfers leadership──▶ votes ──the leader replaces it, or cannot──▶ has left
 */
import type { Clock } from '../../../protocols/clock.ts'
import { answerOf } from '../../../protocols/codec.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { REQUEST_MS } from '../../../protocols/limits.ts'
import { failed, ok } from '../../../protocols/outcome.ts'
import { isVoter, membersOf } from '../../../protocols/raft/configuration.ts'
import { type MemberId, peerOf } from '../../../protocols/raft/member.ts'
import type { Candidate } from '../../../protocols/roles/candidate.ts'
import { PROTOCOL as ROLES, rolesAnswer, rolesAsk } from '../../../protocols/roles/messages.ts'
import { newRoles, type Roles } from '../../../protocols/roles/plan.ts'
import { type Effect, step } from '../../../protocols/roles/roles.ts'
import type { Side } from '../../../protocols/roles/sides.ts'
import type { Kind } from '../../../protocols/roles/targets.ts'
import type { Transport } from '../../../protocols/transport.ts'
import type { Group } from '../raft/group.ts'
import { Tasks } from '../../base/tasks.ts'
import { type CandidateAnswer, CandidateSurvey, type Knowledge, uplinkOf } from './candidate-survey.ts'

type Selectable = Pick<
  Group<unknown, never>,
  'name' | 'member' | 'role' | 'leader' | 'level' | 'known' | 'offered' | 'status' | 'change' | 'transfer'
>

/** What this peer reports about itself to a leader that chooses voters. */
export type Own = {
  readonly uplink: string
  readonly noVote: boolean
  readonly power: () => 'mains' | 'battery'
}

/**
 * The sites and uplinks of the voters of a group that this peer leads. `sides` are the sets of sites that are likely to
 * be cut off together.
 */
export type VoterPlaces = {
  readonly voters: readonly Pick<Candidate, 'site' | 'uplink'>[]
  readonly sides: readonly Side[]
}

type Ports = { readonly clock: Clock; readonly transport: Transport }

/** How soon a leader reconsiders its group's voters after the mesh's peers or its own group's members have changed. */
const UPDATE_MS = 500
/**
 * How often a leader plans its group's voters while nothing changes. The timeouts that the plan then waits for are ten
 * seconds and more.
 */
const QUIET_MS = 2_000
/**
 * How often a leader plans its group's voters, and asks the candidate voters, while the group is settled
 * (`#isSettled`). A change of voters then waits for minutes anyway.
 */
const SETTLED_MS = 10_000
/** A peer that has been reachable for this long has had its chance to become a voter. */
const SETTLED_AFTER_MS = 60_000
/** The number of entries that a member may lack and still count as caught up. A busy group may have this many in flight. */
const BEHIND_MAX = 256
/** A peer's announcement that it is stopping expires after this time, unless the peer repeats it. */
const LEAVING_MS = 15_000
/**
 * The time limit for handing over this peer's Raft roles before a planned stop: ten slow round trips each for the
 * mesh's group and the site's group.
 */
const HAND_OVER_MS = 5_000
const LEAVE_AGAIN_MS = 100
/** The time that the leader gets to find a replacement voter, enough to ask other peers and get their answers. */
const REPLACE_MS = 1_000
/**
 * A stopping peer gives up handing over its Raft roles if it has had no leader, or no answer from the leader, for this
 * long.
 */
const LEADERLESS_MS = 1_500
/** How soon a leader plans again during joint consensus, which ends within a few round trips. */
const JOINT_UPDATE_MS = 25

export class VoterSelection {
  readonly #selections = new Map<string, GroupSelection>()
  readonly #make: (kind: Kind, group: Selectable) => GroupSelection
  readonly #tasks: Tasks

  constructor(own: Own, knowledge: Knowledge, ports: Ports) {
    this.#tasks = new Tasks(ports.clock)
    this.#make = (kind, group) => new GroupSelection(kind, group, own, knowledge, ports)
    ports.transport.serve(ROLES, {
      request: (from, frame, reply) => {
        const ask = rolesAsk.decode(frame)
        const selection = this.#selections.get(ask.group)
        if (selection === undefined)
          return reply(failed({ code: 'NOT_FOUND', what: 'group', name: ask.group }))
        if (ask.kind === 'candidate') return reply(ok(rolesAnswer.encode(selection.candidate(ask.to))))
        if (peerOf(ask.member) !== from)
          return ports.transport.blame(from, `it leaves in the name of ${ask.member}`)
        reply(ok(rolesAnswer.encode({ kind: 'leaving', ...selection.memberLeaves(ask.member) })))
      },
    })
  }

  start(): void {
    this.#tasks.nowAndEvery(UPDATE_MS, () => {
      for (const each of this.#selections.values()) each.updateIfDue()
    })
  }

  stop(): void {
    this.#tasks.stop()
    for (const each of this.#selections.values()) each.stop()
  }

  /** Registers a group of which this peer may become the leader. */
  add(kind: Kind, group: Selectable): void {
    this.#selections.set(group.name, this.#make(kind, group))
  }

  drop(group: string): void {
    this.#selections.get(group)?.stop()
    this.#selections.delete(group)
  }

  /**
   * On the leader, returns the newest feature level that all reachable non-members know. A peer that has not answered
   * counts as knowing the level `unanswered`.
   */
  knownOutside(group: string, unanswered: number): number {
    return this.#selections.get(group)?.knownOutside(unanswered) ?? 0
  }

  surveyedLevel(group: string, peer: PeerId): number | undefined {
    return this.#selections.get(group)?.surveyedLevel(peer)
  }

  places(group: string): VoterPlaces {
    return this.#selections.get(group)?.places() ?? { voters: [], sides: [] }
  }

  /** Hands over leadership and votes before a planned stop. Calls `done` after HAND_OVER_MS at the latest. */
  handOver(done: () => void): void {
    const leave = (): boolean => {
      if (this.#selections.values().every((each) => each.hasLeft())) return true
      for (const each of this.#selections.values()) each.leave()
      return false
    }
    this.#tasks.until(HAND_OVER_MS, leave, () => done(), LEAVE_AGAIN_MS)
  }
}

/** Selects the voters of one group. */
class GroupSelection {
  readonly group: Selectable
  readonly #kind: Kind
  readonly #own: Own
  readonly #knowledge: Knowledge
  readonly #ports: Ports
  readonly #survey: CandidateSurvey
  /**
   * The state of the planner that selects the Raft group's voters and leader. It exists only while this peer leads the
   * group.
   */
  #roles: Roles | undefined
  /** The members that have announced their stop, with the times of the first and the latest announcement. */
  readonly #leaving = new Map<MemberId, { readonly sinceMs: number; readonly lastMs: number }>()
  readonly #startedMs: number
  /** The inputs and the time of the latest plan for the group's voters. */
  #planned:
    | {
        readonly members: unknown
        readonly admitted: unknown
        readonly lastIndex: number
        readonly atMs: number
      }
    | undefined
  /**
   * The time at which this peer began its own planned stop. The next fields record when the leader last answered, and
   * whether the hand-over is complete.
   */
  #leavesMs: number | undefined
  #answeredMs: number | undefined
  #isAnnouncing = false
  #hasHandedOver = false
  readonly #tasks: Tasks

  constructor(kind: Kind, group: Selectable, own: Own, knowledge: Knowledge, ports: Ports) {
    this.group = group
    this.#kind = kind
    this.#own = own
    this.#knowledge = knowledge
    this.#ports = ports
    this.#tasks = new Tasks(ports.clock)
    this.#startedMs = ports.clock.nowMs()
    this.#survey = new CandidateSurvey(group, knowledge, ports.transport, () => this.#updateSoon())
  }

  stop(): void {
    this.#tasks.stop()
  }

  /**
   * Plans the group's voters and leader again if the inputs have changed or the last plan is old. It is called every
   * UPDATE_MS.
   */
  updateIfDue(): void {
    if (this.group.role !== 'leader') {
      if (this.#planned !== undefined) this.#forget()
      return
    }
    const { configuration: members, lastIndex } = this.group.status()
    const admitted = this.#knowledge.peersOf(this.group.name)
    const nowMs = this.#ports.clock.nowMs()
    const planned = this.#planned
    const isSame = planned?.members === members && planned.admitted === admitted
    // When this peer is the group's only member and the only candidate, a new choice of voters would be the same until
    // the members or the candidates change.
    const isAlone =
      admitted.every(({ peer }) => peer === this.#ports.transport.self) && membersOf(members).length === 1
    if (isSame && (isAlone || nowMs - planned.atMs < QUIET_MS)) return
    const isRecent = isSame && planned.lastIndex === lastIndex && nowMs - planned.atMs < SETTLED_MS
    if (isRecent && this.#isSettled(admitted)) return
    this.#planned = { members, admitted, lastIndex, atMs: nowMs }
    this.update()
  }

  /** Whether no change of voters is in progress or considered, and all admitted peers have long been reachable. */
  #isSettled(admitted: ReturnType<Knowledge['peersOf']>): boolean {
    const roles = this.#roles
    if (roles === undefined || roles.inFlightMs !== undefined) return false
    if (roles.chosen.size + roles.doubts.size > 0) return false
    return admitted.every(({ peer }) => {
      if (peer === this.#ports.transport.self) return true
      const { forMs, reachable } = this.#knowledge.reachability(peer)
      return reachable && forMs >= SETTLED_AFTER_MS
    })
  }

  update(): void {
    if (this.#tasks.isStopped) return
    if (this.group.role !== 'leader') return this.#forget()
    const nowMs = this.#ports.clock.nowMs()
    // All hosts of a site are members of its group, at least as learners. In the mesh's group only candidates are
    // members (node/cluster/raft/log-followers.ts).
    this.#roles ??= newRoles(this.#kind, this.#kind === 'site', nowMs)
    this.#survey.update(nowMs)
    const { configuration: members } = this.group.status()
    if (members.votersOutgoing.length > 0) this.#updateSoon(JOINT_UPDATE_MS)
    const candidates = this.#candidates(nowMs)
    const look = { kind: 'look' as const, nowMs, self: this.group.member, members, candidates }
    for (const effect of step(this.#roles, look)) this.#perform(this.#roles, effect)
  }

  knownOutside(unanswered: number): number {
    return Math.min(...this.#survey.spares().map((peer) => this.surveyedLevel(peer) ?? unanswered))
  }

  surveyedLevel(peer: PeerId): number | undefined {
    return this.#survey.answers.get(peer)?.level
  }

  places(): VoterPlaces {
    const { configuration } = this.group.status()
    const voters = this.#candidates(this.#ports.clock.nowMs()).filter(({ member }) =>
      isVoter(configuration, member),
    )
    return { voters, sides: this.#roles?.sides.inForce ?? [] }
  }

  /** Describes this peer as a candidate for becoming a Raft voter, with its round trips to the peers in `to`. */
  candidate(to: readonly PeerId[]): CandidateAnswer {
    const { clock, transport } = this.#ports
    const rttMs = Object.fromEntries(
      to.flatMap((peer) => {
        const ms = transport.rttMs(peer)
        return ms === undefined ? [] : [[peer, ms]]
      }),
    )
    return {
      kind: 'candidate',
      member: this.group.member,
      uplink: this.#own.uplink,
      uptimeMs: Math.floor(clock.nowMs() - this.#startedMs),
      power: this.#own.power(),
      noVote: this.#own.noVote,
      leaving: this.#leavesMs !== undefined,
      level: this.group.offered,
      rttMs,
    }
  }

  /**
   * Handles a member's announcement of its stop on the leader. Returns whether the member still votes, and whether it
   * will keep its vote.
   */
  memberLeaves(member: MemberId): { votes: boolean; stays: boolean } {
    const { configuration } = this.group.status()
    const votes = isVoter(configuration, member)
    if (this.group.role !== 'leader') return { votes, stays: false }
    const nowMs = this.#ports.clock.nowMs()
    const sinceMs = this.#isLeaving(member, nowMs) ? this.#leaving.get(member)?.sinceMs : undefined
    this.#leaving.set(member, { sinceMs: sinceMs ?? nowMs, lastMs: nowMs })
    this.#updateSoon()
    const roles = this.#roles
    const isChanging = roles === undefined || roles.inFlightMs !== undefined || roles.chosen.size > 0
    const hasNoOther = this.#survey.spares().length === 0 && configuration.learners.length === 0
    const isOver = hasNoOther || (sinceMs !== undefined && nowMs - sinceMs >= REPLACE_MS)
    return { votes, stays: votes && !isChanging && isOver }
  }

  /** Takes the next step of this peer's planned stop. */
  leave(): void {
    const { clock, transport } = this.#ports
    if (this.#leavesMs === undefined) {
      this.#leavesMs = this.#answeredMs = clock.nowMs()
      // The earlier answers of the candidates for voter are discarded, because those peers may be stopping too, and
      // could then take over none of this peer's Raft roles.
      this.#survey.clear()
    }
    const { leader, name, member, role } = this.group
    if (role === 'leader') return this.#updateSoon()
    if (leader === '' || this.#isAnnouncing || this.#hasHandedOver) return
    this.#isAnnouncing = true
    const frame = rolesAsk.encode({ kind: 'leaving', group: name, member })
    transport.request(leader, ROLES, frame, REQUEST_MS, (outcome) => {
      this.#isAnnouncing = false
      const answer = answerOf(rolesAnswer, outcome)
      if (!answer.ok || answer.value.kind !== 'leaving') return
      this.#answeredMs = clock.nowMs()
      this.#hasHandedOver = !answer.value.votes || answer.value.stays
    })
  }

  /** Whether this peer neither leads nor votes any more, or no other peer can take over. */
  hasLeft(): boolean {
    const { configuration } = this.group.status()
    const { member, role } = this.group
    if (!membersOf(configuration).includes(member)) return true
    const { clock, transport } = this.#ports
    const waitedMs = clock.nowMs() - (this.#answeredMs ?? Infinity)
    if (role !== 'leader') return this.#hasHandedOver || waitedMs > LEADERLESS_MS
    const others = this.#knowledge.peersOf(this.group.name).filter(({ peer }) => peer !== transport.self)
    if (!others.some(({ peer }) => this.#knowledge.reachability(peer).reachable)) return true
    const heirs = this.#candidates(clock.nowMs()).filter((each) => each.member !== member && each.reachable)
    return (
      waitedMs > LEADERLESS_MS &&
      heirs.every((each) => each.leaving || each.draining || each.noVote || each.witness === 'remote')
    )
  }

  #updateSoon(afterMs = 0): void {
    if (this.group.role === 'leader') this.#tasks.soon('update', afterMs, () => this.update())
  }

  #forget(): void {
    this.#planned = undefined
    this.#roles = undefined
    this.#survey.clear()
    this.#leaving.clear()
  }

  #perform(roles: Roles, effect: Effect): void {
    const ended = (): void => {
      if (this.#roles !== roles) return
      step(roles, { kind: 'ended' })
      this.#updateSoon()
    }
    if (effect.kind === 'transfer') return this.group.transfer(effect.to, ended)
    // After a refusal the regular update plans again. An update at once would propose the same change in a busy loop.
    this.group.change(effect.change, (outcome) => (outcome.ok ? ended() : step(roles, { kind: 'ended' })))
  }

  #candidates(nowMs: number): Candidate[] {
    const { answers } = this.#survey
    const { self } = this.#ports.transport
    const { configuration, progress, lastIndex } = this.group.status()
    const progressOf = new Map(progress.map((each) => [each.peer, each]))
    const admitted = new Map(this.#knowledge.peersOf(this.group.name).map((each) => [each.peer, each]))
    const memberIds = new Map(membersOf(configuration).map((member) => [peerOf(member), member]))
    const found: Candidate[] = []
    for (const peer of new Set([...memberIds.keys(), ...answers.keys(), self])) {
      if (this.#knowledge.isRemoved(peer)) continue
      const isSelf = peer === self
      const answer = isSelf ? this.candidate(this.#survey.pool()) : answers.get(peer)
      const member = answer?.member ?? memberIds.get(peer)
      if (member === undefined) continue
      // A former witness hands its vote over instead of being removed at once: if a host has just died, the two voters
      // that would be left have no majority.
      const isOutsider = this.#knowledge.isOutsider(this.group.name, peer)
      if (isOutsider && !isVoter(configuration, member)) continue
      const isResting = this.#knowledge.isResting(this.group.name, peer)
      // A sleeping host is not kept as a learner of the mesh's group, because its heartbeats would cross sites for
      // nothing.
      if (isResting && this.#kind === 'mesh' && !isVoter(configuration, member)) continue
      const known = admitted.get(peer)
      const { state, match, recentActive, level } = progressOf.get(member) ?? NO_PROGRESS
      const seen = isSelf
        ? { reachable: true, forMs: nowMs - this.#startedMs }
        : this.#knowledge.reachability(peer)
      const isReachable = seen.reachable || recentActive
      // A distant learner's feature level is taken from its survey answer. Heartbeats bring no level if the round trip
      // exceeds the election timeout, and the timing adapts only to voters.
      const isFarLearner = level === 0 && recentActive && !isVoter(configuration, member)
      // A member that cannot apply the group's entries must neither vote nor lead.
      const canApply = (isFarLearner ? (answer?.level ?? 0) : level) >= this.group.level
      const site = known?.site ?? ''
      found.push({
        member,
        peer,
        site,
        uplink: uplinkOf(answer?.uplink ?? '', site),
        uptimeMs: answer?.uptimeMs ?? 0,
        // A non-voter counts as reachable only after it has answered, because it may be configured not to vote.
        reachable: isReachable && (answer !== undefined || isVoter(configuration, member)),
        standingMs: seen.forMs,
        power: answer?.power ?? 'mains',
        rttMs: answer?.rttMs ?? {},
        noVote: answer?.noVote ?? false,
        metered: known?.metered,
        draining: known?.draining === true || isResting || isOutsider,
        leaving: answer?.leaving === true || this.#isLeaving(member, nowMs),
        witness: isOutsider ? 'remote' : this.#knowledge.witness(this.group.name, peer),
        caughtUp:
          isSelf || (isReachable && canApply && state === 'replicate' && match + BEHIND_MAX >= lastIndex),
      })
    }
    return found
  }

  #isLeaving(member: MemberId, nowMs: number): boolean {
    const lastMs = this.#leaving.get(member)?.lastMs
    return lastMs !== undefined && nowMs - lastMs < LEAVING_MS
  }
}

const NO_PROGRESS = { state: 'probe', match: 0, recentActive: false, level: 0 } as const
