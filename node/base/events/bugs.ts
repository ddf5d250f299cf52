/**
 * Keeps a bug within the request, job, loop or stream in which it happens, and remembers bugs for `godwit status`.
 *
 * Each of these is a routine on a runner of this class. An exception there fails the routine, whose `finally` blocks release what it
 * holds. An exception anywhere else, as in a log or a store, ends the peer.
 */
import type { Clock } from '../../../protocols/clock.ts'
import { withoutSecrets } from '../../../protocols/url-secrets.ts'
import type { Events } from './event-log.ts'
import { Runner } from '../routine.ts'

/** A crash, or a bug that has happened more than once. `atMs` is by the wall clock. */
export type BugMark = { readonly kind: 'crash' | 'repeated'; readonly why: string; readonly atMs: number }

type Ports = { readonly clock: Clock; readonly events: Events }

/** `status` shows a bug for this long, so that an operator who checks once a day does not miss it. */
const SHOWN_MS = 24 * 3_600_000
const WHY_LENGTH_MAX = 200
/** The length at which a logged stack is cut. Its first few frames are enough to locate the bug. */
const STACK_LENGTH_MAX = 1_000

export class Bugs {
  readonly #ports: Ports
  /** When each operation or kind of job last met a bug. */
  readonly #lastMs = new Map<string, number>()
  #mark: BugMark | undefined

  /** `crash` describes the crash that ended an earlier process of this peer, if there was one. */
  constructor(ports: Ports, crash?: BugMark) {
    this.#ports = ports
    this.#mark = crash
  }

  mark(): BugMark | undefined {
    return this.#isRecent(this.#mark?.atMs) ? this.#mark : undefined
  }

  /** Logs a bug that the peer survives. */
  report(what: string, error: unknown): void {
    const why = describeBug(error)
    const stack = withoutSecrets((error instanceof Error && error.stack) || '').slice(0, STACK_LENGTH_MAX)
    const atMs = this.#ports.clock.wallMs()
    if (this.#isRecent(this.#lastMs.get(what))) this.#mark = { kind: 'repeated', why, atMs }
    this.#lastMs.set(what, atMs)
    this.#ports.events.record('bug', { what, why, stack })
  }

  /** Returns a runner whose routines fail with INTERNAL when they meet a bug. `what` names them in the log. */
  runner(what: string): Runner {
    return new Runner(this.#ports.clock, (error) => this.report(what, error))
  }

  #isRecent(atMs = -Infinity): boolean {
    return this.#ports.clock.wallMs() - atMs < SHOWN_MS
  }
}

export const describeBug = (error: unknown): string => withoutSecrets(String(error)).slice(0, WHY_LENGTH_MAX)
