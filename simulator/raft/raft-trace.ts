/**
 * Writes the steps of one group in the format of etcd's trace validation (state_trace.go, Traceetcdraft.tla), so that
 * its TLA+ model can follow them. Members are numbers there. A pre-candidate is a follower in that model, which has no
 * pre-votes.
 *
 * The lines of a step come in this order: receive, stored, role, entries, commit, configuration, sends, and Ready,
 * after which the messages are in flight. Each line has the state of the model at that point: before the message for
 * `Receive`, else after the line. As in etcd, a leader's own log and a candidate's own vote are messages to itself,
 * sent when they are made and received when they are on disk. A message that was ignored has no line, as if it were
 * lost. The number of lines is limited to what a model checker can take.
 */
import { decodeChange } from '../../protocols/raft/configuration.ts'
import * as logs from '../../protocols/raft/log.ts'
import type { MemberId } from '../../protocols/raft/member.ts'
import type { Message } from '../../protocols/raft/messages.ts'
import type { RaftEffect, RaftEvent } from '../../protocols/raft/types.ts'
import type { MemberView } from './checkers/member-view.ts'

const ROLES = {
  follower: 'StateFollower',
  'pre-candidate': 'StateFollower',
  candidate: 'StateCandidate',
  leader: 'StateLeader',
} as const

const SENT: Partial<Record<Message['kind'], string>> = {
  MsgApp: 'SendAppendEntriesRequest',
  MsgHeartbeat: 'SendAppendEntriesRequest',
  MsgSnap: 'SendAppendEntriesRequest',
  MsgAppResp: 'SendAppendEntriesResponse',
  MsgHeartbeatResp: 'SendAppendEntriesResponse',
  MsgVote: 'SendRequestVoteRequest',
  MsgVoteResp: 'SendRequestVoteResponse',
}

const ACTIONS = {
  'add-node': 'AddNewServer',
  'add-learner-node': 'AddLearner',
  'remove-node': 'RemoveServer',
  'update-node': 'UpdateServer',
} as const

const LINES_MAX = 1_000_000

/** A message of a member to itself. An `index` of 0 stands for the member's vote for itself. */
type Own = { readonly name: string; readonly term: number; readonly index: number; readonly msg: object }

const lastIndexOf = ({ base, entries }: MemberView['before']): number => base + entries.length

/** The commit index that a message can convey: a MsgApp conveys none beyond its last entry. */
function commitOf(message: Message): number {
  if (message.kind === 'MsgApp') return Math.min(message.commit, message.index + message.entries.length)
  return message.kind === 'MsgHeartbeat' ? message.commit : 0
}

export class RaftTrace {
  readonly lines: string[] = []
  readonly #numbers = new Map<MemberId, string>()
  /** Messages of members to themselves that they have not received. */
  readonly #toSelf = new Map<MemberId, Own[]>()
  /** The members for which trace lines were written since their last `Ready` line. */
  readonly #busy = new Set<MemberId>()

  init(m: MemberView): void {
    this.#toSelf.set(m.id, [])
    this.#line('InitState', m)
    this.#line('BecomeFollower', m)
    this.#busy.delete(m.id)
  }

