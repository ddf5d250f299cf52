/**
 * Follows the log of each group from which this peer hears no leader: asks other peers for committed entries, and
 * serves peers that follow this one. The state machines in protocols/follow/ make the decisions. Entries go into the
 * group's own log, so a peer that restarts while it is cut off has the newest known state, and a follower that becomes
 * a member continues with the log it has.
 */
import { type Clock, periodicPauseMs, type Timer } from '../../../protocols/clock.ts'
import { type Failure, GodwitError } from '../../../protocols/errors.ts'
import type { Candidate } from '../../../protocols/follow/source-choice.ts'
import * as follower from '../../../protocols/follow/follower.ts'
import {
  followAnswer,
  followAsk,
  type Position,
  PROTOCOL as FOLLOW,
} from '../../../protocols/follow/messages.ts'
import * as source from '../../../protocols/follow/source.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { FOLLOW_AFTER_MS, FOLLOW_BEAT_MS } from '../../../protocols/limits.ts'
import { type Done, failed, ok } from '../../../protocols/outcome.ts'
import { isUnknown } from '../../../protocols/shape.ts'
import type { Transport } from '../../../protocols/transport.ts'
import { Tasks } from '../../base/tasks.ts'
import { STOPPING } from './pending-requests.ts'
import type { Group } from './group.ts'

/**
 * The parts of a Raft group that are needed to follow its log. If a group is halted by an unknown feature level, its
 * log is neither followed nor served to other peers.
 */
type Followable = Pick<
  Group<unknown, never>,
  'name' | 'halted' | 'held' | 'heardLeader' | 'isMember' | 'learn' | 'install' | 'declines' | 'hint'
>

export type Knowledge = {
  /**
   * Returns every peer that may have the group's log. `near` marks the preferred sources, which are in this peer's site
   * or in the group's site.
   */
  peers(group: string): (readonly [peer: PeerId, near: boolean])[]
  /** Whether a peer is alive and at another site, while the mesh keeps idle traffic between sites low. */
  isQuiet(peer: PeerId): boolean
  /** Whether a peer may read the group's log from this peer. */
  mayFollow(group: string, peer: PeerId): boolean
  /** Whether a snapshot of that generation may be taken from a peer. */
  accepts?(group: string, peer: PeerId, generation: number): boolean
  /** Whether this peer leads the group with a log that is known not to be from a backup. */
  speaksFor(group: string): boolean
}

type Ports = { readonly clock: Clock; readonly transport: Transport }

export type Followed = {
  readonly source: PeerId
  /** How old this peer's copy of the group's state may be. */
  readonly ageMs: number
  /** The group's leader has refused this peer its log, and no peer has served it since. */
  readonly isDismissed: boolean
}

export class LogFollowers {
  readonly #followers: Map<string, LogFollower>
  readonly #make: (group: Followable) => LogFollower

