/**
 * Adapts the heartbeat interval and election timeout of one group on this peer. The leader measures the round trip of
 * each heartbeat, and proposes another timing when its links need it.
 *
 * That needs a leader, but a timeout that is shorter than the round trips leaves the group without one: votes arrive
 * too late, or the winner steps down because a majority has not answered it in time. So a member lengthens its own
 * election timeout while it has no leader. A leader that steps down again soon does not end that wait.
 *
 * protocols/raft/timing.ts computes both timings.
 */
import type { Clock } from '../../../protocols/clock.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { votersOf } from '../../../protocols/raft/configuration.ts'
import type { Timing } from '../../../protocols/raft/envelope.ts'
import { type MemberId, peerOf } from '../../../protocols/raft/member.ts'
import type { Message } from '../../../protocols/raft/messages.ts'
import {
  afterNeedlessElection,
  DEFAULT_TIMING,
  hasLasted,
  type Least,
  type Measuring,
  newMeasuring,
  patient,
  step,
} from '../../../protocols/raft/timing.ts'
import type { Group } from './group.ts'

type Timed = Pick<
  Group<unknown, never>,
  'member' | 'role' | 'leader' | 'status' | 'timing' | 'pace' | 'submit'
> & { readonly restTicks?: number }

/**
 * How long a member keeps longer timeouts under a new leader, which needs a few round trips to get longer timing
 * agreed.
 */
const RELAXED_MS = 30_000
/**
 * A former leader that sends a message within this time after its successor's election had only been slow. This member then asks for a
 * longer election timeout, so that the next such delay causes no election.
 */
const STALL_MS = 5_000
/** The most unanswered heartbeats tracked for one member. Beyond that, the oldest counts as lost. */
const UNANSWERED_MAX = 64
/**
 * Round trips to a witness in another site are capped at this value. The witness's late answers start no election while
 * the hosts hear each other, and must not lengthen the election that a guest waits for when its standby dies.
 */
const WITNESS_RTT_MS_MAX = 400
/**
 * The initial timing of a site with synchronous copies, which suits round trips of 300 ms. Adapting from the default
 * would take minutes, during which guests would wait for slow elections.
 */
const FAILOVER_TIMING: Timing = { heartbeatTicks: 24, electionTicks: 80, staggerTicks: 32 }

/** The facts about failover that affect the timing of a site's group. */
export type Failover = {
  /** The voter that belongs to another site. */
  readonly remoteWitness: PeerId | undefined
  /** Returns whether any VM of the site has a synchronous copy. */
  hasPairs(): boolean
}

export class GroupTiming {
  readonly #group: Timed
  readonly #clock: Clock
  readonly #failover: () => Failover | undefined
  /** When each unanswered heartbeat was sent, by its number. */
  readonly #sentMs = new Map<MemberId, Map<number, number>>()
  /** The round-trip measurements, which exist only while this peer leads. */
  #measuring: Measuring | undefined
  #hasLeader = false
  /** When `#hasLeader` last changed. */
  #sinceMs: number
  /** When the group lost its leader. Leaders that stepped down soon after their election are not counted. */
  #leaderLostMs: number
  /** The longer timing with which the last election was won, and the agreed timing that was too short for it. */
  #relaxed: { readonly agreed: Timing; readonly timing: Timing } | undefined
  /**
   * The last leader and when it stopped leading, to detect needless elections. It is cleared if that leader disconnects
   * or hands over.
   */
  #led: { readonly peer: PeerId; readonly term: number; endedMs?: number } | undefined
  /**
   * The last term whose leader has disconnected or handed over. The group names that leader until the next election,
   * which must not count as needless.
   */
  #excusedTerm: number | undefined
  #least: Least | undefined
  /** The heartbeat interval and election timeout that the Raft core currently uses. */
  #current: Timing = DEFAULT_TIMING

  constructor(group: Timed, clock: Clock, failover: () => Failover | undefined = () => undefined) {
    this.#failover = failover
    this.#group = group
    this.#clock = clock
    this.#sinceMs = this.#leaderLostMs = clock.nowMs()
  }

