/**
 * The deadline, the pauses and the progress of a command that waits. It looks at once, again whenever something has
 * changed on the peer, and for the last time at or after the deadline.
 *
 *   do if (await isReached()) return
 *   while (await wait.again())
 *   throw wait.timeout(what, next)
 */
import { GodwitError } from '../../../protocols/errors.ts'
import type { Params } from '../../rpc/operations.ts'
import type { Io } from '../invocation.ts'

/** The longest pause between two looks. Progress, and the state of other sites, change without an announcement. */
export const LOOK_MS = 250
/** The pause that a long wait makes in any case, because something always changes on a busy peer. */
const REST_MS_MAX = 50
/** One answer may take this long over a slow link. */
export const ANSWER_MS = 30_000

type Session = {
  readonly io: Io
  readonly timeoutMs: number
  note(text: string): void
  untilChange(params: Params<'changes.wait'>): Promise<number | undefined>
}

export class Wait {
  readonly #session: Session
  readonly #limitMs: number
  readonly #startMs: number
  #reported = ''
  /** The count of changes that each peer had before the last look, or null if the peer does not tell it. */
  readonly #counts = new Map<string | undefined, number | null>()

  constructor(session: Session, limitMs = session.timeoutMs, startMs = session.io.nowMs()) {
    this.#session = session
    this.#limitMs = limitMs
    this.#startMs = startMs
  }

  get elapsedMs(): number {
    return this.#session.io.nowMs() - this.#startMs
  }

  get leftMs(): number {
    return this.#limitMs - this.elapsedMs
  }

  /**
   * Waits for the next change. Returns false at once if the deadline has passed.
   * @param peer The peer on which the change is expected, unless it is the command's own.
   */
  async again(limitMs = LOOK_MS, peer?: string): Promise<boolean> {
    if (this.leftMs <= 0) return false
    const { io } = this.#session
    const beganMs = io.nowMs()
    const after = this.#counts.get(peer)
    const count = after === null ? undefined : await this.#session.untilChange({ after, limitMs, peer })
    this.#counts.set(peer, count ?? null)
    const restMs = count === undefined ? limitMs : Math.min(limitMs, REST_MS_MAX, this.elapsedMs / 16)
    const leftMs = Math.floor(restMs - (io.nowMs() - beganMs))
    if (leftMs > 0) await io.sleep(leftMs)
    return true
  }

  /** Pauses before the next attempt at something that no peer announces. Returns false at once if the deadline has passed. */
  async pause(pauseMs = LOOK_MS): Promise<boolean> {
    if (this.leftMs <= 0) return false
    await this.#session.io.sleep(pauseMs)
    return true
  }

  /** Prints a note, unless it repeats the last one. */
  report(text: string): void {
    if (text !== this.#reported) this.#session.note(text)
    this.#reported = text
  }

  timeout(what: string, next?: string): GodwitError {
    return new GodwitError({ code: 'TIMEOUT', what, afterMs: this.#limitMs, ...(next && { next }) })
  }
}
