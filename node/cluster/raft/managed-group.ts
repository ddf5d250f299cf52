/**
 * A Raft group with what every group needs around it: a client session, adaptive timeouts, and the feature level. The
 * mesh's group, this site's group and the copies of other sites' groups are all of this class, so each of them can
 * lead.
 *
 *   a message arrives   its round trip is measured, the group steps, and the time of the last contact is kept
 *   update()            the leader adapts the timing to its links, and raises the feature level when all members know more
 *   propose()           the client session retries until the leader, here or elsewhere, has answered; below the baseline of
 *                       feature levels, most commands are held first
 */
import type { Clock, Dice } from '../../../protocols/clock.ts'
import type { Codec } from '../../../protocols/codec.ts'
import { describeFailure, type Failure } from '../../../protocols/errors.ts'
import { BASELINE_LEVEL } from '../../../protocols/features.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { BASELINE_SILENCE_MS, FOLLOW_ADRIFT_MS, PROPOSE_MS } from '../../../protocols/limits.ts'
import { type Done, failed, type Outcome } from '../../../protocols/outcome.ts'
import { votersOf } from '../../../protocols/raft/configuration.ts'
import type { Asked, Machine } from '../../../protocols/raft/envelope.ts'
import { type MemberId, memberOf, peerOf } from '../../../protocols/raft/member.ts'
import { type Message, PROTOCOL as RAFT } from '../../../protocols/raft/messages.ts'
import type { Transport } from '../../../protocols/transport.ts'
import { wasReplaced } from '../../../storage/raft-salvage.ts'
import type { Store } from '../../../storage/store.ts'
import { type Recovering, silentIn } from '../../state/recovery.ts'
import { BaselineHold } from './baseline-hold.ts'
import { ClientSession } from './client-session.ts'
import { Detours } from './detours.ts'
import { GroupFeatureLevel } from './feature-level.ts'
import { Group, type GroupTerms } from './group.ts'
import { type Freshness, LastContact } from './last-contact.ts'
import { requestLeader, type Route } from './leader-requests.ts'
import { type Failover, GroupTiming } from './timing.ts'
import { describeHalt } from './open-log.ts'
import type { Events } from '../../base/events/event-log.ts'
import { encode, type Headers } from '../../../protocols/raft/short-heartbeats.ts'
import { GroupRest } from './rest.ts'

export type ManagedPorts = {
  readonly clock: Clock
  readonly dice: Dice
  readonly store: Store
  readonly transport: Transport
  readonly events: Events
}

export type ManagedTerms<State, Command> = GroupTerms<State> & {
  /** Returns a command as the group can take it below the baseline, or undefined if it must wait. By default all wait. */
  readonly belowBaseline?: (command: Command, level: number) => Command | undefined
}

/** A group of any kind, for code that manages several. */
export type AnyGroup = ManagedGroup<Recovering, unknown>

/** The queries and callbacks that connect a group to the rest of its peer. */
export type Dependencies = {
  /** Whether membership and the transport can reach a peer. */
  readonly isReachable: (peer: PeerId) => boolean
  readonly nameOf: (peer: PeerId) => string
  /** Whether other peers may learn of this peer's log of the group. */
  maySend(group: string): boolean
  /** How old the group's replicated state is, as reported by the peer from which this peer gets the log. */
  followedMs(group: string): number
  /**
   * On the leader, returns the newest feature level known to all reachable peers that follow the log without being
   * members. A peer that has not answered counts as knowing the level `unanswered`.
   */
  knownOutside(group: string, unanswered: number): number
  /** Returns the feature level in a peer's last answer to the survey of voters. Only the leader knows it. */
  surveyedLevel?(group: string, peer: PeerId): number | undefined
  /** On the leader, returns whether heartbeats may slow down while the group is idle. */
  mayRest?(group: string): boolean
  /** The cache of heartbeat headers, shared by all groups of this peer. */
  readonly headers: Headers
  /** Sends requests with a timeout that is extended while a slow leader shows signs of life. */
  readonly patience: Pick<Transport, 'request'>
  /** Returns the failover facts that affect a site group's timing, or undefined for the mesh's group. */
  failover?(group: string): Failover | undefined
  /** Called when entries were applied, or when the role or the leader has changed. */
  moved(group: string): void
  /** Called when the group's leader changes or is lost, or when this peer's role changes. */
  leaderChanged(group: string): void
  /** Called when the group's log is quarantined while this peer runs. */
  quarantined(group: string): void
}

