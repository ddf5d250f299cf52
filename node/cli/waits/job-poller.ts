/**
 * Polls a job for a command that waits for it, also while a peer is away. Says once what is missing, and gives up with what goes on
 * and how to watch it.
 *
 *   what answers                        the job                                        the command waits
 *   its peer                            is shown                                       until --timeout
 *   the logs: its guest is starting     is shown                                       until --timeout
 *   the logs: it is undecided           goes on when its source is back                AWAY_MS
 *   no peer has it, and its own is away may go on there, if that peer is only cut off  AWAY_MS
 *   no peer has it, and its own is back has ended: an older peer keeps no jobs       FORGOTTEN_MS
 *   nothing, in time                    is unknown                                     until --timeout
 *   not the peer of this command        goes on, or has failed with that peer          AWAY_MS
 */
import { type Failure, failureOf, GodwitError } from '../../../protocols/errors.ts'
import { notBegun, UNMARKED } from '../../../migration/move/not-begun.ts'
import { JOB_KINDS } from '../../rpc/job-kinds.ts'
import type { JobView } from '../../rpc/views.ts'
import type { Session } from '../session.ts'

/** The job may run on another peer, over a slow link. */
export const ANSWER_MS = 5_000
/** A peer restarts within seconds, and most hosts reboot within this. */
export const AWAY_MS = 90_000
/** One late answer is usual on a busy link. After this many in a row, the operator is told. */
const LATE_ANSWERS_MAX = 3
/** A peer that has restarted reads its logs, connects to the others, and resumes its moves. */
const FORGOTTEN_MS = 10_000

/** With these the peer of the command does not answer. The last one is that of an operator's machine. */
export const isPeerAway = ({ code }: Failure): boolean =>
  code === 'DAEMON_UNREACHABLE' || code === 'STOPPING' || code === 'PEER_UNREACHABLE'

export type PollTerms = {
  /** What is known of the job before the first look. Without it, a job that no peer has is a typing error. */
  readonly begun?: Pick<JobView, 'kind'> | undefined
  /** The move has checks, of which only its source knows the result. */
  readonly isChecked?: boolean | undefined
}

type Absence = { readonly note: string; readonly limitMs: number; readonly failure: Failure }

export class JobPoller {
  readonly #session: Session
  readonly #id: string
  readonly #terms: PollTerms
  readonly #say: (text: string) => void
  #last: JobView | undefined
  #lateAnswers = 0
  #absent: { readonly note: string; readonly sinceMs: number } | undefined

  constructor(session: Session, id: string, terms: PollTerms, say: (text: string) => void) {
    this.#session = session
    this.#id = id
    this.#terms = terms
    this.#say = say
  }

