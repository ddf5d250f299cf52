/**
 * Tracks when this peer last heard from each member of a group, and derives how old its state may be, and which voters
 * are missing.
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

/** A voter is silent after this many missed heartbeats. Two may be missed because of a slow link. */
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
  /** For each peer, the leader's idle heartbeat interval at the last contact. Silence for that long is expected. */
  readonly #restMs = new Map<PeerId, number>()
  /** When this peer's copy of the group's replicated state was last known to be current. */
  #freshMs: number | undefined
  /** The times of this peer's last two campaigns. Without a leader it campaigns ever more rarely (timing.ts). */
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
   * Records a Raft message from a peer. A leader that has lost its majority hears the remaining followers for one more
   * election timeout, so a state may be older than `freshness` says by that much.
   */
  received(from: PeerId): void {
    const nowMs = this.#clock.nowMs()
    this.#contactMs.set(from, nowMs)
    this.#restMs.set(from, this.#group.restTicks * TICK_MS)
    if (this.#group.leader === from || this.#group.role === 'leader') this.#freshMs = nowMs
  }

  /** Records that this peer asks for pre-votes, which every reachable voter answers. It is called once for each voter. */
  campaigned(): void {
    const nowMs = this.#clock.nowMs()
    if (this.#campaignMs?.last !== nowMs) this.#campaignMs = { last: nowMs, before: this.#campaignMs?.last }
  }

  /** Returns the time since the last message from a peer, or undefined if none has arrived since this peer started. */
  sinceMs(peer: PeerId): number | undefined {
    if (peer === this.#self) return 0
    const contactMs = this.#contactMs.get(peer)
    return contactMs === undefined ? undefined : this.#clock.nowMs() - contactMs
  }

  /** On the leader, returns whether a voter has missed too many heartbeats. */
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
    // The age of this peer's state is checked even if a leader is known, because a learner never campaigns and so never
    // forgets its leader.
    const lateMs = ageMs - this.#group.restTicks * TICK_MS
    const stale = leader === '' || lateMs > 2 * this.#electionMs()
    return { ageMs: stale || this.#heartbeatMs() < lateMs ? ageMs : 0, stale }
  }

  /**
   * Returns the unreachable voters if the remaining voters are no quorum, as far as this peer can tell. Otherwise
   * returns an empty list.
   */
  missing(): PeerId[] {
    const { leader, role } = this.#group
    const { configuration } = this.#group.status()
    const voters = votersOf(configuration).map(peerOf)
    // A leader hears its voters at each heartbeat, a voter without a leader at each of its elections. All other members
    // hear only the leader, and have to rely on SWIM membership.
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
   * Returns the time of the newest campaign since the loss of the leader whose answers are overdue, or undefined if
   * there is none. A voter counts as silent only if it has not answered since then.
   */
  #answersDueMs(timeoutMs: number): number | undefined {
    const { last, before } = this.#campaignMs ?? {}
    const sinceLeader = (atMs: number | undefined): number | undefined =>
      atMs !== undefined && atMs > (this.#freshMs ?? -1) ? atMs : undefined
    // A campaign from before the last leader is ignored, because it says nothing about the current interval between
    // campaigns.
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
