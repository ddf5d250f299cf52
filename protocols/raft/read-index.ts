/**
 * Linearizable reads by ReadIndex (Raft thesis 6.4). The leader gives each read the present commit index and a *read
 * position*, a number that only grows within a term. Heartbeats carry the newest position. When a quorum has
 * acknowledged it, no other leader existed when the read arrived, and any member that has applied the commit index may
 * answer the read. Reads that arrive during a round of heartbeats share the next round.
 *
 * Positions are the leader's own numbers, so a late or repeated acknowledgement cannot confirm a later read. When the
 * leader changes, waiting reads are refused, and never left hanging.
 */
import { votersOf } from './configuration.ts'
import type { MemberId } from './member.ts'
import { READS_MAX } from '../limits.ts'
import { termAt } from './log.ts'
import type { MessageOf } from './messages.ts'
import { committedIndex } from './quorum.ts'
import { type Asker, type Raft, refuse, send } from './state.ts'
import type { RaftEffect } from './types.ts'

export function read(raft: Raft, token: number): void {
  const { reading, role, leader } = raft
  if (waiting(raft) + reading.forwarded.size + reading.ready.length >= READS_MAX) {
    return refuse(raft, token, 'busy')
  }
  if (role === 'leader') return take(raft, { kind: 'local', token })
  // A member that has halted at an unknown feature level never applies the index that the leader would answer with.
  if (leader === '' || raft.isHalted) return refuse(raft, token, 'not-leader')
  const serial = reading.nextSerial++
  reading.forwarded.set(serial, token)
  ask(raft, serial)
}

/**
 * Handles a follower's request for a read index. The leader treats a repeated request as a new read, and the follower
 * uses the first answer.
 */
export function handleReadIndex(raft: Raft, { from: peer, life, serial }: MessageOf<'MsgReadIndex'>): void {
  if (raft.role === 'leader' && waiting(raft) < READS_MAX) {
    return take(raft, { kind: 'remote', peer, life, serial })
  }
  send(raft, { kind: 'MsgReadIndexResp', to: peer, life, serial, index: 0, reject: true })
}

export function handleReadIndexResponse(raft: Raft, message: MessageOf<'MsgReadIndexResp'>): void {
  const { reading, life } = raft
  const token = message.life === life ? reading.forwarded.get(message.serial) : undefined
  if (token === undefined) return
  reading.forwarded.delete(message.serial)
  if (message.reject) refuse(raft, token, 'no-op')
  else reading.ready.push({ token, index: message.index })
}

/**
 * Repeats a follower's unanswered requests for a read index. It runs once per heartbeat interval, because a request or
 * its answer may be lost.
 */
export function askAgain(raft: Raft): void {
  for (const serial of raft.reading.forwarded.keys()) ask(raft, serial)
}

function ask(raft: Raft, serial: number): void {
  send(raft, { kind: 'MsgReadIndex', to: raft.leader, life: raft.life, serial })
}

const waiting = ({ reading }: Raft): number => reading.pending.length + reading.postponed.length

/**
 * Returns whether an entry of the current term is committed. Until then, a new leader does not know which entries
 * earlier leaders have committed.
 */
export const hasCommittedInTerm = ({ log, term }: Raft): boolean => termAt(log, log.commit) === term

function take(raft: Raft, asker: Asker): void {
  const { reading, log, config } = raft
  if (!hasCommittedInTerm(raft)) return void reading.postponed.push(asker)
  // CheckQuorum guarantees that no other leader exists, if clocks can be trusted.
  if (config.readOnly === 'lease-based') return answer(raft, log.commit, asker)
  reading.pending.push({ position: reading.asked + 1, index: log.commit, asker })
  if (reading.confirmed === reading.asked) nextRound(raft)
}

/**
 * Starts the postponed reads once the first entry of this term is committed. It is called whenever the commit index
 * advances.
 */