  /** Undefined while no peer reports the job. @throws GodwitError when that has lasted too long. */
  async look(): Promise<JobView | undefined> {
    const seen = await this.#ask()
    const nowMs = this.#session.io.nowMs()
    if (seen === undefined) return undefined
    if ('id' in seen) {
      if (this.#absent !== undefined && seen.recorded !== true)
        this.#say(`Job ${this.#id} is reported again.`)
      this.#absent = undefined
      this.#lateAnswers = 0
      return seen
    }
    if (this.#absent?.note !== seen.note) {
      if (seen.note !== '') this.#say(seen.note)
      this.#absent = { note: seen.note, sinceMs: nowMs }
    }
    if (nowMs - this.#absent.sinceMs >= seen.limitMs) throw new GodwitError(seen.failure)
    return undefined
  }

  /** Undefined if the answer is late. */
  async #ask(): Promise<JobView | Absence | undefined> {
    let job: JobView
    try {
      job = await this.#session.get('job.show', { name: this.#id }, ANSWER_MS)
    } catch (error) {
      const failure = failureOf(error)
      if (failure.code === 'PEER_BUSY') return undefined
      if (failure.code === 'TIMEOUT') return this.#late(failure)
      if (isPeerAway(failure)) return this.#withoutOwnPeer(failure)
      if (!['NOT_FOUND', 'JOB_UNWATCHED'].includes(failure.code) || this.#kind === undefined) throw error
      return this.#withoutJob()
    }
    if (job.recorded !== true) return (this.#last = job)
    if (job.phase === 'interrupted') return this.#interrupted(job)
    return job.state === 'done' && this.#terms.isChecked === true ? this.#unchecked(job) : job
  }

  get #kind(): JobView['kind'] | undefined {
    return (this.#last ?? this.#terms.begun)?.kind
  }

  get #watch(): string {
    return `${this.#session.program} job watch ${this.#id}`
  }

  /** An absence with a known cause keeps its note and its limit. */
  #late(failure: Failure): Absence | undefined {
    this.#lateAnswers++
    if (this.#lateAnswers < LATE_ANSWERS_MAX || this.#absent !== undefined) return undefined
    return {
      note: `No answer about job ${this.#id} from ${this.#session.peer}: a link is slow or down. Waiting for it.`,
      limitMs: Number.POSITIVE_INFINITY,
      failure,
    }
  }

  #withoutOwnPeer(failure: Failure): Absence {
    if (failure.code === 'STOPPING') this.#session.close()
    const isElsewhere = this.#last !== undefined && this.#last.peer !== this.#session.peer
    const meanwhile =
      this.#kind !== undefined && JOB_KINDS[this.#kind]?.isLasting === true
        ? `the ${this.#kind.replace(/^\w+-/, '')} goes on, at the latest when this peer is back`
        : isElsewhere
          ? `job ${this.#id} goes on at its own peer`
          : `job ${this.#id} has ended if this peer was running it`
    const socket = failure.code === 'DAEMON_UNREACHABLE' ? failure.socket : this.#session.peer
    return {
      note: `${this.#session.peer || 'The peer'} does not answer; ${meanwhile}. Waiting for it. To follow the job from any peer: ${this.#watch}`,
      limitMs: AWAY_MS,
      failure: { code: 'DAEMON_UNREACHABLE', socket, meanwhile, check: this.#watch },
    }
  }

  #interrupted({ peer, site, subject }: JobView): Absence {
    return this.#away(`${site}/${peer}`, `the move of ${subject} goes on when it is back`)
  }

  #away(peer: string, meanwhile: string): Absence {
    return {
      note: `${peer} does not report job ${this.#id}; ${meanwhile}. Waiting for it. To follow the job later: ${this.#watch}`,
      limitMs: AWAY_MS,
      failure: { code: 'JOB_UNWATCHED', job: this.#id, peer, meanwhile },
    }
  }

  async #withoutJob(): Promise<Absence> {
    const away = this.#last?.steps === undefined ? await this.#awayPeer() : `site ${this.#last.site}`
    if (away !== undefined) return this.#away(away, 'the job goes on if that peer is only cut off')
    const { phase = '', subject = 'NAME', toPeer, toSite } = this.#last ?? {}
    if (this.#kind === 'move' && UNMARKED.has(phase)) {
      const to = [toSite, toPeer].filter(Boolean).join('/') || 'PEER'
      return { note: '', limitMs: FORGOTTEN_MS, failure: notBegun(subject, to) }
    }
    const check =
      this.#kind === 'move'
        ? `godwit vm show ${subject}, which says where it is; then repeat the move if need be`
        : 'the same command again; data that was stored already is kept'
    return {
      note: '',
      limitMs: FORGOTTEN_MS,
      failure: { code: 'NOT_FOUND', what: 'job', name: this.#id, check },
    }
  }

  async #unchecked({ result, subject: vm }: JobView): Promise<Absence> {
    const away = await this.#awayPeer()
    const why =
      away === undefined
        ? 'its source, which makes the checks, was restarted'
        : `${away}, which makes the checks, does not answer`
    const failure = { code: 'CHECK_UNFINISHED', vm, host: result['to'] ?? '', why } as const
    if (away === undefined) return { note: '', limitMs: FORGOTTEN_MS, failure }
    return { note: `${vm} has moved; ${why}. Waiting for it.`, limitMs: AWAY_MS, failure }
  }

  /** The peer of the job, unless it is known to be connected. */
  async #awayPeer(): Promise<string | undefined> {
    if (!this.#last?.peer) return undefined
    const { peer, site } = this.#last
    const name = site === undefined ? peer : `${site}/${peer}`
    const isConnected = await this.#session.get('peer.show', { name }, ANSWER_MS).then(
      ({ connected }) => connected,
      () => false,
    )
    return isConnected ? undefined : name
  }
}
