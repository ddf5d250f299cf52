/**
 * Drives one log of a group: feeds events to its Raft core and performs the effects, all effects of one event before
 * the next event. An event that an effect causes waits in a queue.
 *
 * A message with `after` leaves only when that write is durable. A failed write (full disk) is tried again until it
 * succeeds, and later writes wait for it. Effects that concern the replicated state or a client go to
 * node/cluster/raft/group.ts. When the group starts a new generation, this log ends and a new driver takes over.
 */
import type { Clock, Dice } from '../../../protocols/clock.ts'
import { type Failure, GodwitError } from '../../../protocols/errors.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { APPEND_BYTES_MAX, COMMIT_NOTE_MS } from '../../../protocols/limits.ts'
import { membersOf } from '../../../protocols/raft/configuration.ts'
import type { Timing } from '../../../protocols/raft/envelope.ts'
import { entryBytes } from '../../../protocols/raft/log.ts'
import { type MemberId, peerOf } from '../../../protocols/raft/member.ts'
import type { Message } from '../../../protocols/raft/messages.ts'
import { create, dueInTicks, type Raft, type Status, status, step } from '../../../protocols/raft/raft.ts'
import { successorOf } from '../../../protocols/raft/stuck-leader.ts'
import type { Proposal, RaftEffect, RaftEvent, Recovered, Snapshot } from '../../../protocols/raft/types.ts'
import { type LogOwner, storeOps, commitOp } from '../../../storage/raft-log.ts'
import type { Store } from '../../../storage/store.ts'
import { SoleVoterBackup } from './sole-voter-backup.ts'
import { LogWriter } from './log-writer.ts'
import { type Opened, supersede } from './open-log.ts'
import { CommitCoalescing } from './commit-coalescing.ts'
import { Ticker } from './ticker.ts'
import { Tasks } from '../../base/tasks.ts'

export type DriverTerms = {
  readonly group: string
  readonly cluster: string
  readonly timing: Timing
  /** Feature level of this version. */
  readonly level: number
}

export type GroupPorts = {
  readonly clock: Clock
  readonly dice: Dice
  readonly store: Store
  send(message: Message): void
}

/** Effects that the group performs. */
export type HostEffect = Exclude<RaftEffect, { kind: 'send' | 'store' }>

type Hooks = {
  perform(effect: HostEffect): void
  /** The queue is empty, and all effects are performed. */
  settled(): void
  /** A write has failed, and will be tried again. */
  unwritable(failure: Failure): void
  /** The disk refuses the log, or accepts it again. */
  writabilityChanged(unwritable: Failure | undefined): void
  appliedIndex(): number
  /** The state; undefined when it is too large for a snapshot. */
  capture(): Snapshot | undefined
}