export function releasePostponed(raft: Raft): void {
  if (raft.reading.postponed.length === 0 || !hasCommittedInTerm(raft)) return
  for (const asker of raft.reading.postponed.splice(0)) take(raft, asker)
}

function nextRound(raft: Raft): void {
  if (!advancePosition(raft)) return
  for (const peer of votersOf(raft.configuration)) sendHeartbeat(raft, peer)
  countPositions(raft)
}

/**
 * Sends heartbeats to all members. Every heartbeat carries the newest read position, so the next round makes up for a
 * lost round.
 */
export function broadcastHeartbeat(raft: Raft): void {
  advancePosition(raft)
  for (const peer of raft.progress.keys()) sendHeartbeat(raft, peer)
}

function advancePosition({ reading }: Raft): boolean {
  const waits = (reading.pending.at(-1)?.position ?? 0) > reading.asked
  if (waits) reading.asked++
  return waits
}

function sendHeartbeat(raft: Raft, peer: MemberId): void {
  const progress = raft.progress.get(peer)
  if (peer === raft.config.self || progress === undefined) return
  const commit = Math.min(progress.match, raft.log.commit)
  const resting = raft.restTicks > 0 && { restTicks: raft.restTicks }
  send(raft, {
    kind: 'MsgHeartbeat',
    to: peer,
    commit,
    read: raft.reading.asked,
    beat: ++raft.beats,
    ...resting,
  })
}

/** Records at the leader that a member has acknowledged a read position. */
export function acknowledgePosition(raft: Raft, peer: MemberId, position: number): void {
  const progress = raft.progress.get(peer)
  if (progress === undefined || position <= progress.read) return
  progress.read = position
  countPositions(raft)
}

/**
 * Answers the reads whose position a quorum has acknowledged. It is also called after a configuration change, which
 * changes the quorum.
 */
export function countPositions(raft: Raft): void {
  const { reading, configuration, progress, config } = raft
  const reached = (peer: MemberId): number =>
    peer === config.self ? reading.asked : (progress.get(peer)?.read ?? 0)
  const confirmed = Math.min(reading.asked, committedIndex(configuration, reached))
  if (confirmed <= reading.confirmed) return
  reading.confirmed = confirmed
  const open = reading.pending.findIndex(({ position }) => position > confirmed)
  const done = reading.pending.splice(0, open === -1 ? reading.pending.length : open)
  for (const { index, asker } of done) answer(raft, index, asker)
  nextRound(raft)
}

function answer(raft: Raft, index: number, asker: Asker): void {
  if (asker.kind === 'local') {
    raft.reading.ready.push({ token: asker.token, index })
  } else {
    const { peer, life, serial } = asker
    send(raft, { kind: 'MsgReadIndexResp', to: peer, life, serial, index, reject: false })
  }
}

/** Removes the confirmed reads whose index is applied, and returns a `read-ready` effect for each. */
export function takeReady({ reading, log }: Raft): RaftEffect[] {
  if (reading.ready.length === 0) return []
  const done = reading.ready.filter(({ index }) => index <= log.applied)
  reading.ready = reading.ready.filter(({ index }) => index > log.applied)
  return done.map(({ token, index }) => ({ kind: 'read-ready', token, index }))
}

/** Refuses all waiting reads after the leader or the term has changed, so that their clients can retry at once. */
export function failReads(raft: Raft): void {
  const { reading } = raft
  const tokens = [
    ...[...reading.postponed, ...reading.pending.map(({ asker }) => asker)].flatMap((asker) =>
      asker.kind === 'local' ? [asker.token] : [],
    ),
    ...reading.forwarded.values(),
    ...reading.ready.map(({ token }) => token),
  ]
  Object.assign(reading, { asked: 0, confirmed: 0, postponed: [], pending: [], ready: [] })
  reading.forwarded.clear()
  for (const token of tokens) refuse(raft, token, 'not-leader')
}
