/**
 * One Raft group on this peer: its role and leader, its replicated state, and ways to propose, to read, and to learn
 * from other peers' logs. The core in protocols/raft/ decides, and node/cluster/raft/core-driver.ts drives it. This class
 * guarantees to its clients:
 *
 *   - committed entries are applied in order and once; after a start the state is rebuilt from snapshot and log;
 *   - a proposal is answered when it is applied, or when its outcome cannot be known (node/cluster/raft/pending-requests.ts);
 *   - while the disk refuses writes, no new proposal is taken; earlier ones may still be carried out.
 *
 * Long: one object for all that a peer does with a group.
 */
import { partsOf } from '../../../protocols/epoch.ts'
import type { Failure } from '../../../protocols/errors.ts'
import { FEATURE_LEVEL, featureName, levelOf } from '../../../protocols/features.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { type Done, failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import {
  type Answered,
  type Asked,
  type EnvelopeCommand,
  envelopeCommand,
  type Machine,
  type Timing,
} from '../../../protocols/raft/envelope.ts'
import { type MemberId, peerOf } from '../../../protocols/raft/member.ts'
import type { Message } from '../../../protocols/raft/messages.ts'
import type { Status } from '../../../protocols/raft/raft.ts'
import { DEFAULT_TIMING } from '../../../protocols/raft/timing.ts'
import type { ConfigurationChange, Entry, Recovered, Role, Snapshot } from '../../../protocols/raft/types.ts'
import type { LogOwner } from '../../../storage/raft-log.ts'
import { type Reason, quarantineReason } from '../../../storage/raft-salvage.ts'
import { Tasks } from '../../base/tasks.ts'
import { AppliedState } from './applied-state.ts'
import { LowerGeneration } from './lower-generation.ts'
import { type Answer, PendingRequests, STOPPING } from './pending-requests.ts'
import { CoreDriver, type GroupPorts, type HostEffect } from './core-driver.ts'
import { type Mend, openLog, type Opened } from './open-log.ts'
import { lacking } from '../../../protocols/raft/feature-level.ts'
import type { View } from '../../../protocols/follow/source.ts'

export type GroupTerms<State> = {
  readonly name: string
  /** The mesh's id. */
  readonly cluster: string
  readonly peer: PeerId
  /** Repairs the state of a damaged log (node/cluster/raft/open-log.ts); without it there is no repair. */
  readonly mend?: Mend<State>
  /** The feature level of this version. Tests of upgrades override it. */
  readonly known?: number
  /**
   * The highest feature level that this member reports. It keeps the group at a level that an earlier version can
   * follow.
   */
  readonly levelMax?: number | undefined
  /** Returns whether a log of generation `heard` replaces a log of generation `own`. By default the higher number wins. */
  readonly outranks?: (heard: number, own: number) => boolean
}

export type GroupEvents<Command> = {
  /** Called after each applied command, except for commands that are replayed at startup. */
  applied(command: Command, outcome: Outcome<unknown>): void
  /** Called when a snapshot has replaced the whole state. */
  restored(): void
  /** Called when entries of any kind, or a snapshot, were applied. */
  moved(): void
  role(role: Role, leader: PeerId): void
  /** Called when the log is quarantined while this peer runs. `Group.opened` has the reason. */
  quarantined(): void
  /** Called when the group reaches a feature level that this version does not know. */
  halted(level: number): void
  /** Called when the disk begins to refuse writes of the log, or accepts them again. */
  writabilityChanged(unwritable: Failure | undefined): void
}

export class Group<State, Command> {
  readonly name: string
  /** Feature level of this version. */
  readonly known: number
  /** The feature level that this member reports to the leader. */
  readonly offered: number
  /** How the log was found at start, and why the newest quarantined log was quarantined. */
  opened: Pick<Opened, 'how' | 'why'> & { readonly reason: Reason | undefined }
  /** The group's leader, as this peer has heard it or as its log source reports it. Empty if unknown. */
  leader: PeerId = ''
  role: Role = 'follower'

