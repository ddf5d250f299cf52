/**
 * The deadline, the pauses and the progress of a command that polls. The first poll comes at once, and the last at or
 * after the deadline.
 *
 *   do if (await isReached()) return
 *   while (await wait.again())
 *   throw wait.timeout(what, next)
 */
import { GodwitError } from '../../../protocols/errors.ts'
import type { Io } from '../invocation.ts'

export const LOOK_MS = 250
/** One answer may take this long over a slow link. */
export const ANSWER_MS = 30_000

type Session = { readonly io: Io; readonly timeoutMs: number; note(text: string): void }

export class Wait {
  readonly #session: Session
  readonly #limitMs: number
  readonly #startMs: number
  #reported = ''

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

  /** Pauses before the next poll. Returns false without a pause if the deadline has passed. */
  async again(pauseMs = LOOK_MS): Promise<boolean> {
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
