/**
 * One member of a Raft group, as a pure core: `step(raft, event)` changes `raft` and returns the effects that the host
 * performs, in order. types.ts lists events and effects. The algorithm is that of Ongaro and Ousterhout (2014) and
 * Ongaro's thesis; names are etcd's.
 *
 * These properties hold whatever messages are lost, repeated or late, and whichever members crash and lose unsynced
 * writes:
 *
 *   election safety        at most one leader is elected in a term
 *   log matching           if two logs have an entry with the same index and term, all entries before it are the same
 *   leader completeness    a committed entry is in the log of every later leader
 *   state machine safety   no two members apply different entries at the same index
 *
 * Order of effects: the write, messages, answers, the role, a snapshot to restore, reads, entries to apply.
 */
import {
  campaign,
  countOwnVote,
  forgetLeader,
  handleTimeoutNow,
  handleVoteRequest,
  handleVoteResponse,
  ignoresVotes,
} from './election.ts'
import { handleAppend, handleHeartbeat } from './follower.ts'
import { learn, learnSnapshot } from './committed-entries.ts'
import * as logs from './log.ts'
import type { MemberId } from './member.ts'
import type { Message } from './messages.ts'
import { failReads, handleReadIndex, handleReadIndexResponse, read, takeReady } from './read-index.ts'
import { leaveJoint, proposeChange, switchConfiguration } from './reconfiguration.ts'
import * as replication from './replication.ts'
import { becomeFollower, drawElectionTimeout, setLeader } from './roles.ts'
import { handleSnapshot, handleSnapshotStatus, makeSnapshot } from './snapshot.ts'
import { emptyOut, type Raft, send } from './state.ts'
import { rest, tick } from './ticks.ts'
import { transfer } from './transfer.ts'
import type { Configuration, Entry, RaftConfig, RaftEffect, RaftEvent, Recovered, Role } from './types.ts'
import { flushWrites, stored } from './writes.ts'

export type { Raft } from './state.ts'
export { dueInTicks } from './ticks.ts'

export function create(config: RaftConfig, recovered: Recovered): Raft {
  const { hardState, snapshot } = recovered
  const { term, vote } = hardState
  const log = logs.recoveredLog(recovered)
  const raft: Raft = {
    config,
    life: Math.floor(config.dice() * 2 ** 48),
    role: 'follower',
    term,
    vote,
    leader: '',
    log,
    snapshot,
    configuration: snapshot.configuration,
    configurations: [],
    timing: {
      heartbeatTicks: config.heartbeatTicks,
      electionTicks: config.electionTicks,
      ...(config.staggerTicks !== undefined && { staggerTicks: config.staggerTicks }),
    },
    electionElapsed: 0,
    heartbeatElapsed: 0,
    beats: 0,
    beatsAtCheck: 0,
    electionTimeout: 0,
    restTicks: 0,
    votes: new Map(),
    progress: new Map(),
    transferee: '',
    lastChangeIndex: 0,
    uncommittedBytes: 0,
    isHalted: false,
    reading: {
      asked: 0,
      confirmed: 0,
      postponed: [],
      pending: [],
      forwarded: new Map(),
      nextSerial: 1,
      ready: [],
    },
    writing: {
      nextToken: 1,
      durable: hardState,
      handed: hardState,
      inFlight: [],
      snapshot: undefined,
      storedTo: log.stable,
      waiting: [],
      promised: [],
    },
    incoming: undefined,
    reported: { role: 'follower', term, leader: '' },
    out: emptyOut(),
  }
  becomeFollower(raft, term, '')
  return raft
}

export function step(raft: Raft, event: RaftEvent): RaftEffect[] {
  // After a restart the committed entries are applied before any decision: they may change the configuration.
  apply(raft)
  handle(raft, event)
  apply(raft)
  return flush(raft)
}

