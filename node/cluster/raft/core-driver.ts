/**
 * Drives one log of a group: feeds events to its Raft core and performs the effects, all effects of one event before
 * the next event. An event that an effect causes waits in a queue.
 *
 * A message with `after` is sent only when the write that it names is durable. A failed write (full disk) is tried
 * again until it succeeds, and later writes wait for it. Effects that concern the replicated state or a client go to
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

/** The Raft core's effects that are left to the `Group`: all except sending messages and writing the log. */
export type HostEffect = Exclude<RaftEffect, { kind: 'send' | 'store' }>

type Hooks = {
  perform(effect: HostEffect): void
  /** Called when the event queue is empty and all effects are performed. */
  settled(): void
  /** Called each time that a write fails. The write will be retried. */
  unwritable(failure: Failure): void
  /** Called when the disk begins to refuse writes of the log, or accepts them again. */
  writabilityChanged(unwritable: Failure | undefined): void
  appliedIndex(): number
  /** Returns a snapshot of the state, or undefined if the state is too large. */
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
  /** The newest commit index that was written to disk. */
  #notedIndex = 0
  /**
   * The events that the core has not processed yet. The queue is bounded: one event causes two or three more in the
   * group itself, and one for each answered client that asks again. There are at most PROPOSALS_MAX and READS_MAX such
   * clients.
   */
  #queue: RaftEvent[] = []
  #feeding = false
  /** The proposals that are batched in this turn of the event loop, at most PROPOSALS_MAX. */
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

  /** Stops the driver. Afterwards no event is processed, no message is sent and no write is started. */
  stop(): void {
    this.#queue = []
    this.#writer.stop()
    this.#ticker.stop()
    this.#tasks.stop()
  }

  /**
   * Stops this log, because the group has started `generation` without it.
   * @returns The log that replaces it.
   */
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

  /** Schedules the writes of the commit index and of a sole voter's backup. It is called after entries were applied. */
  scheduleNotes(): void {
    this.#backup.schedule()
    this.#tasks.soon('commit note', COMMIT_NOTE_MS, () => this.#noteCommit())
  }

  /** Writes the commit index and a sole voter's backup at once. It is called before this peer stops. */
  writeNotes(): void {
    this.#backup.write()
    this.#noteCommit()
  }

  /** The failure of the latest write, or undefined if that write succeeded. */
  get unwritable(): Failure | undefined {
    return this.#writer.unwritable
  }

  status(): Status {
    return status(this.raft)
  }

  /** Returns the leader, if this peer leads, or is a member and has heard from the leader within two election timeouts. */
  heardLeader(): PeerId {
    // Missed ticks are delivered first, because the ticker of a non-voting member sleeps.
    if (!this.#tasks.isStopped && !this.#feeding) this.#ticker.catchUp()
    const { role, leader, electionElapsed, electionTimeout, restTicks, configuration } = this.raft
    // A removed member does not count as hearing the leader, however recent its last contact is. A new member is exempt
    // from this check, because it does not know any members yet.
    const members = membersOf(configuration)
    const isFed = members.length === 0 || members.includes(this.owner.member)
    const heard = role === 'leader' || (isFed && electionElapsed < 2 * electionTimeout + restTicks)
    return heard ? peerOf(leader) : ''
  }

  isMember(peer: PeerId): boolean {
    const members = membersOf(this.raft.configuration)
    // The set is cached, because this method is called often for every peer, and the configuration rarely changes.
    if (this.#peers.of !== members) this.#peers = { of: members, peers: new Set(members.map(peerOf)) }
    return this.#peers.peers.has(peer)
  }

  /**
   * Stores the applied index as the commit index, so that a restarted peer knows its newest state without a leader.
   *
   * Invariant: a stored index was applied here, so it is committed, and its entries were handed to the disk before it.
   */
  #noteCommit(): void {
    const index = this.#hooks.appliedIndex()
    if (index <= Math.max(this.#notedIndex, this.raft.writing.handed.commit)) return
    this.#notedIndex = index
    this.#ports.store.write([commitOp(this.#group, index)], false, () => {})
  }

  /**
   * Crashes the peer after a bug, because the log may be half changed. The error is rethrown from a timer, because the
   * request handler that fed the event would catch it.
   */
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

  /** Delivers ticks to the core. The ticker calls it from its timer, or while catching up before another event. */
  #tick(count: number): void {
    if (this.#feeding) this.#step({ kind: 'tick', count })
    else this.feed({ kind: 'tick', count })
  }

  #step(event: RaftEvent): void {
    // An effect may stop this log. The remaining effects are then skipped.
    for (const effect of step(this.raft, event)) if (!this.#tasks.isStopped) this.#perform(effect)
  }

  #perform(effect: RaftEffect): void {
    if (effect.kind === 'send') return this.#writer.send(effect.message, effect.after)
    if (effect.kind !== 'store') return this.#hooks.perform(effect)
    this.#writer.write(effect.token, [...storeOps(this.#group, effect), ...this.#backup.dropped(effect)])
  }

  /**
   * Transfers leadership when this leader's writes are stuck. Such a leader applies nothing, even though a majority may
   * still commit.
   */
  #handOver(): void {
    const to = this.raft.role === 'leader' ? successorOf(this.status()) : undefined
    if (to !== undefined) this.feed({ kind: 'transfer', to })
  }
}

/** Splits proposals into batches that each fit into one message. */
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