  /** Writes the trace lines of one step. Call it after the step, before the step's effects are performed. */
  stepped(m: MemberView, event: RaftEvent, effects: readonly RaftEffect[]): void {
    const { raft, before: was } = m
    if (event.kind === 'message') this.#received(m, event.message)
    if (event.kind === 'stored') this.#stored(m)
    const role = raft.role === 'pre-candidate' ? 'follower' : raft.role
    const wasRole = was.role === 'pre-candidate' ? 'follower' : was.role
    const grew = raft.term > was.term
    const old = { log: lastIndexOf(was) }
    const state = this.#state(raft.term, raft.vote, was.commit)
    if (raft.vote === m.id && grew && role !== 'follower') {
      this.#line('BecomeCandidate', m, { ...old, state, role: 'StateCandidate' })
      this.#sendToSelf(m, 'SendRequestVoteResponse', 'MsgVoteResp', 0, {
        ...old,
        state,
        role: 'StateCandidate',
      })
    }
    if (role === 'leader' && (wasRole !== 'leader' || grew)) this.#line('BecomeLeader', m, { ...old, state })
    if (role === 'follower' && (wasRole !== 'follower' || grew)) this.#line('BecomeFollower', m)
    if (role === 'leader') this.#appended(m, state)
    if (role === 'leader' && raft.log.commit > was.commit) this.#line('Commit', m)
    if (raft.configuration !== was.configuration) {
      const cc = { newconf: this.#all(raft.configuration.voters) }
      this.#line('ApplyConfChange', m, { prop: { cc } })
      this.#busy.delete(m.id)
    }
    for (const effect of effects) if (effect.kind === 'send') this.#sent(m, effect.message)
    if (this.#busy.has(m.id)) this.#line('Ready', m)
    this.#busy.delete(m.id)
  }

  #sent(m: MemberView, message: Message): void {
    const name = SENT[message.kind]
    // A snapshot in parts is one message: sent with the first part, received with the last.
    if (name === undefined || (message.kind === 'MsgSnap' && message.offset > 0)) return
    const progress = message.kind === 'MsgApp' ? m.raft.progress.get(message.to) : undefined
    const prop = progress && { prop: { match: progress.match, next: progress.next } }
    this.#line(name, m, { msg: this.#message(message), ...prop })
  }

  #received(m: MemberView, message: Message): void {
    const name = SENT[message.kind]
    if (name === undefined || (message.kind === 'MsgSnap' && !message.last)) return
    // A message that Raft ignores gets no line in the trace. Such a message has an older term, or asks for a vote while
    // there is a leader.
    if (message.term < m.before.term || m.raft.term < message.term) return
    this.#receive(m, name, this.#message(message))
  }

  /**
   * After a disk write has completed, traces the receipt of the member's messages to itself, which stand for its own
   * vote and appends.
   */
  #stored(m: MemberView): void {
    const { raft } = m
    const { durable } = raft.writing
    const isStored = ({ term, index }: Own): boolean =>
      index === 0 ? durable.term === term && durable.vote === m.id : index <= raft.log.stable
    const messages = (this.#toSelf.get(m.id) ?? []).filter(({ term }) => term === raft.term)
    for (const own of messages) if (isStored(own)) this.#receive(m, own.name, own.msg)
    this.#toSelf.set(
      m.id,
      messages.filter((own) => !isStored(own)),
    )
  }

  /** Writes a `Receive` line, with the member's state from before the message. */
  #receive(m: MemberView, sent: string, msg: object): void {
    const { term, vote, role, commit, configuration } = m.before
    const { voters, votersOutgoing } = configuration
    this.#line(sent.replace('Send', 'Receive'), m, {
      state: this.#state(term, vote, commit),
      role: ROLES[role],
      log: lastIndexOf(m.before),
      conf: [this.#all(voters), this.#all(votersOutgoing)],
      msg,
    })
  }

  /** Writes the lines for the entries that a leader has appended to its own log. */
  #appended(m: MemberView, state: object): void {
    const { raft, before: was } = m
    const from = lastIndexOf(was) + 1
    for (const { index, kind, data } of raft.log.entries) {
      if (index < from || index <= raft.log.base.index) continue
      const at = { state, log: index }
      if (kind === 'normal') this.#line('Replicate', m, at)
      else {
        const changes = decodeChange(data).changes.map(({ kind: what, peer }) => ({
          nid: this.#number(peer),
          action: ACTIONS[what],
        }))
        if (changes.length > 0) this.#line('ChangeConf', m, { ...at, prop: { cc: { changes } } })
      }
      this.#sendToSelf(m, 'SendAppendEntriesResponse', 'MsgAppResp', index, at)
    }
  }

  #sendToSelf(m: MemberView, name: string, type: Message['kind'], index: number, instead: object): void {
    const msg = this.#own(m, type, index)
    this.#line(name, m, { ...instead, msg })
    this.#toSelf.get(m.id)?.push({ name, term: m.raft.term, index, msg })
  }

  #state(term: number, vote: MemberId, commit: number): object {
    return { term, vote: this.#number(vote), commit }
  }

  #own({ id, raft: { term } }: MemberView, type: string, index: number): object {
    const self = this.#number(id)
    return {
      type,
      term,
      from: self,
      to: self,
      entries: 0,
      logTerm: 0,
      index,
      commit: 0,
      vote: '0',
      reject: false,
      rejectHint: 0,
    }
  }

  #message(message: Message): object {
    const { kind: type, term, from, to } = message
    const isSnap = message.kind === 'MsgSnap'
    return {
      type,
      term,
      from: this.#number(from),
      to: this.#number(to),
      entries: isSnap ? message.index : message.kind === 'MsgApp' ? message.entries.length : 0,
      logTerm: !isSnap && 'logTerm' in message ? message.logTerm : 0,
      index: !isSnap && 'index' in message ? message.index : 0,
      commit: commitOf(message),
      vote: '0',
      reject: 'reject' in message ? message.reject : false,
      rejectHint: 'rejectHint' in message ? message.rejectHint : 0,
    }
  }

  #line(name: string, m: MemberView, instead: object = {}): void {
    this.#busy.add(m.id)
    if (this.lines.length >= LINES_MAX) return
    const { id, raft } = m
    const { term, vote, role, log, configuration } = raft
    const event = {
      name,
      nid: this.#number(id),
      state: this.#state(term, vote, log.commit),
      role: ROLES[role],
      log: logs.lastIndex(log),
      conf: [this.#all(configuration.voters), this.#all(configuration.votersOutgoing)],
      ...instead,
    }
    this.lines.push(JSON.stringify({ tag: 'trace', event }))
  }

  #all(members: readonly MemberId[]): string[] {
    return members.map((id) => this.#number(id))
  }

  /** Returns a member's number in the trace. 0 stands for no member. */
  #number(id: MemberId): string {
    if (id === '') return '0'
    const known = this.#numbers.get(id) ?? String(this.#numbers.size + 1)
    this.#numbers.set(id, known)
    return known
  }
}