function handle(raft: Raft, event: RaftEvent): void {
  switch (event.kind) {
    case 'tick':
      return tick(raft, event.count ?? 1)
    case 'message':
      return handleMessage(raft, event.message)
    case 'propose':
      return replication.propose(raft, event.proposals)
    case 'propose-change':
      return proposeChange(raft, event.token, event.change)
    case 'read':
      return read(raft, event.token)
    case 'stored':
      if (!stored(raft, event.token)) return
      countOwnVote(raft)
      return replication.handleOwnWrite(raft)
    case 'applied':
      return handleApplied(raft, event.index)
    case 'compact':
      return makeSnapshot(raft, event.index, event.data)
    case 'learn':
      return learn(raft, event.entries)
    case 'learn-snapshot':
      return learnSnapshot(raft, event.snapshot)
    case 'unreachable':
      return replication.handleUnreachable(raft, event.peer)
    case 'report-snapshot':
      return replication.handleSnapshotReport(raft, event.peer, event.status === 'finish')
    case 'transfer':
      return transfer(raft, event.to, event.token)
    case 'forget-leader':
      return forgetLeader(raft)
    case 'campaign':
      return campaign(raft)
    case 'halt':
      raft.isHalted = true
      // A halted leader, which cannot apply further entries, steps down, so that another member can lead. Its reads
      // would never be ready.
      becomeFollower(raft, raft.term, raft.role === 'leader' ? '' : raft.leader)
      return failReads(raft)
    case 'rest':
      return rest(raft, event.ticks)
    case 'timing': {
      const { kind: _, ...timing } = event
      raft.timing = timing
      return drawElectionTimeout(raft)
    }
  }
}

function handleApplied(raft: Raft, index: number): void {
  const { log } = raft
  const before = log.applied
  log.applied = Math.max(before, Math.min(index, log.applying))
  replication.countApplied(raft, before + 1, log.applied)
  leaveJoint(raft)
}

function handleMessage(raft: Raft, message: Message): void {
  if (!isAddressed(raft, message)) return
  if (message.term > raft.term) {
    if ((message.kind === 'MsgVote' || message.kind === 'MsgPreVote') && ignoresVotes(raft, message)) return
    // A pre-vote asks about a future term; only a real election raises the term.
    const onlyTalk = message.kind === 'MsgPreVote' || (message.kind === 'MsgPreVoteResp' && !message.reject)
    if (!onlyTalk) becomeFollower(raft, message.term, isFromLeader(message) ? message.from : '')
  } else if (message.term < raft.term) {
    return handleLowerTerm(raft, message)
  }
  if (isFromLeader(message)) return handleFromLeader(raft, message)
  handleFromMember(raft, message)
}

/**
 * Whether a message is for this member, mesh, group and generation. A message of a newer generation also reports this
 * log as superseded.
 */
function isAddressed({ config, out }: Raft, { cluster, group, generation, to }: Message): boolean {
  if (cluster !== config.cluster || group !== config.group) return false
  if (generation > config.generation) out.answers.push({ kind: 'superseded', generation })
  return generation === config.generation && to === config.self
}

type FromLeader = Extract<Message, { kind: 'MsgApp' | 'MsgHeartbeat' | 'MsgSnap' }>

const isFromLeader = (message: Message): message is FromLeader =>
  message.kind === 'MsgApp' || message.kind === 'MsgHeartbeat' || message.kind === 'MsgSnap'

/**
 * Handles a message from an older term. A former leader learns the new term and steps down. So does a leader whose
 * follower has a higher term: other members ignore that follower's campaigns while they hear the leader, so without
 * this answer it would stay cut off. A pre-candidate learns the term in the same way.
 */
function handleLowerTerm(raft: Raft, message: Message): void {
  const { from: to } = message
  const { preVote, checkQuorum } = raft.config
  const tells = preVote !== false || checkQuorum !== false
  if (tells && (message.kind === 'MsgApp' || message.kind === 'MsgHeartbeat')) {
    send(raft, { kind: 'MsgAppResp', to, index: 0, reject: false, rejectHint: 0, logTerm: 0 })
  } else if (message.kind === 'MsgPreVote') {
    send(raft, { kind: 'MsgPreVoteResp', to, reject: true })
  }
}

/**
 * Handles a message from the leader. The sender need not be in the configuration: a member that was just added may not
 * know its leader.
 */
function handleFromLeader(raft: Raft, message: FromLeader): void {
  if (raft.role === 'leader') return
  if (raft.role === 'follower') setLeader(raft, message.from)
  else becomeFollower(raft, raft.term, message.from)
  raft.electionElapsed = 0
  if (message.kind === 'MsgApp') handleAppend(raft, message)
  else if (message.kind === 'MsgHeartbeat') handleHeartbeat(raft, message)
  else handleSnapshot(raft, message)
}