  protected readonly tasks: Tasks
  readonly #cluster: string
  readonly #machine: Machine<State, Command>
  readonly #outranks: (heard: number, own: number) => boolean
  readonly #ports: GroupPorts
  readonly #events: GroupEvents<Command>
  readonly #requests: PendingRequests
  readonly #state: AppliedState<State, Command>
  /** The state of the last log that another generation has replaced since this peer started. */
  replaced: { readonly state: State; readonly clockMs: number } | undefined
  /** The newest rival that was heard since this peer started: another generation that was started from the same log. */
  rival: { readonly generation: number; readonly member: MemberId } | undefined
  readonly #lower = new LowerGeneration()
  #log: CoreDriver
  #hasMoved = false

  constructor(
    {
      name,
      cluster,
      peer,
      mend = () => undefined,
      known = FEATURE_LEVEL,
      levelMax = known,
      outranks = (heard, own) => heard > own,
    }: GroupTerms<State>,
    machine: Machine<State, Command>,
    ports: GroupPorts,
    events: GroupEvents<Command>,
  ) {
    this.name = name
    this.#cluster = cluster
    this.known = known
    this.offered = Math.min(known, levelMax)
    this.#machine = machine
    this.#outranks = outranks
    this.#ports = ports
    this.#events = events
    this.tasks = new Tasks(ports.clock)
    this.#requests = new PendingRequests(name, this.tasks)
    const { clock, dice, store } = ports
    const found = openLog(store, { group: name, peer, wallMs: clock.wallMs(), dice, mend }, machine)
    this.opened = { how: found.how, why: found.why, reason: quarantineReason(store, name) }
    this.#state = new AppliedState(machine, known, found.recovered.snapshot, {
      configuration: () => this.#log.raft.configuration,
      feed: (event) => this.#log.feed(event),
      applied: (entry, applied) => this.#answer(entry, applied),
      halted: (level) => this.#events.halted(level),
    })
    this.#log = this.#drive(found)
  }

  /** This peer's Raft member id. Each new log gets a new id. */
  get member(): MemberId {
    return this.#log.owner.member
  }

  start(): void {
    this.#log.start()
    this.load()
  }

  /** Applies all entries that are known to be committed. Without `start` the peer takes no part in the group. */
  load(): void {
    this.#state.start()
  }

  /** Stops the group. Afterwards no message is processed or sent, and no client is answered. */
  stop(): void {
    this.#log.writeNotes()
    this.tasks.stop()
    this.#log.stop()
    this.#requests.stop()
  }

  hear(message: Message): void {
    if (this.tasks.isStopped) return
    const { cluster, generation, from } = message
    if (cluster !== this.#cluster) return
    if (generation === this.generation) return this.#log.feed({ kind: 'message', message })
    // Two generations with the same ordinal were started from the same log.
    if (partsOf(generation).ordinal === partsOf(this.generation).ordinal)
      this.rival = { generation, member: from }
    const isHigher = generation > this.generation
    if (this.#outranks(generation, this.generation)) {
      if (isHigher || this.#lower.hear(message, this.#ports.clock.nowMs())) this.#startGeneration(generation)
      return
    }
    // While it has no leader, this generation of the log is not announced to members of a higher generation, which
    // would take the announcement as a sign of a leader.
    if (isHigher && this.heardLeader() === '') return
    const isLeaders = message.kind === 'MsgApp' || message.kind === 'MsgHeartbeat'
    if (isLeaders && this.#outranks(this.generation, generation)) this.tellOfGeneration(from)
  }

  /**
   * Announces this generation to the member `to`. Two generations that were started from one log may have no member in
   * common: without this message both would keep their leaders for ever. Term 0 makes the message harmless to a member
   * that is of this generation already.
   */
  tellOfGeneration(to: MemberId): void {
    const header = {
      cluster: this.#cluster,
      group: this.name,
      generation: this.generation,
      from: this.member,
    }
    const nothing = { index: 0, reject: false, rejectHint: 0, logTerm: 0 }
    this.#ports.send({ kind: 'MsgAppResp', ...header, to, term: 0, ...nothing })
  }

  /** Replaces this log by that of another generation, or by another log of the same one. */
  giveWay(generation = this.generation): void {
    if (!this.tasks.isStopped) this.#startGeneration(generation)
  }

  /**
   * Performs `raft recover` while the peer runs. `successor` turns the current log into the first log of a new
   * generation, which replaces it.
   */
  recover(successor: (owner: LogOwner, held: Recovered) => Opened): void {
    if (this.tasks.isStopped) return
    const found = successor(this.#log.owner, this.#log.records())
    this.#log.stop()
    this.#replaceLog(found)
    this.load()
  }

  /**
   * Returns whether `generation` numbers another history of the group, one that must not replace this peer's log. Each
   * recovery starts a new generation.
   */
  declines(generation: number): boolean {
    return generation !== this.generation && !this.#outranks(generation, this.generation)
  }

  unreachable(peer: PeerId): void {
    this.#log.unreachable(peer)
  }

  /** The state of the group's own state machine. */
  get state(): State {
    return this.#state.envelope.state
  }

  /** The peer that a session belongs to; undefined for an unknown session, or one that an older version opened. */
  ownerOf(session: number): PeerId | undefined {
    return this.#state.envelope.sessions.get(session)?.by
  }

  /** The agreed feature level. */
  get level(): number {
    return this.#state.envelope.level
  }

  /** The group's feature level when this version does not know it; nothing more is applied then. */
  get halted(): number | undefined {
    return this.#state.halted
  }

  /** The group's replicated heartbeat and election timeouts, or undefined while the defaults apply. */
  get timing(): Timing | undefined {
    return this.#state.envelope.timing
  }

  /**
   * Appends a request of a client session (node/cluster/raft/client-session.ts), and passes the state machine's answer
   * to `done`. Fails at once with NOT_LEADER or NO_LEADER if this peer does not lead, and with OUTCOME_UNKNOWN if the
   * outcome depends on the next leader.
   */
  submit(asked: Asked, done: Done<Outcome<unknown>>): void {
    const off = this.role === 'leader' ? this.featureOff(asked) : undefined
    if (off !== undefined) return done(failed(off))
    const command = { ...asked, nowMs: this.#ports.clock.wallMs() } as EnvelopeCommand
    const { level } = this
    this.#ask(done, (token) => this.#log.propose({ token, data: envelopeCommand.encode(command, level) }))
  }

  /** Refuses a command that some member is too old to read (protocols/features.ts). */
  featureOff(asked: Asked): Failure | undefined {
    if (this.level >= this.known || asked.kind !== 'do') return undefined
    return this.lacks(levelOf(this.#machine.command, asked.command))
  }

  /**
   * Returns FEATURE_OFF if the group's feature level is below `needed`. Only the leader can list the members that lack
   * the level.
   */
  lacks(needed: number): Failure | undefined {
    if (needed <= this.level) return undefined
    const lacks = lacking(this.status(), needed).map(peerOf)
    return { code: 'FEATURE_OFF', feature: featureName(needed), group: this.name, lacking: lacks }
  }

  /** Returns the answer that the log would give to a command now. The command is applied to a copy of the state. */
  rehearse(command: Command, state: State = this.state): Outcome<unknown> {
    const codec = this.#machine.command
    const tooNew = this.lacks(levelOf(codec, codec.encode(command)))
    if (tooNew !== undefined) return failed(tooNew)
    return this.#machine.apply(structuredClone(state), command, this.level, this.#state.envelope.clockMs)
  }

  change(change: ConfigurationChange, done: Done<void>): void {
    this.#ask(
      (outcome) => done(outcome.ok ? ok(undefined) : outcome),
      (token) => this.#log.feed({ kind: 'propose-change', token, change }),
    )
  }

  /**
   * Sets this member's own heartbeat interval and election timeout, which may be longer than the group's agreed values
   * while there is no leader.
   */
  pace(timing: Timing): void {
    this.#log.feed({ kind: 'timing', ...timing })
  }

  /** Sets the leader's heartbeat interval for an idle group (rest.ts). 0 restores the normal interval. */
  rest(ticks: number): void {
    this.#log.feed({ kind: 'rest', ticks })
  }

  get restTicks(): number {
    return this.#log.raft.restTicks
  }

  /** Transfers leadership to a voter. It succeeds as soon as another member leads. */
  transfer(to: MemberId, done: Done<void>): void {
    if (this.tasks.isStopped) return done(failed(STOPPING))
    this.#log.feed({ kind: 'transfer', token: this.#requests.transfer(to, done), to })
  }

  /**
   * Reports that `peer` is certainly gone. If it is the leader, this member may vote for another candidate before its
   * election timeout.
   */
  forget(peer: PeerId): void {
    if (this.role === 'follower' && this.leader === peer) this.#log.feed({ kind: 'forget-leader' })
  }

  /**
   * Performs a linearizable read on the leader: calls `done` once the state includes everything acknowledged before the
   * call.
   */
  read(done: Done<void>): void {
    if (this.tasks.isStopped) return done(failed(STOPPING))
    this.#log.feed({ kind: 'read', token: this.#requests.read(done) })
  }

  /** The present state as a snapshot. */
  capture(): Snapshot & { readonly generation: number } {
    return { generation: this.generation, ...this.#state.capture() }
  }

  /** All entries up to this index are applied. */
  get appliedIndex(): number {
    return this.#state.index
  }

  get generation(): number {
    return this.#log.owner.generation
  }

  status(): Status {
    return this.#log.status()
  }

  /** Returns this peer's copy of the Raft log, to serve peers that follow the log. */
  held(): Pick<View, 'generation' | 'log' | 'snapshot'> & { readonly term: number } {
    const { log, snapshot, term, config } = this.#log.raft
    return { generation: config.generation, log, snapshot, term }
  }

  /** Why the disk refuses the log; undefined while it does not. */
  get unwritable(): Failure | undefined {
    return this.#log.unwritable
  }

  /** The leader, if this peer leads or has heard from it within two election timeouts. */
  heardLeader(): PeerId {
    return this.#log.heardLeader()
  }

  isMember(peer: PeerId): boolean {
    return this.#log.isMember(peer)
  }

  /** Sets the leader that other peers report. The hint is ignored while this peer hears a leader itself. */
  hint(leader: PeerId): void {
    if (this.heardLeader() !== '' || leader === this.leader || leader === peerOf(this.member)) return
    this.leader = leader
    this.#events.role(this.role, leader)
  }

  /**
   * Adds committed entries from another peer's log. Entries that are already known change nothing.
   * @returns The reason, if the entries cannot be read.
   */
  learn(entries: readonly Entry[]): string | undefined {
    if (this.tasks.isStopped) return undefined
    const why = this.#state.refusalOf(entries)
    if (why === undefined) this.#log.feed({ kind: 'learn', entries })
    return why
  }

  /**
   * Installs a snapshot from another peer. A snapshot of a newer generation replaces this log.
   * @returns The reason, if the snapshot cannot be read.
   */
  install(generation: number, snapshot: Snapshot): string | undefined {
    if (this.tasks.isStopped) return undefined
    const why = this.#state.refusalOfSnapshot(snapshot)
    if (why !== undefined) return why
    // A snapshot with an unknown feature level is not the sender's fault. The group halts and keeps its present state,
    // which this version can read.
    if (this.#state.haltsAt(snapshot)) return undefined
    if (this.#outranks(generation, this.generation)) this.#startGeneration(generation)
    if (generation === this.#log.raft.config.generation) this.#log.feed({ kind: 'learn-snapshot', snapshot })
    return undefined
  }

  #ask(done: Answer, propose: (token: number) => void): void {
    if (this.tasks.isStopped) return done(failed(STOPPING))
    const { unwritable } = this.#log
    if (unwritable !== undefined) return done(failed(unwritable))
    if (this.#requests.isFull)
      return done(failed({ code: 'PROPOSAL_DROPPED', group: this.name, why: 'too many proposals wait' }))
    propose(this.#requests.proposal(done))
  }

  #perform(effect: HostEffect): void {
    switch (effect.kind) {
      case 'apply':
        this.#hasMoved = true
        this.#state.apply(effect.entries)
        return this.#log.scheduleNotes()
      case 'restore':
        this.#hasMoved = true
        this.#state.restore(effect.snapshot)
        this.#requests.abandonProposals()
        return this.#events.restored()
      case 'proposed':
        return this.#requests.proposed(effect)
      case 'read-ready':
        return this.#requests.readReady(effect.token)
      case 'refused':
        return this.#requests.refused(effect)
      case 'superseded':
        return this.#startGeneration(effect.generation)
      case 'role':
        // A former leader cannot know whether the next one commits its entries.
        if (this.role === 'leader' && effect.role !== 'leader') this.#requests.abandonProposals()
        this.role = effect.role
        this.leader = peerOf(effect.leader)
        if (effect.leader !== '' && effect.leader !== this.member) this.#requests.leaderChanged()
        return this.#events.role(effect.role, this.leader)
    }
  }

  #answer(entry: Entry, applied: Answered<Command> | undefined): void {
    if (applied?.kind === 'answer' && applied.command !== undefined)
      this.#events.applied(applied.command, applied.outcome)
    this.#requests.applied(entry, applied)
  }

  /**
   * Runs after each event of the Raft core, and reports once if log entries were applied. By then the core shows the
   * same state.
   */
  #settled(): void {
    this.#correctLeader()
    if (!this.#hasMoved) return
    this.#hasMoved = false
    this.#events.moved()
  }

  /**
   * Replaces a leader set by `hint` once this peer hears the real leader again. The core emits no event for that,
   * because its own leader has not changed.
   */
  #correctLeader(): void {
    const leader = peerOf(this.#log.raft.leader)
    if (leader === '' || leader === this.leader || this.heardLeader() !== leader) return
    this.leader = leader
    this.#events.role(this.role, leader)
  }

  /** Quarantines this log and starts an empty one in another generation, as a new member. */
  #startGeneration(generation: number): void {
    this.#replaceLog(this.#log.supersede(generation))
  }

  #replaceLog(found: Opened): void {
    if (this.appliedIndex > 0) this.replaced = this.#state.envelope
    this.#state.restore(found.recovered.snapshot)
    this.#log = this.#drive(found)
    const isAside = found.how === 'quarantined'
    if (isAside) this.opened = { ...this.opened, how: found.how, why: found.why }
    this.role = 'follower'
    this.leader = ''
    this.#log.start()
    this.#requests.superseded()
    if (isAside) this.#events.quarantined()
    this.#events.restored()
    this.#events.role(this.role, this.leader)
    this.#events.moved()
  }

  #drive(found: Opened): CoreDriver {
    const { timing = DEFAULT_TIMING } = this
    const terms = { group: this.name, cluster: this.#cluster, timing, level: this.offered }
    return new CoreDriver(terms, found, this.#ports, {
      perform: (effect) => this.#perform(effect),
      settled: () => this.#settled(),
      unwritable: (failure) => this.#requests.unwritable(failure),
      writabilityChanged: (unwritable) => this.#events.writabilityChanged(unwritable),
      appliedIndex: () => this.appliedIndex,
      capture: () => this.#state.captureIfItFits(),
    })
  }
}