export class CoreDriver {
  readonly raft: Raft
  readonly owner: LogOwner
  readonly #group: string
  readonly #ports: GroupPorts
  readonly #hooks: Hooks
  readonly #ticker: Ticker
  readonly #tasks: Tasks
  readonly #writer: LogWriter
  readonly #backup: SoleVoterBackup
  /** The newest commit index that was noted on disk. */
  #notedIndex = 0
  /**
   * Events that the core has not taken yet. One event's effects cause only a few: two or three by the group itself, and
   * one for each answered client that asks again, of which there are PROPOSALS_MAX and READS_MAX at most.
   */
  #queue: RaftEvent[] = []
  #feeding = false
  /** Proposals of this turn of the event loop; PROPOSALS_MAX at most. */
  #gathered: Proposal[] = []
  #peers: { readonly of: readonly MemberId[]; readonly peers: ReadonlySet<PeerId> } = {
    of: [],
    peers: new Set(),
  }

  constructor(
    { group, cluster, timing, level }: DriverTerms,
    { owner, recovered, first }: Pick<Opened, 'owner' | 'recovered' | 'first'>,
    ports: GroupPorts,
    hooks: Hooks,
  ) {
    this.#group = group
    this.#hooks = hooks
    this.#ports = ports
    const { clock, dice, store } = ports
    this.owner = owner
    const { generation, member: self } = owner
    // With two hosts in a site the second one is a learner, and must hold an entry before it is acknowledged (design.md, section 2).
    const heldForLearner = group !== 'mesh'
    const raft = create(
      { cluster, group, generation, self, ...timing, level, dice, heldForLearner },
      recovered,
    )
    this.raft = raft
    this.#tasks = new Tasks(clock)
    const later = (delayMs: number, run: () => void): void => void this.#tasks.after(delayMs, run)
    const coalescing = new CommitCoalescing({ send: (message) => ports.send(message), later })
    this.#writer = new LogWriter(store, first, this.#tasks, {
      send: (message) => coalescing.send(message),
      stored: (token) => this.feed({ kind: 'stored', token }),
      failed: (failure) => hooks.unwritable(failure),
      writabilityChanged: (unwritable) => hooks.writabilityChanged(unwritable),
      stuck: () => this.#handOver(),
    })
    this.#backup = new SoleVoterBackup(group, owner, recovered, {
      store,
      tasks: this.#tasks,
      at: () => ({ index: hooks.appliedIndex(), configuration: raft.configuration }),
      capture: () => hooks.capture(),
    })
    this.#ticker = new Ticker(clock, {
      due: () => dueInTicks(raft),
      tick: (count) => this.#tick(count),
    })
  }

  start(): void {
    this.#ticker.start()
    this.#writer.start()
  }

  /** No event is taken, no message sent and no write started after this. */
  stop(): void {
    this.#queue = []
    this.#writer.stop()
    this.#ticker.stop()
    this.#tasks.stop()
  }

  /** The group started `generation` without this log. @returns The log that takes its place. */
  supersede(generation: number): Opened {
    this.stop()
    const { clock, dice } = this.#ports
    const terms = { group: this.#group, peer: peerOf(this.owner.member), dice, wallMs: clock.wallMs() }
    return supersede(terms, this.owner, this.records(), generation)
  }

  /** The log as it would be read from disk. */
  records(): Recovered {
    const { log, snapshot, term, vote } = this.raft
    return { hardState: { term, vote, commit: log.commit }, snapshot, entries: log.entries }
  }

  /**
   * Gathers the proposals of one turn of the event loop, so that they share one write and one message to each follower.
   * A peer that does not lead refuses them at once.
   */
  propose(proposal: Proposal): void {
    if (this.raft.role !== 'leader') return this.feed({ kind: 'propose', proposals: [proposal] })
    if (this.#gathered.length === 0) this.#tasks.after(0, () => this.#proposeGathered())
    this.#gathered.push(proposal)
  }

  feed(event: RaftEvent): void {
    if (this.#tasks.isStopped) return
    this.#queue.push(event)
    if (this.#feeding) return
    this.#feeding = true
    try {
      this.#ticker.catchUp()
      for (let next = this.#queue.shift(); next !== undefined; next = this.#queue.shift()) this.#step(next)
    } catch (error) {
      if (!(error instanceof GodwitError)) this.#endPeer(error)
      throw error
    } finally {
      this.#feeding = false
    }
    this.#ticker.sleep()
    this.#hooks.settled()
  }

  unreachable(peer: PeerId): void {
    for (const member of membersOf(this.raft.configuration))
      if (peerOf(member) === peer) this.feed({ kind: 'unreachable', peer: member })
  }

  /** Called when entries were applied: the notes on disk follow a little later. */
  scheduleNotes(): void {
    this.#backup.schedule()
    this.#tasks.soon('commit note', COMMIT_NOTE_MS, () => this.#noteCommit())
  }

  /** Called before this peer stops. */
  writeNotes(): void {
    this.#backup.write()
    this.#noteCommit()
  }

  /** Why the newest write failed; undefined once one succeeded. */
  get unwritable(): Failure | undefined {
    return this.#writer.unwritable
  }

  status(): Status {
    return status(this.raft)
  }

  /** The leader, if this peer leads, or is a member and has heard from the leader within two election timeouts. */
  heardLeader(): PeerId {
    // The ticker of a member without a vote sleeps.
    if (!this.#tasks.isStopped && !this.#feeding) this.#ticker.catchUp()
    const { role, leader, electionElapsed, electionTimeout, restTicks, configuration } = this.raft
    // A removed member hears nothing more, however recent its last contact is. A new member does not know any members
    // yet.
    const members = membersOf(configuration)
    const isFed = members.length === 0 || members.includes(this.owner.member)
    const heard = role === 'leader' || (isFed && electionElapsed < 2 * electionTimeout + restTicks)
    return heard ? peerOf(leader) : ''
  }

  isMember(peer: PeerId): boolean {
    const members = membersOf(this.raft.configuration)
    // Asked for every peer again and again, while the configuration hardly ever changes.
    if (this.#peers.of !== members) this.#peers = { of: members, peers: new Set(members.map(peerOf)) }
    return this.#peers.peers.has(peer)
  }

  /**
   * Lets a restarted peer know its newest state without a leader. Invariant: a noted index was applied here, so it is committed, and
   * its entries were handed to the disk before the note.
   */
  #noteCommit(): void {
    const index = this.#hooks.appliedIndex()
    if (index <= Math.max(this.#notedIndex, this.raft.writing.handed.commit)) return
    this.#notedIndex = index
    this.#ports.store.write([commitOp(this.#group, index)], false, () => {})
  }

  /** The log may be half changed. A request that has fed the event would contain the exception, so a timer throws it again. */
  #endPeer(error: unknown): void {
    this.stop()
    this.#ports.clock.after(0, () => {
      throw error
    })
  }

  #proposeGathered(): void {
    const gathered = this.#gathered
    this.#gathered = []
    for (const proposals of pagesOf(gathered)) this.feed({ kind: 'propose', proposals })
  }

  /** Called by the ticker, on its own or because it catches up before another event. */
  #tick(count: number): void {
    if (this.#feeding) this.#step({ kind: 'tick', count })
    else this.feed({ kind: 'tick', count })
  }

  #step(event: RaftEvent): void {
    // An effect may end this log; its remaining effects are void.
    for (const effect of step(this.raft, event)) if (!this.#tasks.isStopped) this.#perform(effect)
  }

  #perform(effect: RaftEffect): void {
    if (effect.kind === 'send') return this.#writer.send(effect.message, effect.after)
    if (effect.kind !== 'store') return this.#hooks.perform(effect)
    this.#writer.write(effect.token, [...storeOps(this.#group, effect), ...this.#backup.dropped(effect)])
  }

  /** A leader that cannot write applies nothing, though a majority may still commit: another member has to lead. */
  #handOver(): void {
    const to = this.raft.role === 'leader' ? successorOf(this.status()) : undefined
    if (to !== undefined) this.feed({ kind: 'transfer', to })
  }
}

/** Splits proposals so that each page fits into one message. */
function pagesOf(proposals: readonly Proposal[]): Proposal[][] {
  const pages: Proposal[][] = []
  let room = 0
  for (const proposal of proposals) {
    const bytes = entryBytes(proposal)
    if (bytes > room) {
      pages.push([])
      room = APPEND_BYTES_MAX
    }
    room -= bytes
    pages.at(-1)?.push(proposal)
  }
  return pages
}
