/**
 * Writes to disk, and messages that depend on them. One write is in flight at a time, unless configured otherwise;
 * everything that comes up meanwhile shares the next one (group commit). Writes complete in order. A message that
 * promises something leaves with the token of the write that makes the promise durable, or waits here for such a write.
 *
 * Entries of a write in flight may be overwritten before it completes. Its `upTo` is then lowered, so that the
 * completion counts only for entries before the first overwritten one.
 */
import type { Message } from './messages.ts'
import * as logs from './log.ts'
import { currentHardState, type Raft, type Write } from './state.ts'
import type { Entry, HardState, RaftEffect, Snapshot } from './types.ts'

/**
 * Appends entries to the log, overwriting any at the same indexes. Every append must use this function, so that writes
 * in flight are adjusted.
 */
export function appendToLog(raft: Raft, entries: readonly Entry[]): void {
  const first = entries[0]
  if (first === undefined) return
  replaced(raft, first.index)
  logs.append(raft.log, entries)
}

/** Replaces the whole log by another member's snapshot. */
export function installSnapshot(raft: Raft, snapshot: Snapshot): void {
  replaced(raft, 0)
  logs.replace(raft.log, snapshot)
  raft.writing.snapshot = { snapshot, installs: true }
}

function replaced({ writing }: Raft, from: number): void {
  for (const write of writing.inFlight) write.upTo = Math.min(write.upTo, from - 1)
  // Overwritten entries never become durable here, so their acknowledgements must not be sent.
  writing.waiting = writing.waiting.filter((message) => message.kind !== 'MsgAppResp' || message.index < from)
}

/**
 * Records that a write is durable, so that its entries are stable and its snapshot can be restored.
 * @returns False for an unknown token.
 */
export function stored(raft: Raft, token: number): boolean {
  const { writing } = raft
  const at = writing.inFlight.findIndex((write) => write.token === token)
  if (at === -1) return false
  for (const write of writing.inFlight.splice(0, at + 1)) completed(raft, write)
  writing.promised = writing.promised.filter(({ after }) => after > token)
  return true
}

function completed({ writing, log, out }: Raft, { hardState, upTo, installs }: Write): void {
  writing.durable = hardState
  log.stable = Math.max(log.stable, upTo)
  if (installs === undefined) return
  out.restore = installs
  log.applying = log.applied = installs.index
}

/**
 * Returns the next write, if a write is due and allowed, and the messages that can be sent now or after a write in
 * flight.
 */
export function flushWrites(raft: Raft): RaftEffect[] {
  const { writing, config } = raft
  const effects: RaftEffect[] = []
  const due = isDue(raft)
  if (due && writing.inFlight.length < (config.writesInFlight ?? 1)) effects.push(nextWrite(raft))
  else if (due) return dropRepeated(raft)
  const after = writing.inFlight.at(-1)?.token
  for (const message of writing.waiting) {
    if (after === undefined) effects.push({ kind: 'send', message })
    else if (!isCovered(message, promises(raft))) {
      writing.promised.push({ after, message })
      effects.push({ kind: 'send', message, after })
    }
  }
  writing.waiting = []
  return effects
}

const promises = ({ writing }: Raft): Message[] => writing.promised.map(({ message }) => message)

/** Returns the last log index that is durable or part of a write in flight. */
const handedTo = ({ log, writing }: Raft): number =>
  Math.max(log.stable, ...writing.inFlight.map(({ upTo }) => upTo))

/**
 * Returns whether there is state to write. A higher commit index alone is not worth a sync: it goes with the next
 * write, and a restarted member learns it again. The exception is a committed configuration change. Replaced voters may
 * be gone for good, and a member that restarts with the old configuration could depend on them.
 */
function isDue(raft: Raft): boolean {
  const { term, vote, log, writing, configurations } = raft
  return (
    (configurations.at(-1)?.index ?? 0) > writing.handed.commit ||
    term !== writing.handed.term ||
    vote !== writing.handed.vote ||
    writing.snapshot !== undefined ||
    logs.lastIndex(log) > handedTo(raft)
  )
}

function nextWrite(raft: Raft): RaftEffect {
  const { writing, log } = raft
  const token = writing.nextToken++
  const hardState = currentHardState(raft)
  const entries = logs.slice(log, handedTo(raft) + 1, logs.lastIndex(log))
  const installs = writing.snapshot?.installs === true ? writing.snapshot.snapshot : undefined
  const first = entries[0]
  const effect: RaftEffect = {
    kind: 'store',
    token,
    entries,
    ...(isSame(hardState, writing.handed) ? {} : { hardState }),
    ...(writing.snapshot === undefined
      ? {}
      : { snapshot: writing.snapshot.snapshot, compactTo: log.base.index }),
    ...(installs !== undefined
      ? { dropFrom: 0 }
      : first !== undefined && first.index <= writing.storedTo
        ? { dropFrom: first.index }
        : {}),
  }
  writing.inFlight.push({ token, hardState, upTo: logs.lastIndex(log), installs })
  writing.handed = hardState
  writing.storedTo = logs.lastIndex(log)
  writing.snapshot = undefined
  return effect
}

const isSame = (a: HardState, b: HardState): boolean =>
  a.term === b.term && a.vote === b.vote && a.commit === b.commit

/**
 * Drops the waiting messages that a newer waiting message makes redundant. Without this, repeated messages would pile
 * up while the disk is stuck.
 */
function dropRepeated({ writing }: Raft): RaftEffect[] {
  writing.waiting = writing.waiting.filter(
    (message, at) => !isCovered(message, writing.waiting.slice(at + 1)),
  )
  return []
}

const isCovered = (message: Message, others: readonly Message[]): boolean =>
  others.some((other) => {
    if (other.kind !== message.kind || other.to !== message.to || other.term !== message.term) return false
    if (other.kind === 'MsgAppResp' && message.kind === 'MsgAppResp') return other.index >= message.index
    if (other.kind === 'MsgVoteResp' && message.kind === 'MsgVoteResp') return other.reject === message.reject
    return other.kind === 'MsgVote'
  })
