/**
 * Polls a job for a command that waits for it, even while a peer is unreachable. It reports each outage once. When it
 * gives up, the error says what continues and how to watch it.
 *
 *   situation                                          the job                                  the command waits
 *   the job's peer answers                             is shown                                 until --timeout
 *   the logs say that the moved guest is starting      is shown                                 until --timeout
 *   the logs say that the move is undecided            resumes when its source is back          AWAY_MS
 *   no peer has the job, and its peer is unreachable   may continue, if that peer is cut off    AWAY_MS
 *   no peer has the job, and its peer is back          has ended without a record               FORGOTTEN_MS
 *   requests time out                                  is unknown                               until --timeout
 *   this command's peer does not answer                continues, or failed with that peer      AWAY_MS
 */
import { type Failure, failureOf, GodwitError } from '../../../protocols/errors.ts'
import { notBegun, UNMARKED } from '../../../migration/move/not-begun.ts'
import { JOB_KINDS } from '../../rpc/job-kinds.ts'
import type { JobView } from '../../rpc/views.ts'
import type { Session } from '../session.ts'

/** The timeout of one poll. The job may run on another peer, over a slow link. */
export const ANSWER_MS = 5_000
/** How long to wait for an unreachable peer. A peer restarts within seconds, and most hosts reboot within this time. */
export const AWAY_MS = 90_000
/** One late answer is usual on a busy link. After this many in a row, the operator is told. */
const LATE_ANSWERS_MAX = 3
/**
 * How long to wait for a job that no peer knows. A restarted peer needs this time to read its logs, connect to other
 * peers and resume its moves.
 */
const FORGOTTEN_MS = 10_000

/**
 * Returns whether the failure means that the command's own peer does not answer. A command on an operator's machine
 * gets PEER_UNREACHABLE for that.
 */
export const isPeerAway = ({ code }: Failure): boolean =>
  code === 'DAEMON_UNREACHABLE' || code === 'STOPPING' || code === 'PEER_UNREACHABLE'

export type PollTerms = {
  /**
   * The kind of a job that is known to have started. If this is absent, a job id that no peer knows is treated as a
   * typo.
   */
  readonly begun?: Pick<JobView, 'kind'> | undefined
  /** Whether the job is a move with health checks, whose result only the move's source knows. */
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

  /**
   * Polls the job once. Returns undefined while no peer reports the job.
   * @throws GodwitError if the job has been missing for too long.
   */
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

  /** Returns the job or the reason why it is missing, or undefined if the answer is merely late. */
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

  /** The full name of the peer that has the job, once that is known. */
  get peer(): string | undefined {
    const { peer, site } = this.#last ?? {}
    if (!peer) return undefined
    return site === undefined ? peer : `${site}/${peer}`
  }

  get #kind(): JobView['kind'] | undefined {
    return (this.#last ?? this.#terms.begun)?.kind
  }

  get #watch(): string {
    return `${this.#session.program} job watch ${this.#id}`
  }

  /**
   * Counts a timeout, and treats the job as unreachable after several in a row. If the job is already unreachable for a
   * known cause, the note and the time limit of that cause stay.
   */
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

  /** Returns the name of the job's peer, or undefined if that peer is connected or unknown. */
  async #awayPeer(): Promise<string | undefined> {
    const name = this.peer
    if (name === undefined) return undefined
    const isConnected = await this.#session.get('peer.show', { name }, ANSWER_MS).then(
      ({ connected }) => connected,
      () => false,
    )
    return isConnected ? undefined : name
  }
}
