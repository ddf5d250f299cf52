/**
 * Sends this peer's proposals to one group, wherever its leader is. Each proposal is carried out at most once and gets
 * its own answer: a command keeps its (session, serial) however often it is sent, and the group answers a repeated one
 * from memory (protocols/raft/envelope.ts).
 *
 *   no session ──open──▶ session ──attempt──▶ answered by the group; a refusal is an answer, too
 *                                     │  ▲
 *                no answer, or not carried out    again after LEADER_AGAIN_MS, and at once when the leader changes
 *                                     └──┴─▶ after PROPOSE_MS: refused when it was surely not carried out, else OUTCOME_UNKNOWN
 *
 * An attempt outlasts PROPOSE_MS while its leader shows signs of life (node/base/patience.ts), or while this peer
 * itself stalls. If another leader was elected meanwhile, the new leader is still asked.
 *
 * Invariant: a proposal that may still be carried out is never reported as refused. So when a session has expired, only
 * commands that can be in no log are sent again in a new session.
 */
import type { Clock, Timer } from '../../../protocols/clock.ts'
import { describeFailure, type Failure } from '../../../protocols/errors.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { ATTEMPT_MS, LEADER_AGAIN_MS, PROPOSE_MS, SESSION_WINDOW } from '../../../protocols/limits.ts'
import { type Done, failed, type Outcome } from '../../../protocols/outcome.ts'
import type { Asked } from '../../../protocols/raft/envelope.ts'
import { spelled } from '../../../protocols/wording/phrases.ts'
import type { RefusalWhy } from '../../../protocols/raft/types.ts'
import { Tasks } from '../../base/tasks.ts'
import { STOPPING } from './pending-requests.ts'

/** Sends a request to the group's leader. A value is the group's answer; a failure means that there is none. */
export type Reach = (asked: Asked, timeoutMs: number, done: Done<Outcome<unknown>>) => void

type Session = { readonly id: number; next: number; readonly open: Set<number> }

/** A request that is retried until it is answered or its deadline has passed. */
type Attempts = {
  endMs: number
  /** Whether the deadline was extended to try the successor of a slow leader. It is extended only once. */
  isExtended?: true
  readonly asked: () => Asked
  readonly done: Done<Outcome<unknown>>
  /** The failure of the last attempt that may still have been carried out. */
  unknown?: Failure
  /** The failure of the last attempt that was certainly not carried out. */
  refused?: Failure
  /** The number of attempts that are still in flight. */
  unanswered: number
  /** The number of the newest attempt. Only the failure of that attempt schedules a retry. */
  turn: number
  /** The leader to which the newest attempt went. */
  leader: PeerId
  timer?: Timer
}

type Waiting = { readonly command: Uint8Array; readonly endMs: number; readonly done: Done<unknown> }

/** The failures after which the command is certainly in no log. After any other failure it may have been appended. */
const NOT_DONE = new Set<Failure['code']>([
  'NOT_LEADER',
  'NO_LEADER',
  'PROPOSAL_DROPPED',
  'SESSION_EXPIRED',
  'PEER_BUSY',
  'NOT_FOUND',
  'FRAME_INVALID',
  'FRAME_TOO_LARGE',
  'FEATURE_OFF',
  'UNSUPPORTED',
  'FORBIDDEN',
  'SIGNATURE_NEEDED',
  'SITE_LIMITED',
])
/** Failures after which another attempt may succeed. */
const AGAIN = new Set<Failure['code']>([
  'NOT_LEADER',
  'NO_LEADER',
  'PROPOSAL_DROPPED',
  'PEER_BUSY',
  'SESSION_EXPIRED',
  'OUTCOME_UNKNOWN',
  // FORBIDDEN is retried, because the refusing peer's log may not yet have the entry that grants the permission.
  'FORBIDDEN',
])
/** The reasons for which every leader would drop a proposal, so that a retry is useless. */
const NEVER_TAKEN = new Set<string>(['too-large', 'change-invalid'] satisfies RefusalWhy[])
export const isNotDone = (failure: Failure): boolean =>
  NOT_DONE.has(failure.code) || (isOfDisk(failure) && failure.pending !== true)
const isFinal = (failure: Failure): boolean =>
  !AGAIN.has(failure.code) || (failure.code === 'PROPOSAL_DROPPED' && NEVER_TAKEN.has(spelled(failure).why))
const isOfDisk = (failure: Failure): failure is Failure & { code: 'DISK_FULL' | 'IO' } =>
  failure.code === 'DISK_FULL' || failure.code === 'IO'

