/**
 * When this peer last heard from each member of a group, and what follows from it: how old its state may be, and which
 * voters are missing.
 *
 *   leader     as old as the oldest contact in its freshest majority, itself included
 *   follower   as old as the last contact with the leader
 *
 * Without a leader the state is stale at once, because another majority may be changing it.
 */
import type { Clock } from '../../../protocols/clock.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { ELECTION_TICKS, HEARTBEAT_TICKS, TICK_MS } from '../../../protocols/limits.ts'
import { votersOf } from '../../../protocols/raft/configuration.ts'
import { peerOf } from '../../../protocols/raft/member.ts'
import { committedIndex, isQuorum } from '../../../protocols/raft/quorum.ts'
import type { Configuration } from '../../../protocols/raft/types.ts'
import type { Group } from './group.ts'

/** Two missed heartbeats may be a slow link, the third is none. */
const HEARTBEATS_MISSED_MAX = 3

type Observed = Pick<Group<unknown, never>, 'role' | 'leader' | 'timing' | 'restTicks'> & {
  status(): { readonly configuration: Configuration }
}

export type Freshness = { readonly ageMs: number; readonly stale: boolean }

export class LastContact {
  readonly #self: PeerId
  readonly #group: Observed
  readonly #clock: Clock
  readonly #isReachable: (peer: PeerId) => boolean
  readonly #startedMs: number
  readonly #contactMs = new Map<PeerId, number>()
  /** The pause of the leader at that contact. Silence during it means nothing. */
  readonly #restMs = new Map<PeerId, number>()
  /** When the state was last known to be current. */
  #freshMs: number | undefined
  /** This peer's last two elections. Without a leader it campaigns ever more rarely (timing.ts). */
  #campaignMs: { readonly last: number; readonly before: number | undefined } | undefined

  /** `isReachable`: whether membership and the transport can reach a peer. */
  constructor(self: PeerId, group: Observed, clock: Clock, isReachable: (peer: PeerId) => boolean) {
    this.#self = self
    this.#group = group
    this.#clock = clock
    this.#isReachable = isReachable
    this.#startedMs = clock.nowMs()
  }

  /**
   * A message of the group came. A leader that has lost its majority hears the remaining followers for one more
   * election timeout, so a state may be older than `freshness` says by that much.
   */
  received(from: PeerId): void {
    const nowMs = this.#clock.nowMs()
    this.#contactMs.set(from, nowMs)
    this.#restMs.set(from, this.#group.restTicks * TICK_MS)
    if (this.#group.leader === from || this.#group.role === 'leader') this.#freshMs = nowMs
  }

  /** This peer asks for pre-votes; called once for each voter, all of which answer. */
  campaigned(): void {
    const nowMs = this.#clock.nowMs()
    if (this.#campaignMs?.last !== nowMs) this.#campaignMs = { last: nowMs, before: this.#campaignMs?.last }
  }

  /** Since the last message from a peer; undefined when none came since this peer started. */
  sinceMs(peer: PeerId): number | undefined {
    if (peer === this.#self) return 0
    const contactMs = this.#contactMs.get(peer)
    return contactMs === undefined ? undefined : this.#clock.nowMs() - contactMs
  }

  /** At the leader: whether a voter has missed too many heartbeats. */
  isSilent(peer: PeerId): boolean {
    return this.#silentMs(peer) > HEARTBEATS_MISSED_MAX * this.#heartbeatMs()
  }

  freshness(): Freshness {
    const nowMs = this.#clock.nowMs()
    const { leader, role } = this.#group
    if (role === 'leader') {
      const contactMs = committedIndex(
        this.#group.status().configuration,
        (member) => nowMs - this.#silentMs(peerOf(member)),
      )
      this.#freshMs = Math.max(this.#freshMs ?? 0, contactMs)
      const ageMs = nowMs - contactMs
      return { ageMs: this.#heartbeatMs() < ageMs ? ageMs : 0, stale: false }
    }
    const ageMs = nowMs - (this.#freshMs ?? this.#startedMs)
    // A learner keeps its leader for ever, because it never campaigns.
    const lateMs = ageMs - this.#group.restTicks * TICK_MS
    const stale = leader === '' || lateMs > 2 * this.#electionMs()
    return { ageMs: stale || this.#heartbeatMs() < lateMs ? ageMs : 0, stale }
  }

  /**
   * Voters that cannot be reached, when the others are no quorum; empty when they are one, as far as this peer can
   * tell.
   */
  missing(): PeerId[] {
    const { leader, role } = this.#group
    const { configuration } = this.#group.status()
    const voters = votersOf(configuration).map(peerOf)
    // A leader hears its voters at each heartbeat, a voter without a leader at each of its elections. All other members
    // hear only the leader, and have to go by membership.
    const leads = role === 'leader'
    const timeoutMs = leads ? HEARTBEATS_MISSED_MAX * this.#heartbeatMs() : 1.5 * this.#electionMs()
    const hearsVoters = leads || (leader === '' && voters.includes(this.#self))
    const answersDueMs = leads ? undefined : this.#answersDueMs(timeoutMs)
    const isSilent = (peer: PeerId): boolean =>
      answersDueMs === undefined
        ? this.#silentMs(peer) > timeoutMs
        : this.#clock.nowMs() - this.#silentMs(peer) < answersDueMs
    const missing = voters.filter(
      (peer) => peer !== this.#self && (!this.#isReachable(peer) || (hearsVoters && isSilent(peer))),
    )
    return isQuorum(configuration, (member) => !missing.includes(peerOf(member))) ? [] : missing
  }

  /**
   * The newest election since there was a leader that all reachable voters must have answered by now; undefined before
   * there was one. A voter that was not asked since then is silent for a good reason.
   */
  #answersDueMs(timeoutMs: number): number | undefined {
    const { last, before } = this.#campaignMs ?? {}
    const sinceLeader = (atMs: number | undefined): number | undefined =>
      atMs !== undefined && atMs > (this.#freshMs ?? -1) ? atMs : undefined
    // The time between an election before the last leader and one after it is not how rarely this peer campaigns.
    const previous = sinceLeader(before)
    const waitMs = last === undefined || previous === undefined ? 0 : (last - previous) / 2
    const isDue = last !== undefined && this.#clock.nowMs() - last > Math.max(timeoutMs, waitMs)
    return isDue ? sinceLeader(last) : previous
  }

  #silentMs(peer: PeerId): number {
    const sinceMs = this.sinceMs(peer) ?? this.#clock.nowMs() - this.#startedMs
    return this.#group.role === 'leader' ? Math.max(0, sinceMs - (this.#restMs.get(peer) ?? 0)) : sinceMs
  }

  #heartbeatMs(): number {
    return (this.#group.timing?.heartbeatTicks ?? HEARTBEAT_TICKS) * TICK_MS
  }

  #electionMs(): number {
    return (this.#group.timing?.electionTicks ?? ELECTION_TICKS) * TICK_MS
  }
}
