/**
 * The clients that wait for one Raft group on this peer. A proposal waits under a token until it is in the log, then
 * under its index until that is applied; reads and transfers wait under their tokens. Each client is answered once:
 * with a refusal when its proposal is in no log, with OUTCOME_UNKNOWN when it may be in one.
 */
import { describeFailure, type Failure } from '../../../protocols/errors.ts'
import { ELECTION_TICKS, PROPOSALS_MAX, TICK_MS } from '../../../protocols/limits.ts'
import { type Done, failed, ok, type Outcome } from '../../../protocols/outcome.ts'
import { type Answered, envelopeCommand } from '../../../protocols/raft/envelope.ts'
import { type MemberId, peerOf } from '../../../protocols/raft/member.ts'
import type { Entry, RaftEffect } from '../../../protocols/raft/types.ts'
import type { Tasks } from '../../base/tasks.ts'

/**
 * The timeout of a leadership transfer. The core gives up after an election timeout, and the new leader's first message
 * may take a little longer.
 */
const TRANSFER_MS = ELECTION_TICKS * TICK_MS + 500

export const STOPPING: Failure = { code: 'STOPPING', peer: 'this peer' }

export type Answer = Done<Outcome<unknown>>
type Pending = { readonly term: number; readonly done: Answer }
type EffectOf<K extends RaftEffect['kind']> = Extract<RaftEffect, { kind: K }>

export class PendingRequests {
  readonly #group: string
  readonly #asked = new Map<number, Answer>()
  readonly #pending = new Map<number, Pending>()
  readonly #reads = new Map<number, Done<void>>()
  readonly #transfers = new Map<number, Done<void>>()
  readonly #tasks: Tasks
  #nextToken = 1

  constructor(group: string, tasks: Tasks) {
    this.#group = group
    this.#tasks = tasks
  }

  /** Registers a proposal, and returns the token by which the Raft core refers to it. */
  proposal(done: Answer): number {
    this.#asked.set(this.#nextToken, done)
    return this.#nextToken++
  }

  /** Whether PROPOSALS_MAX proposals wait. */
  get isFull(): boolean {
    return this.#asked.size + this.#pending.size >= PROPOSALS_MAX
  }

  read(done: Done<void>): number {
    this.#reads.set(this.#nextToken, done)
    return this.#nextToken++
  }

  transfer(to: MemberId, done: Done<void>): number {
    const token = this.#nextToken++
    this.#transfers.set(token, done)
    const late: Failure = { code: 'TIMEOUT', what: `the transfer to ${peerOf(to)}`, afterMs: TRANSFER_MS }
    this.#tasks.after(TRANSFER_MS, () => take(this.#transfers, token)?.(failed(late)))
    return token
  }

  proposed({ token, index, term }: EffectOf<'proposed'>): void {
    const done = take(this.#asked, token)
    if (done !== undefined) this.#pending.set(index, { term, done })
  }

  readReady(token: number): void {
    take(this.#reads, token)?.(ok(undefined))
  }

  refused(effect: EffectOf<'refused'>): void {
    const { token } = effect
    const done = take(this.#asked, token) ?? take(this.#reads, token) ?? take(this.#transfers, token)
    done?.(failed(refusal(this.#group, effect)))
  }

  /** Completes all leadership transfers because another member leads, even if that member was not their target. */
  leaderChanged(): void {
    for (const done of takeAll(this.#transfers)) done(ok(undefined))
  }

  /** Answers the proposal that waits for this entry. `applied` is undefined for an entry that no state machine sees. */
  applied({ index, term, data }: Entry, applied: Answered<unknown> | undefined): void {
    const pending = take(this.#pending, index)
    if (pending === undefined) return
    // Another leader has overwritten the entry; a later leader may still commit the proposal from another log.
    if (pending.term !== term) return pending.done(failed(lost(this.#group)))
    if (applied === undefined) return pending.done(ok(ok(undefined)))
    if (applied.kind === 'answer') return pending.done(ok(applied.outcome))
    pending.done(failed(unanswered(this.#group, data, applied.kind)))
  }

  /**
   * Fails all appended proposals with OUTCOME_UNKNOWN after this peer has lost leadership. The next leader may
   * overwrite or commit them.
   */
  abandonProposals(): void {
    for (const { done } of takeAll(this.#pending)) done(failed(lost(this.#group)))
  }

  /**
   * Fails all requests after a failed write. Proposals that are already in the log stay there and are written again, so
   * they may still commit.
   */
  unwritable(failure: Failure): void {
    const isOfDisk = failure.code === 'DISK_FULL' || failure.code === 'IO'
    this.#refuseAll(
      failure,
      isOfDisk ? { ...failure, pending: true } : unknown(this.#group, describeFailure(failure)),
    )
  }

  superseded(): void {
    const why = unknown(this.#group, 'the group started a new generation')
    this.#refuseAll(why, why)
  }

  stop(): void {
    this.#refuseAll(STOPPING, unknown(this.#group, 'this peer stops'))
  }

  /** Fails every request: with `failure` if it is in no log, and with `open` if it may be in a log. */
  #refuseAll(failure: Failure, open: Failure): void {
    const refused = [...takeAll(this.#asked), ...takeAll(this.#reads), ...takeAll(this.#transfers)]
    const pending = takeAll(this.#pending)
    for (const done of refused) done(failed(failure))
    for (const { done } of pending) done(failed(open))
  }
}

function take<T>(from: Map<number, T>, key: number): T | undefined {
  const value = from.get(key)
  from.delete(key)
  return value
}

/**
 * Empties the map and returns its values. This happens before clients are answered, because an answered client may ask
 * again at once.
 */
function takeAll<T>(from: Map<number, T>): T[] {
  const all = [...from.values()]
  from.clear()
  return all
}

const unknown = (group: string, why: string): Failure => ({ code: 'OUTCOME_UNKNOWN', group, why })
const lost = (group: string): Failure => unknown(group, 'the leader changed')

function unanswered(group: string, data: Uint8Array, kind: 'expired' | 'forgotten'): Failure {
  if (kind === 'forgotten') return unknown(group, 'it was done, and its answer is no longer kept')
  const asked = envelopeCommand.decode(data)
  return { code: 'SESSION_EXPIRED', group, session: asked.kind === 'do' ? asked.session : 0 }
}

function refusal(group: string, { why, leader: member }: EffectOf<'refused'>): Failure {
  const leader = peerOf(member)
  // During a leadership transfer the client gets NO_LEADER, because the new leader is not elected yet.
  if (why === 'transferring') return { code: 'NO_LEADER', group, afterMs: 0 }
  if (why === 'not-leader') {
    return leader === '' ? { code: 'NO_LEADER', group, afterMs: 0 } : { code: 'NOT_LEADER', group, leader }
  }
  return { code: 'PROPOSAL_DROPPED', group, why }
}