function handleFromMember(raft: Raft, message: Exclude<Message, FromLeader>): void {
  switch (message.kind) {
    case 'MsgVote':
    case 'MsgPreVote':
      return handleVoteRequest(raft, message)
    case 'MsgVoteResp':
    case 'MsgPreVoteResp':
      return handleVoteResponse(raft, message)
    case 'MsgReadIndex':
      return handleReadIndex(raft, message)
    case 'MsgReadIndexResp':
      return handleReadIndexResponse(raft, message)
    case 'MsgAppResp':
      return replication.handleAppendResponse(raft, message)
    case 'MsgHeartbeatResp':
      return replication.handleHeartbeatResponse(raft, message)
    case 'MsgSnapStatus':
      return handleSnapshotStatus(raft, message)
    case 'MsgTimeoutNow':
      return handleTimeoutNow(raft)
    case 'MsgTransferLeader':
      return transfer(raft, message.transferee)
  }
}

/** Hands out entries that are committed and on this disk. A configuration change takes effect here. */
function apply(raft: Raft): void {
  const { log } = raft
  const to = Math.min(log.commit, log.stable)
  if (log.applying < log.base.index || to <= log.applying) return
  const given = logs.slice(log, log.applied + 1, log.applying)
  for (const entry of withinBound(raft, given, logs.slice(log, log.applying + 1, to))) {
    log.applying = entry.index
    raft.out.apply.push(entry)
    if (entry.kind === 'configuration') switchConfiguration(raft, entry.index, entry.data)
  }
}

/**
 * Limits the entries that the state machine has not applied yet to `maxCommittedSizePerReady` bytes, or to one entry.
 */
function withinBound({ config }: Raft, given: readonly Entry[], entries: Entry[]): Entry[] {
  const { maxCommittedSizePerReady: most = Infinity } = config
  if (most === Infinity) return entries
  let bytes = given.reduce((sum, { data }) => sum + data.length, 0)
  const end = entries.findIndex(({ data }, at) => (bytes += data.length) > most && given.length + at > 0)
  return end === -1 ? entries : entries.slice(0, end)
}

function flush(raft: Raft): RaftEffect[] {
  const writes = flushWrites(raft)
  const { out, reported, role, term, leader } = raft
  raft.out = emptyOut()
  const effects: RaftEffect[] = writes.filter(({ kind }) => kind === 'store')
  for (const message of out.messages) effects.push({ kind: 'send', message })
  effects.push(...writes.filter(({ kind }) => kind !== 'store'), ...out.answers)
  if (reported.role !== role || reported.term !== term || reported.leader !== leader) {
    raft.reported = { role, term, leader }
    effects.push({ kind: 'role', role, term, leader })
  }
  // The host may fail to read a snapshot and halt, so reads that need the snapshot become ready only with the next
  // event.
  if (out.restore !== undefined) effects.push({ kind: 'restore', snapshot: out.restore })
  else effects.push(...takeReady(raft))
  if (out.apply.length > 0) effects.push({ kind: 'apply', entries: out.apply })
  return effects
}

export type Status = {
  readonly role: Role
  readonly term: number
  readonly leader: MemberId
  readonly commit: number
  readonly applied: number
  readonly lastIndex: number
  readonly snapshotIndex: number
  readonly configuration: Configuration
  /** The replication progress of each member, sorted by id. Only a leader has it. */
  readonly progress: readonly {
    readonly peer: MemberId
    readonly state: 'probe' | 'replicate' | 'snapshot'
    readonly match: number
    readonly recentActive: boolean
    /** The newest feature level that the member has reported. */
    readonly level: number
  }[]
}

/** Returns a copy of this member's current status. */
export function status(raft: Raft): Status {
  const { role, term, leader, log, snapshot, configuration, progress } = raft
  return {
    role,
    term,
    leader,
    commit: log.commit,
    applied: log.applied,
    lastIndex: logs.lastIndex(log),
    snapshotIndex: snapshot.index,
    configuration,
    progress: [...progress]
      .map(([peer, { state, match, recentActive, level }]) => ({ peer, state, match, recentActive, level }))
      .sort((a, b) => (a.peer < b.peer ? -1 : 1)),
  }
}
