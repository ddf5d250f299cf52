/** A simulated group: its present and former members, the true state of the group, and the delivery of its messages. */
import { genesis } from '../../protocols/raft/genesis.ts'
import { memberOf, type MemberId, peerOf } from '../../protocols/raft/member.ts'
import { describe, message as codec, type Message } from '../../protocols/raft/messages.ts'
import { Checks } from './checkers/checks.ts'
import { FeatureChecks } from './checkers/features.ts'
import type { Checker } from './checkers/checker.ts'
import { newTruth, type Truth } from './checkers/truth.ts'
import { configurations, hasQuorum } from './fault-atlas.ts'
import { Member } from './member.ts'
import type { Host } from './host.ts'
import type { RaftNetwork } from './network.ts'
import type { Setup } from './setup.ts'
import type { Timeline } from './timeline.ts'
import type { RaftTrace } from './raft-trace.ts'

/** What a group needs from its simulation. */
export type Dependencies = {
  readonly setup: Setup
  readonly timeline: Timeline
  readonly network: RaftNetwork
  readonly hosts: readonly Host[]
  readonly checkers: readonly Checker[]
  record(line: () => string): void
}

export class Group {
  readonly name: string
  readonly setup: Setup
  readonly truth: Truth = newTruth()
  readonly checks: Checks
  readonly features = new FeatureChecks()
  /** All members so far, by id. A member whose log is lost stays, marked as gone. */
  readonly members = new Map<MemberId, Member>()
  /** Members whose data may prove damaged at their next start. They count as lost from the moment of the fault. */
  readonly damaged = new Set<MemberId>()
  /** Elected leaders, in order. */
  readonly elected: { readonly atUs: number; readonly id: MemberId; readonly term: number }[] = []
  trace: RaftTrace | undefined
  readonly #world: Dependencies
  readonly #network: RaftNetwork
  #all: Member[] = []
  /** The number of members that each host has had, which is also the incarnation of its newest member. */
  readonly #incarnations = new Map<number, number>()

  constructor(name: string, world: Dependencies) {
    this.name = name
    this.setup = world.setup
    this.#world = world
    this.#network = world.network
    this.checks = new Checks({ truth: this.truth, members: () => this.#all }, world.checkers)
  }

  found(hosts: readonly Host[]): void {
    const founders = hosts.map(({ number }) => memberOf(String(number), '1'))
    // The genesis entries count as committed before any message is sent.
    for (const entry of genesis(founders).entries) {
      this.truth.committed.set(entry.index, entry)
      this.truth.committedIn.set(entry.index, entry.term)
      this.truth.committedTo = entry.index
    }
    for (const host of hosts) this.#add(host, founders)
  }

  /** Adds a member with an empty log on `host`, which the group may admit. */
  join(host: Host): Member {
    return this.#add(host, undefined)
  }

  #add(host: Host, founders: readonly MemberId[] | undefined): Member {
    const incarnation = (this.#incarnations.get(host.number) ?? 0) + 1
    this.#incarnations.set(host.number, incarnation)
    const member = new Member(memberOf(String(host.number), String(incarnation)), host, this, founders)
    this.members.set(member.id, member)
    this.#all = [...this.members.values()]
    host.members.set(this.name, member)
    this.trace?.init(member)
    if (host.up) member.begin()
    return member
  }

  /** Marks a member's log as lost, and adds a new member with an empty log on the same host. */
  lose(member: Member): void {
    member.lose()
    this.damaged.delete(member.id)
    this.join(member.host)
    this.checks.full()
  }

  /** Restarts a member from its disk. If its log is damaged, a new member replaces it. */
  restart(member: Member): void {
    try {
      member.restart()
    } catch (error) {
      if (!this.damaged.has(member.id) || !isDamage(error)) throw error
      this.#world.record(() => `${this.name}: ${member.id} finds its log damaged`)
      return this.lose(member)
    }
    // The log was readable, so any damaged records had been overwritten before the restart.
    this.damaged.delete(member.id)
    this.trace?.init(member)
    member.begin()
  }

  able = (id: MemberId): boolean => {
    const member = this.members.get(id)
    return member !== undefined && !member.gone && !this.damaged.has(id)
  }

  /**
   * Returns whether the group keeps its quorum after the permanent loss of `ids`, and of all members that do not pass
   * `among`.
   */
  survives(ids: readonly MemberId[], among?: (member: Member) => boolean): boolean {
    const left = (id: MemberId): boolean =>
      this.able(id) && !ids.includes(id) && (among === undefined || among(this.members.get(id) as Member))
    return configurations(this.members.values()).every((each) => hasQuorum(each, left))
  }

  /** Members that believe they lead, newest term first. */
  leaders(): Member[] {
    return this.#all
      .filter(({ gone, host, raft }) => !gone && host.up && raft.role === 'leader')
      .sort((a, b) => b.raft.term - a.raft.term)
  }

  leads({ id, raft: { term } }: Member): void {
    if (this.elected.at(-1)?.term !== term) this.elected.push({ atUs: this.#world.timeline.nowUs, id, term })
  }

  /** Returns the members that still have their log, whether or not they are in the configuration. */
  alive(): Member[] {
    return this.#all.filter(({ gone }) => !gone)
  }

  after(member: Member, delayUs: number, run: () => void): void {
    const { life } = member
    this.#world.timeline.after(delayUs, () => {
      if (member.life === life && !member.gone) member.host.whenAwake(run)
    })
  }

  /** Sends a message. */
  post(from: Member, message: Message): void {
    this.checks.sent(from, message)
    this.features.sent(message)
    from.sends(message)
    const to = this.#world.hosts[Number(peerOf(message.to))]
    if (to === undefined) return
    const { timeline } = this.#world
    const wire = this.setup.codec || to.version !== from.host.version ? codec.encode(message) : undefined
    this.#network.send(from.host.number, to.number, () => {
      to.whenAwake(() => {
        const member = to.members.get(this.name)
        if (member === undefined) return
        const heard = wire === undefined ? message : codec.decode(wire)
        timeline.mix(to.number, KINDS.indexOf(message.kind), message.term)
        this.#world.record(() => `${this.name} hears ${describe(heard)}`)
        member.hear(heard)
      })
    })
  }
}

const KINDS: readonly Message['kind'][] = [
  'MsgPreVote',
  'MsgPreVoteResp',
  'MsgVote',
  'MsgVoteResp',
  'MsgApp',
  'MsgAppResp',
  'MsgHeartbeat',
  'MsgHeartbeatResp',
  'MsgSnap',
  'MsgSnapStatus',
  'MsgReadIndex',
  'MsgReadIndexResp',
]

const isDamage = (error: unknown): boolean =>
  error instanceof Error && 'failure' in error && (error.failure as { code?: string }).code === 'DATA_CORRUPT'