/**
 * How often streams to the other voters are opened in advance, so that a new or reconnected voter is ready for an
 * election.
 */
const PREPARE_MS = 2_000
/**
 * A witness in another site leaves an election to the hosts for this long, because it would only hand over to one of them. Then it
 * campaigns: the host that is left may lack entries, and cannot win.
 */
const WITNESS_WAITS_MS = 4_000

export class ManagedGroup<State extends Recovering, Command> extends Group<State, Command> {
  readonly contact: LastContact
  readonly detours: Detours
  readonly #ports: ManagedPorts
  readonly #deps: Dependencies
  readonly #timing: GroupTiming
  readonly #rest: GroupRest
  readonly #featureLevel: GroupFeatureLevel
  readonly #session: ClientSession
  readonly #hold: BaselineHold
  readonly #commands: Codec<Command>
  /** Takes `unknown`, so that a group of any kind is an `AnyGroup`. Only this group's commands are passed. */
  readonly #belowBaseline: (command: unknown, level: number) => Command | undefined
  /** When the leader or this peer's role last changed. */
  #electedMs = 0
  #preparedMs = -Infinity
  /** The time of the last heartbeat from a leader. */
  #ledMs = -Infinity

  /** `changed` is called with the command that has changed the state, or with undefined after a snapshot. */
  constructor(
    terms: ManagedTerms<State, Command>,
    machine: Machine<State, Command>,
    ports: ManagedPorts,
    deps: Dependencies,
    changed: (command: Command | undefined) => void,
  ) {
    const { clock, events } = ports
    const { name: group } = terms
    super(
      terms,
      machine,
      { ...ports, send: (message) => this.#send(message) },
      {
        applied: changed,
        restored: () => changed(undefined),
        moved: () => {
          this.#hold.update()
          deps.moved(group)
        },
        role: () => this.#leaderChanged(),
        // The report is deferred, because the group is in the middle of a step and must not be reentered.
        quarantined: () =>
          this.tasks.after(0, () => {
            this.#reportDamage()
            deps.quarantined(group)
          }),
        halted: (level) =>
          this.tasks.after(0, () => events.record('log-halted', { group, text: describeHalt(group, level) })),
        writabilityChanged: (failure) =>
          failure === undefined
            ? events.record('log-writable', { group })
            : events.record('log-unwritable', { group, why: describeFailure(failure) }),
      },
    )
    this.#ports = ports
    this.#deps = deps
    this.contact = new LastContact(terms.peer, this, clock, deps.isReachable)
    this.detours = new Detours(terms.peer, this, clock, deps.isReachable)
    this.#timing = new GroupTiming(this, clock, () => deps.failover?.(group))
    this.#rest = new GroupRest(this, clock)
    this.#featureLevel = new GroupFeatureLevel(
      this,
      this.offered,
      // A peer that never answers must not keep the group below the baseline, where most proposals are held.
      () => deps.knownOutside(this.name, this.#hasWaitedForReports ? BASELINE_LEVEL : 0),
      (member) => this.#isExcused(member),
    )
    this.#session = new ClientSession(this, clock, (asked, timeoutMs, done) =>
      this.request(this.#signed(asked), { timeoutMs, hops: 0 }, done),
    )
    this.#hold = new BaselineHold(this.tasks, {
      whyHeld: () => this.#whyHeld(),
      release: (command, done) => this.#session.propose(command, done),
    })
    this.#commands = machine.command
    this.#belowBaseline = (command, level) => terms.belowBaseline?.(command as Command, level)
    this.#reportDamage()
  }

  override stop(): void {
    this.#session.stop()
    super.stop()
    this.#hold.stop()
  }

  /**
   * Proposes an encoded command for the group's state machine, which applies it at most once. If the group has no leader, the proposal
   * fails within PROPOSE_MS.
   */
  propose(command: Uint8Array, done: Done<unknown>): void {
    if (!this.#isBelowBaseline) return this.#session.propose(command, done)
    const passing = this.#belowBaseline(this.#commands.decode(command), this.level)
    if (passing === undefined) this.#hold.hold(command, done)
    else this.#session.propose(this.#commands.encode(passing), done)
  }

  override rehearse(command: Command, state?: State): Outcome<unknown> {
    const held = this.#whyHeld()
    if (held === undefined) return super.rehearse(command, state)
    const passing = this.#belowBaseline(command, this.level)
    return passing === undefined ? failed(held) : super.rehearse(passing, state)
  }

  /** No real peer offers less than the baseline. A simulated peer that does stands for an older release, and holds nothing. */
  get #isBelowBaseline(): boolean {
    return this.level < BASELINE_LEVEL && this.offered >= BASELINE_LEVEL
  }

  /**
   * Returns why proposals are held, if they are. A peer without a leader, or without the log, cannot tell the group's
   * level. It answers NO_LEADER, on which a host that is cut off acts on its own.
   */
  #whyHeld(): Failure | undefined {
    if (!this.#isBelowBaseline) return undefined
    if (this.appliedIndex > 0 && !this.freshness().stale) return this.lacks(BASELINE_LEVEL)
    return { code: 'NO_LEADER', group: this.name, afterMs: PROPOSE_MS }
  }

  /**
   * Returns whether the baseline need not wait for a member's report. A distant learner is not silent, but its
   * reports come too late to count (protocols/raft/replication.ts), so its answer to the survey of voters stands in
   * for them.
   */
  #isExcused(member: MemberId): boolean {
    if (!this.#hasWaitedForReports) return false
    const peer = peerOf(member)
    if ((this.contact.sinceMs(peer) ?? Infinity) >= BASELINE_SILENCE_MS) return true
    return (this.#deps.surveyedLevel?.(this.name, peer) ?? 0) >= BASELINE_LEVEL
  }

  /** The silence of other peers counts only since this peer's election, because followers do not hear each other. */
  get #hasWaitedForReports(): boolean {
    return this.#ports.clock.nowMs() - this.#electedMs >= BASELINE_SILENCE_MS
  }

  /** Opens the client session in advance, for a command that will follow soon. */
  prepare(): void {
    this.#session.prepare()
  }

  /**
   * Sends a request to the group's leader, if one is known. The request is this peer's own, or forwarded by another
   * peer.
   */
  request(asked: Asked, route: Route, done: Done<Outcome<unknown>>): void {
    const { nameOf, patience } = this.#deps
    this.#rest.wake()
    requestLeader(this, asked, route, { transport: this.#ports.transport, nameOf, patience }, done)
  }

  override hear(message: Message): void {
    this.#timing.received(message)
    if (message.kind === 'MsgHeartbeat') this.#ledMs = this.#ports.clock.nowMs()
    super.hear(message)
    this.contact.received(peerOf(message.from))
  }

  /**
   * An idle leader sends few heartbeats. A member that has just connected does not know that, so the leader returns to
   * the normal rate.
   */
  connected(peer: PeerId): void {
    if (this.isMember(peer)) this.#rest.wake()
  }

  override unreachable(peer: PeerId): void {
    super.unreachable(peer)
    this.#timing.disconnected(peer)
  }

  /** Updates the timing, the idle state and the feature level. It is called a few times a second. */
  update(): void {
    this.#timing.update()
    this.#rest.update(this.role === 'leader' && this.#deps.mayRest?.(this.name) === true)
    this.#featureLevel.update()
    this.detours.update()
    this.#prepareElection()
  }

  /**
   * Opens streams to the other voters in advance. Followers send each other nothing until their leader dies. Opening
   * streams then would take longer than the election.
   */
  #prepareElection(): void {
    const { clock, transport } = this.#ports
    if (clock.nowMs() < this.#preparedMs + PREPARE_MS) return
    this.#preparedMs = clock.nowMs()
    const voters = votersOf(this.status().configuration)
    if (voters.includes(this.member)) for (const voter of voters) transport.prepare(peerOf(voter), RAFT)
  }

  /**
   * Members of an older generation of the log may have a leader of their own, and no member in common with this
   * generation: neither would ever hear of the other. So the leader of a recovered group announces its generation to
   * each connected peer that has not yet reported its grants.
   */
  announceGeneration(): void {
    if (this.role !== 'leader') return
    for (const peer of silentIn(this.state))
      if (this.#ports.transport.path(peer) !== undefined || this.#deps.isReachable(peer))
        this.tellOfGeneration(memberOf(peer, ''))
  }

  /**
   * Returns how old this peer's state of the group may be, according to its contact with members or to the peer from
   * which it follows the log.
   */
  freshness(): Freshness {
    return this.#freshness(() => this.contact.missing().length > 0)
  }

  /**
   * Like `freshness().stale`, but without asking which voters are reachable. Liveness answers that question and uses
   * this getter, so asking would recurse.
   */
  get isAdrift(): boolean {
    return this.#freshness(() => false).stale
  }

  #freshness(lacksQuorum: () => boolean): Freshness {
    const heard = this.contact.freshness()
    if (this.heardLeader() !== '') return heard
    const ageMs = this.#deps.followedMs(this.name)
    if (ageMs >= heard.ageMs) return heard
    // A candidate's state is stale whatever other peers report, because the leader that they saw may be gone.
    const isCandidate = this.role === 'candidate' || this.role === 'pre-candidate'
    return { ageMs, stale: isCandidate || ageMs > FOLLOW_ADRIFT_MS || lacksQuorum() }
  }

  #reportDamage(): void {
    const { how, why } = this.opened
    if (how === 'found' || how === 'new') return
    if (wasReplaced({ why })) return this.#ports.events.record('log-replaced', { group: this.name })
    const text = `the log of group ${this.name} is ${how}: ${why}`.slice(0, 500)
    this.#ports.events.record('log-damaged', { group: this.name, text })
  }

  #send(message: Message): void {
    if (!this.#deps.maySend(this.name)) return
    const { clock, transport } = this.#ports
    const to = peerOf(message.to)
    if (message.kind === 'MsgPreVote') {
      const isWitness = this.#deps.failover?.(this.name)?.remoteWitness === transport.self
      if (isWitness && clock.nowMs() - this.#ledMs < WITNESS_WAITS_MS) return
      this.contact.campaigned()
    }
    this.#timing.sent(message, transport.path(to) !== undefined)
    transport.send(to, RAFT, encode(this.#deps.headers, to, message))
  }

  #leaderChanged(): void {
    this.#electedMs = this.#ports.clock.nowMs()
    this.#timing.update()
    this.#deps.moved(this.name)
    // This is deferred, because the group is in the middle of a step and must not be reentered.
    this.tasks.after(0, () => {
      if (this.leader !== '') this.#session.leaderChanged()
      // A new group's first commands wait for its level, so the leader does not wait for the next update.
      if (this.#isBelowBaseline) this.#featureLevel.update()
      this.#deps.leaderChanged(this.name)
    })
  }

  /**
   * Adds this peer's id to a request until the group has recorded the session's owner. A session accepts commands from
   * only one peer.
   */
  #signed(asked: Asked): Asked {
    const isKnown = asked.kind === 'do' && this.ownerOf(asked.session) !== undefined
    return isKnown || asked.kind === 'timing' || asked.kind === 'feature'
      ? asked
      : { ...asked, by: peerOf(this.member) }
  }
}