  sent(message: Message, isConnected: boolean): void {
    if (isHandover(message)) this.#noteHandover()
    // A heartbeat that waits for a connection is not timed, because its delay says nothing about the link.
    if (message.kind !== 'MsgHeartbeat' || !isConnected) return
    const sentMs = this.#sentMs.get(message.to) ?? new Map<number, number>()
    sentMs.set(message.beat, this.#clock.nowMs())
    const [oldest] = sentMs.keys()
    if (sentMs.size > UNANSWERED_MAX && oldest !== undefined) sentMs.delete(oldest)
    this.#sentMs.set(message.to, sentMs)
  }

  received(message: Message): void {
    if (isHandover(message)) this.#noteHandover()
    this.#noteReturn(peerOf(message.from))
    if (message.kind !== 'MsgHeartbeatResp' || this.#measuring === undefined) return
    const { from, beat } = message
    const beats = this.#sentMs.get(from)
    const sentMs = beats?.get(beat)
    if (beats === undefined || sentMs === undefined) return
    // Answers arrive in order, so earlier unanswered heartbeats are lost.
    for (const each of beats.keys()) if (each <= beat) beats.delete(each)
    const mostMs = peerOf(from) === this.#failover()?.remoteWitness ? WITNESS_RTT_MS_MAX : Infinity
    step(this.#measuring, {
      kind: 'round-trip',
      member: from,
      ms: Math.min(this.#clock.nowMs() - sentMs, mostMs),
    })
  }

  disconnected(peer: PeerId): void {
    // An election after a disconnect is justified, and so does not lengthen the election timeout. That includes a
    // leader that steps down because it has lost a follower.
    if (this.#led?.peer === peer || this.#led?.peer === peerOf(this.#group.member)) this.#excuseElection()
    for (const member of this.#sentMs.keys()) if (peerOf(member) === peer) this.#sentMs.delete(member)
  }

  /**
   * Recomputes this member's timing. It is called a few times a second, and when the leader or the agreed timing has
   * changed.
   */
  update(): void {
    const agreed = this.#group.timing ?? DEFAULT_TIMING
    const nowMs = this.#clock.nowMs()
    this.#noteLeader(agreed, nowMs)
    this.#noteSuccessor(nowMs)
    const timing = this.#timing(agreed, nowMs)
    if (!isSame(timing, this.#current)) {
      this.#current = timing
      this.#group.pace(timing)
    }
    if (this.#group.role === 'leader') return this.#adapt(agreed, nowMs)
    this.#measuring = undefined
    this.#sentMs.clear()
  }

  #noteLeader(agreed: Timing, nowMs: number): void {
    const hasLeader = this.#group.role === 'leader' || this.#group.leader !== ''
    if (hasLeader === this.#hasLeader) return
    const isRelaxed = this.#current.electionTicks > agreed.electionTicks
    if (hasLeader) this.#relaxed = isRelaxed ? { agreed, timing: this.#current } : undefined
    else if (hasLasted(this.#current, nowMs - this.#sinceMs)) this.#leaderLostMs = nowMs
    this.#hasLeader = hasLeader
    this.#sinceMs = nowMs
  }

  #noteSuccessor(nowMs: number): void {
    const { leader } = this.#group
    const led = this.#led
    if (led !== undefined && led.peer !== leader) led.endedMs ??= nowMs
    const isOver = led === undefined || nowMs - (led.endedMs ?? nowMs) > STALL_MS
    if (isOver) {
      const { term } = this.#group.status()
      this.#led = leader === '' || term === this.#excusedTerm ? undefined : { peer: leader, term }
    } else if (leader !== '') this.#noteReturn(peerOf(this.#group.member))
  }

  /** A leader that hands over has not failed, however briefly it has led, so the wait for a leader begins anew. */
  #noteHandover(): void {
    this.#leaderLostMs = this.#clock.nowMs()
    this.#excuseElection()
  }

  #excuseElection(): void {
    this.#excusedTerm = this.#led?.term ?? this.#excusedTerm
    this.#led = undefined
  }

  /**
   * Handles a sign of life from `peer`. If it has only just been replaced as leader, the election was needless, and the
   * minimum timeout is raised.
   */
  #noteReturn(peer: PeerId): void {
    if (this.#led?.peer !== peer) return
    const { endedMs, term } = this.#led
    const nowMs = this.#clock.nowMs()
    if (endedMs === undefined || nowMs - endedMs > STALL_MS) return
    // If the term is unchanged there was no election: this member only asked for votes, and was refused.
    if (this.#group.status().term > term)
      this.#least = afterNeedlessElection(this.#group.timing ?? DEFAULT_TIMING, nowMs)
    this.#led = undefined
  }

  #timing(agreed: Timing, nowMs: number): Timing {
    const isOver = this.#hasLeader && nowMs - this.#sinceMs >= RELAXED_MS
    const isOutdated = this.#relaxed !== undefined && !isSame(this.#relaxed.agreed, agreed)
    if (isOver || isOutdated) this.#relaxed = undefined
    const timing = this.#relaxed?.timing ?? agreed
    if (this.#hasLeader) return timing
    const waiting = patient(agreed, nowMs - this.#leaderLostMs)
    return waiting.electionTicks > timing.electionTicks ? waiting : timing
  }

  #adapt(agreed: Timing, nowMs: number): void {
    this.#measuring ??= newMeasuring(nowMs)
    const voters = votersOf(this.#group.status().configuration)
    const followers = voters.filter((voter) => voter !== this.#group.member)
    // The condition on `nowMs` keeps this leader from proposing a new heartbeat interval and election timeout within
    // the Raft step that elects it.
    const isDefault = this.#group.timing === undefined && nowMs > this.#sinceMs
    const hasPairs = (): boolean => this.#failover()?.hasPairs() === true
    if (isDefault && followers.length >= 2 && hasPairs())
      return this.#group.submit({ kind: 'timing', timing: FAILOVER_TIMING }, () => {})
    const isIdle = (this.#group.restTicks ?? 0) > 0
    for (const effect of step(this.#measuring, {
      kind: 'look',
      nowMs,
      followers,
      agreed,
      isIdle,
      least: this.#least,
      hasPairs,
    }))
      // If the proposal fails, the next update repeats it.
      this.#group.submit({ kind: 'timing', timing: effect.timing }, () => {})
  }
}

const isHandover = (message: Message): boolean =>
  message.kind === 'MsgTimeoutNow' || (message.kind === 'MsgVote' && message.transfer)

const isSame = (a: Timing, b: Timing): boolean =>
  a.heartbeatTicks === b.heartbeatTicks &&
  a.electionTicks === b.electionTicks &&
  a.staggerTicks === b.staggerTicks