  constructor(cluster: string, groups: readonly Followable[], knowledge: Knowledge, ports: Ports) {
    this.#make = (group) => new LogFollower(cluster, group, knowledge, ports)
    this.#followers = new Map(groups.map((group) => [group.name, this.#make(group)]))
    ports.transport.watch(() => {
      for (const each of this.#followers.values()) each.outdated()
    })
    ports.transport.serve(FOLLOW, {
      request: (from, frame, reply) => {
        const ask = followAsk.decode(frame)
        const found = this.#followers.get(ask.group)
        if (found === undefined) return reply(failed({ code: 'NOT_FOUND', what: 'group', name: ask.group }))
        if (knowledge.mayFollow(ask.group, from)) return found.answer(from, ask, reply)
        const what = `the log of ${ask.group}`
        const isFinal = knowledge.speaksFor(ask.group)
        reply(failed({ code: 'FORBIDDEN', what, peer: from, allowed: 'copies', isFinal }))
      },
    })
  }

  start(): void {
    for (const each of this.#followers.values()) each.update()
  }

  stop(): void {
    for (const each of this.#followers.values()) each.stop()
  }

  /** Starts to follow another group. */
  add(group: Followable): void {
    const added = this.#make(group)
    this.#followers.set(group.name, added)
    added.update()
  }

  /** Stops following a group. */
  drop(group: string): void {
    this.#followers.get(group)?.stop()
    this.#followers.delete(group)
  }

  /** Called when a group has applied entries, or its leader has changed. */
  moved(group: string): void {
    this.#followers.get(group)?.update()
  }

  /** Called when a read through the peer `from` has shown that a group has committed the entry `index`. */
  expect(group: string, index: number, from: PeerId): void {
    this.#followers.get(group)?.expect(index, from)
  }

  /**
   * Returns the peer from which this peer gets a group's log, and the age of the local copy. The age is 0 while this
   * peer hears the leader itself.
   */
  followed(group: string): Followed {
    return this.#followers.get(group)?.followed() ?? { source: '', ageMs: Infinity, isDismissed: false }
  }
}

/** Follows and serves the log of one group. */
class LogFollower {
  readonly #group: Followable
  readonly #knowledge: Knowledge
  readonly #ports: Ports
  readonly #follower: follower.Follower
  readonly #source: source.Source
  readonly #replies = new Map<number, Done<Uint8Array>>()
  #token = 0
  #timer: Timer | undefined
  /** When a leader was last heard. */
  #leaderMs = -Infinity
  #isUpdating = false
  /**
   * The time at which the candidate sources were last ranked. `#isOutdated` says whether connections have changed
   * since.
   */
  #rankedMs = -Infinity
  #isOutdated = true
  #isDismissed = false
  readonly #tasks: Tasks

  constructor(cluster: string, group: Followable, knowledge: Knowledge, ports: Ports) {
    this.#tasks = new Tasks(ports.clock)
    this.#group = group
    this.#knowledge = knowledge
    this.#ports = ports
    this.#follower = follower.newFollower(ports.transport.self, cluster, group.name, positionOf(group))
    this.#source = source.newSource(cluster, group.name)
  }

  stop(): void {
    this.#tasks.stop()
    for (const reply of this.#replies.values()) reply(failed(STOPPING))
    this.#replies.clear()
  }

  answer(from: PeerId, ask: Parameters<typeof followAsk.encode>[0], reply: Done<Uint8Array>): void {
    if (this.#tasks.isStopped) return reply(failed(STOPPING))
    const token = ++this.#token
    this.#replies.set(token, reply)
    if (this.#follower.wanted) this.#feed({ kind: 'heard', position: ask })
    this.#serve({ kind: 'ask', token, from, ask })
    this.#schedule()
  }

  /** Notes that a peer has connected or disconnected, so that the candidate sources are ranked again soon. */
  outdated(): void {
    this.#isOutdated = true
  }

  /**
   * Starts or stops fetching the group's log from other peers, and answers the peers that wait for entries from this
   * peer. It is called whenever anything may have changed, and is cheap if nothing has.
   */
  update(): void {
    // Guards against reentry: an effect may apply entries, which calls this method again.
    if (this.#tasks.isStopped || this.#isUpdating) return
    this.#isUpdating = true
    const nowMs = this.#ports.clock.nowMs()
    const leader = this.#group.heardLeader()
    const isHalted = this.#group.halted !== undefined
    if (leader !== '' && !isHalted) this.#leaderMs = nowMs
    const isMember = this.#group.isMember(this.#ports.transport.self)
    const graceMs = isMember ? FOLLOW_AFTER_MS : 0
    const wanted = !isHalted && leader === '' && nowMs - this.#leaderMs >= graceMs
    if (wanted && nowMs - this.#rankedMs >= (this.#isOutdated ? RANK_MS_MIN : RANK_MS_MAX)) {
      this.#rankedMs = nowMs
      this.#isOutdated = false
      this.#feed({ kind: 'candidates', candidates: this.#candidates() })
    }
    if (wanted !== this.#follower.wanted) this.#feed({ kind: 'wanted', wanted })
    this.#feed({ kind: 'position', position: positionOf(this.#group) })
    this.#serve({ kind: 'look' })
    this.#isUpdating = false
    this.#schedule()
  }

  /**
   * Turns to the peer `from` if the present source delivers nothing, although this peer lacks a committed entry. A long
   * poll on a broken path looks like one that has no news, and may be held for half an hour.
   */
  expect(index: number, from: PeerId): void {
    const had = positionOf(this.#group).index
    if (had >= index) return
    this.#tasks.after(EXPECTED_MS, () => {
      if (positionOf(this.#group).index !== had) return
      this.#feed({ kind: 'stuck', instead: from })
      this.update()
    })
  }

  followed(): Followed {
    return { source: this.#follower.source, ageMs: this.#ageMs(), isDismissed: this.#isDismissed }
  }

  #ageMs(): number {
    if (this.#group.heardLeader() !== '' && this.#group.halted === undefined) return 0
    const nowMs = this.#ports.clock.nowMs()
    return Math.min(nowMs - this.#leaderMs, follower.ageMs(this.#follower, nowMs))
  }

  #candidates(): Candidate[] {
    const { transport } = this.#ports
    const connected = new Set(transport.connected())
    return this.#knowledge.peers(this.#group.name).map(([peer, near]) => {
      const member = this.#group.isMember(peer)
      const quiet = this.#knowledge.isQuiet(peer)
      return {
        peer,
        near,
        member,
        quiet,
        connected: quiet || connected.has(peer),
        rttMs: transport.rttMs(peer),
      }
    })
  }

  #feed(event: follower.Event): void {
    for (const effect of follower.step(this.#follower, event, this.#ports.clock.nowMs()))
      this.#perform(effect)
  }

  #perform(effect: follower.Effect): void {
    switch (effect.kind) {
      case 'ask':
        return this.#ask(effect)
      case 'entries':
        return this.#took(this.#group.learn(effect.entries))
      case 'snapshot':
        if (this.#declines(effect.generation)) return this.#feed({ kind: 'declined' })
        return this.#took(this.#group.install(effect.generation, effect.snapshot))
      case 'blame':
        return this.#ports.transport.blame(effect.peer, effect.why)
    }
  }

  #declines(generation: number): boolean {
    const isRefused = this.#knowledge.accepts?.(this.#group.name, this.#follower.source, generation) === false
    return isRefused || this.#group.declines(generation)
  }

  #took(why: string | undefined): void {
    if (why !== undefined) this.#feed({ kind: 'refused', why })
  }

  #ask({ to, serial, ask, timeoutMs }: follower.Effect & { kind: 'ask' }): void {
    this.#ports.transport.request(to, FOLLOW, followAsk.encode(ask), timeoutMs, (outcome) => {
      if (this.#tasks.isStopped) return
      this.#isDismissed = !outcome.ok && (this.#isDismissed || isFinalRefusal(outcome.failure))
      if (outcome.ok) this.#hear(to, serial, outcome.value)
      else this.#feed({ kind: 'failed', serial })
      this.update()
    })
  }

  #hear(from: PeerId, serial: number, frame: Uint8Array): void {
    try {
      const before = this.#follower.news
      this.#feed({ kind: 'answer', serial, answer: followAnswer.decode(frame) })
      const { news } = this.#follower
      if (news !== undefined && news !== before) this.#group.hint(news.standing.leader)
    } catch (error) {
      if (!(error instanceof GodwitError)) throw error
      if (!isUnknown(error)) this.#ports.transport.blame(from, error.message)
      this.#feed({ kind: 'failed', serial })
    }
  }

  #serve(event: source.Event): void {
    const { generation, log, snapshot, term } = this.#group.held()
    const leader = this.#group.heardLeader()
    const standing = {
      term,
      leader: leader === '' ? (this.#follower.news?.standing.leader ?? '') : leader,
      ageMs: Math.min(AGE_MS_MAX, Math.round(this.#ageMs())),
      path: leader === '' ? follower.pathOf(this.#follower) : [],
    }
    const view = { generation, log, snapshot, standing }
    for (const { token, answer } of source.step(this.#source, event, view, this.#ports.clock.nowMs())) {
      const reply = this.#replies.get(token)
      this.#replies.delete(token)
      reply?.(ok(followAnswer.encode(answer)))
    }
  }

  /**
   * Sets one timer for the next due event of two state machines: the follower, which fetches log entries, and the
   * source, which serves them to other peers.
   */
  #schedule(): void {
    this.#timer?.cancel()
    const { clock } = this.#ports
    const beatMs = periodicPauseMs(clock, FOLLOW_BEAT_MS)
    const dueMs = Math.min(source.dueMs(this.#source), follower.dueMs(this.#follower))
    // The wait is at least 1 ms. A shorter wait is rounded down, so the timer would fire repeatedly before the event is
    // due.
    const waitMs = Math.max(1, Math.min(beatMs, dueMs - clock.nowMs()))
    this.#timer = this.#tasks.after(waitMs, () => this.update())
  }
}

/** The time within which a working source delivers an entry that is known to be committed. */
const EXPECTED_MS = 2_000
/** The largest age that the message field can hold. */
const AGE_MS_MAX = 365 * 86_400_000
/**
 * The bounds of the interval for ranking log sources. Ranking looks at every known peer, and `update` runs with every
 * entry. So candidates are ranked again soon after connections have changed, and otherwise rarely, because members and
 * positions change slowly.
 */
const RANK_MS_MIN = 250
const RANK_MS_MAX = 2_000

const isFinalRefusal = (failure: Failure): boolean => failure.code === 'FORBIDDEN' && failure.isFinal === true

const positionOf = (group: Followable): Position => {
  const { generation, log } = group.held()
  return { generation, index: log.applied }
}