export class ClientSession {
  readonly #group: { readonly name: string; readonly leader: PeerId }
  readonly #clock: Clock
  readonly #reach: Reach
  /** The requests that are in progress. */
  readonly #attempts = new Set<Attempts>()
  #session: Session | undefined
  /** Commands that wait for a session. */
  #waiting: Waiting[] = []
  #opening = false
  readonly #tasks: Tasks

  constructor(group: { readonly name: string; readonly leader: PeerId }, clock: Clock, reach: Reach) {
    this.#tasks = new Tasks(clock)
    this.#group = group
    this.#clock = clock
    this.#reach = reach
  }

  /** Proposes an encoded command of the group's state machine. */
  propose(command: Uint8Array, done: Done<unknown>): void {
    const waiting = { command, endMs: this.#clock.nowMs() + PROPOSE_MS, done }
    if (this.#tasks.isStopped) return done(failed(STOPPING))
    if (this.#session !== undefined) return this.#begin(this.#session, waiting)
    if (this.#waiting.length >= SESSION_WINDOW) return done(failed(this.#tooMany()))
    this.#waiting.push(waiting)
    this.#open()
  }

  /** Opens a Raft client session in advance, so that the next command does not have to wait for one. */
  prepare(): void {
    if (this.#session === undefined) this.#openUntil(this.#clock.nowMs() + PROPOSE_MS)
  }

  /** Sends open requests to the new leader at once, without waiting for answers of the old one. */
  leaderChanged(): void {
    for (const each of this.#attempts) if (each.leader !== this.#group.leader) this.#attempt(each)
  }

  stop(): void {
    this.#tasks.stop()
    for (const each of this.#attempts) {
      each.refused = STOPPING
      this.#giveUp(each)
    }
    for (const { done } of this.#waiting.splice(0)) done(failed(STOPPING))
  }

  #open(): void {
    const [first] = this.#waiting
    if (first !== undefined) this.#openUntil(first.endMs)
  }

  #openUntil(endMs: number): void {
    if (this.#opening || this.#tasks.isStopped) return
    this.#opening = true
    // If the answer is lost, a second session is opened, and the first one expires unused.
    this.#try(
      endMs,
      () => ({ kind: 'open' }),
      (outcome) => {
        this.#opening = false
        const answer = outcome.ok ? outcome.value : outcome
        if (answer.ok) {
          this.#session = { id: Number(answer.value), next: 0, open: new Set<number>() }
          // With a slow leader, opening the session may have used up the time of the waiting commands. Each still gets one attempt.
          const leastMs = this.#clock.nowMs() + ATTEMPT_MS
          this.#waiting = this.#waiting.map((each) => ({ ...each, endMs: Math.max(each.endMs, leastMs) }))
          return this.#beginWaiting()
        }
        this.#notOpened(answer.failure)
      },
    )
  }

  /**
   * Handles a failure to open a session. It fails the waiting commands whose deadline has passed, and retries for the
   * rest. None of them has been sent yet.
   */
  #notOpened(failure: Failure): void {
    const nowMs = this.#clock.nowMs()
    const isOver = ({ endMs }: Waiting): boolean => endMs <= nowMs + LEADER_AGAIN_MS || isFinal(failure)
    const over = this.#waiting.filter(isOver)
    this.#waiting = this.#waiting.filter((each) => !isOver(each))
    const why =
      failure.code === 'OUTCOME_UNKNOWN'
        ? ({ code: 'NO_LEADER', group: this.#group.name, afterMs: PROPOSE_MS } as const)
        : failure
    for (const { done } of over) done(failed(why))
    this.#open()
  }

  #begin(session: Session, waiting: Waiting): void {
    const { command, endMs, done } = waiting
    const serial = session.next
    if (serial >= acknowledgedOf(session) + SESSION_WINDOW) return done(failed(this.#tooMany()))
    session.next++
    session.open.add(serial)
    const asked = (): Asked => ({
      kind: 'do',
      session: session.id,
      serial,
      acknowledged: acknowledgedOf(session),
      command,
    })
    this.#try(endMs, asked, (outcome) => {
      session.open.delete(serial)
      if (outcome.ok && this.#isDropped(outcome.value, endMs)) return this.#beginLater(waiting)
      if (outcome.ok) return done(outcome.value)
      if (outcome.failure.code !== 'SESSION_EXPIRED') return done(outcome)
      if (this.#session === session) this.#session = undefined
      if (this.#tasks.isStopped) return done(failed(STOPPING))
      if (this.#session !== undefined) return this.#begin(this.#session, waiting)
      this.#waiting.push(waiting)
      this.#open()
    })
  }

  /**
   * Returns whether the state machine dropped the command, as it does until the mesh is founded, and there is time for
   * a retry.
   */
  #isDropped(answer: Outcome<unknown>, endMs: number): boolean {
    const isDropped = !answer.ok && answer.failure.code === 'PROPOSAL_DROPPED'
    return isDropped && !this.#tasks.isStopped && this.#clock.nowMs() + LEADER_AGAIN_MS < endMs
  }

  /**
   * Retries a command later with a new serial number, because the group would repeat its cached answer for the old
   * number.
   */
  #beginLater(waiting: Waiting): void {
    this.#waiting.push(waiting)
    this.#tasks.after(LEADER_AGAIN_MS, () => this.#beginWaiting())
  }

  #beginWaiting(): void {
    if (this.#session === undefined) return this.#open()
    for (const each of this.#waiting.splice(0)) this.#begin(this.#session, each)
  }

  #try(endMs: number, asked: () => Asked, done: Done<Outcome<unknown>>): void {
    const attempts: Attempts = { endMs, asked, done, unanswered: 0, turn: 0, leader: '' }
    this.#attempts.add(attempts)
    this.#attempt(attempts)
  }

  #attempt(attempts: Attempts): void {
    if (!this.#attempts.has(attempts)) return
    attempts.timer?.cancel()
    const turn = ++attempts.turn
    const leftMs = (): number => attempts.endMs - this.#clock.nowMs()
    const { leader } = this.#group
    const isReplaced = attempts.leader !== '' && leader !== '' && leader !== attempts.leader
    if (leftMs() <= 0 && isReplaced && attempts.isExtended !== true) {
      attempts.isExtended = true
      attempts.endMs = this.#clock.nowMs() + ATTEMPT_MS
    }
    if (leftMs() <= 0) return this.#giveUp(attempts)
    attempts.leader = leader
    attempts.unanswered++
    this.#reach(attempts.asked(), Math.min(leftMs(), ATTEMPT_MS), (outcome) => {
      attempts.unanswered--
      if (!this.#attempts.has(attempts)) return
      if (outcome.ok) return this.#end(attempts, outcome)
      const { failure } = outcome
      if (isNotDone(failure)) attempts.refused = failure
      else attempts.unknown = failure
      const isSure = attempts.unknown === undefined && attempts.unanswered === 0
      if (isSure && isFinal(failure)) return this.#end(attempts, outcome)
      // An expired session carries out nothing more, so the outcome of earlier attempts will never be known.
      if (failure.code === 'SESSION_EXPIRED')
        return isSure ? this.#end(attempts, outcome) : this.#giveUp(attempts)
      if (turn !== attempts.turn) return
      // A retry is scheduled even after the deadline, so that a new leader can still be tried. A leader that steps down
      // fails its proposals before it records its successor.
      const againMs = Math.max(0, Math.min(Math.ceil(leftMs()), LEADER_AGAIN_MS))
      attempts.timer = this.#tasks.after(againMs, () => this.#attempt(attempts))
    })
  }

  #giveUp(attempts: Attempts): void {
    const { unknown, refused, unanswered } = attempts
    const group = this.#group.name
    const otherwise: Failure = { code: 'NO_LEADER', group, afterMs: PROPOSE_MS }
    const isSure = unknown === undefined && unanswered === 0
    if (isSure) return this.#end(attempts, failed(refused ?? otherwise))
    if (unknown !== undefined && isOfDisk(unknown)) return this.#end(attempts, failed(unknown))
    const why = unknown === undefined ? `no answer in ${PROPOSE_MS} ms` : whyOf(unknown)
    this.#end(attempts, failed({ code: 'OUTCOME_UNKNOWN', group, why }))
  }

  #end(attempts: Attempts, outcome: Outcome<Outcome<unknown>>): void {
    attempts.timer?.cancel()
    this.#attempts.delete(attempts)
    attempts.done(outcome)
  }

  #tooMany(): Failure {
    return { code: 'PROPOSAL_DROPPED', group: this.#group.name, why: 'too many proposals wait' }
  }
}

/**
 * Returns the lowest unanswered serial number. It is the Set's first element, because serials are added in ascending
 * order.
 */
function acknowledgedOf({ next, open }: Session): number {
  const [first] = open
  return first ?? next
}

const whyOf = (failure: Failure): string =>
  failure.code === 'OUTCOME_UNKNOWN' ? failure.why : describeFailure(failure)
