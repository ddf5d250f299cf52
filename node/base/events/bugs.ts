/**
 * Keeps a bug within the request or stream in which it happens, and remembers bugs for `godwit status`.
 *
 * A request or a stream runs in a scope, with the jobs that it begins and the callbacks that it passes on. An exception there fails
 * the scope: its client is answered, its jobs end, and what they hold is released. Its remaining callbacks still run, because many
 * of them clean up. An exception outside a scope ends the peer.
 */
import type { Clock } from '../../../protocols/clock.ts'
import { type Failure, failureOf, GodwitError } from '../../../protocols/errors.ts'
import { type Done, failed } from '../../../protocols/outcome.ts'
import { withoutSecrets } from '../../../protocols/url-secrets.ts'
import type { Events } from './event-log.ts'
import { Runner } from '../routine.ts'

/** A crash, or a bug that has happened more than once. `atMs` is by the wall clock. */
export type BugMark = { readonly kind: 'crash' | 'repeated'; readonly why: string; readonly atMs: number }

type Release = (failure: Failure) => void
type Scope = { readonly what: string; readonly releases: Set<Release> }
type Ports = { readonly clock: Clock; readonly events: Events }

/** `status` shows a bug for this long, so that an operator who checks once a day does not miss it. */
const SHOWN_MS = 24 * 3_600_000
const WHY_LENGTH_MAX = 200
/** The first few frames of a stack name the place. */
const STACK_LENGTH_MAX = 1_000

export class Bugs {
  readonly #ports: Ports
  /** When each operation or kind of job last met a bug. */
  readonly #lastMs = new Map<string, number>()
  #mark: BugMark | undefined
  #current: Scope | undefined

  /** `crash` has ended an earlier process of this peer. */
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

  /** A runner whose routines fail with INTERNAL when they meet a bug. `what` names them in the log. */
  runner(what: string): Runner {
    return new Runner(this.#ports.clock, (error) => this.report(what, error))
  }

  /** Runs `work` in a new scope. `done` gets its answer, or the failure of the scope if that comes first. */
  contain<T>(what: string, done: Done<T>, work: (done: Done<T>) => void): void {
    const refuse: Release = (failure) => answer(failed(failure))
    const scope = { what, releases: new Set([refuse]) }
    const answer: Done<T> = (outcome) => {
      if (scope.releases.delete(refuse)) this.#leave(() => done(outcome))
    }
    this.#enter(scope, () => work(answer))
  }

  /** Calls `release` if the current scope fails before the returned function is called. */
  onFailure(release: Release): () => void {
    const releases = this.#current?.releases.add(release)
    return () => void releases?.delete(release)
  }

  /** The same `done`, which is called once at most, and also if the current scope fails. */
  ensure<T>(done: Done<T>): Done<T> {
    let isOver = false
    const end: Done<T> = (outcome) => {
      if (isOver) return
      isOver = true
      forget()
      done(outcome)
    }
    const forget = this.onFailure((failure) => end(failed(failure)))
    return end
  }

  /** The same callback, which runs in the current scope whenever it is called. */
  bind<A extends unknown[]>(callback: (...args: A) => unknown): (...args: A) => unknown {
    const scope = this.#current
    if (scope === undefined) return callback
    return (...args) =>
      this.#current === scope ? callback(...args) : this.#enter(scope, () => callback(...args))
  }

  #enter(scope: Scope, run: () => unknown): unknown {
    try {
      return this.#within(scope, run)
    } catch (error) {
      // A GodwitError is an expected failure, as long as a client or a job is there to get it.
      if (!(error instanceof GodwitError) || scope.releases.size === 0) this.report(scope.what, error)
      for (const release of scope.releases) {
        this.#enter({ what: scope.what, releases: new Set() }, () => release(failureOf(error)))
        scope.releases.delete(release)
      }
      return undefined
    }
  }

  /** The client of a request may be a loop of this peer, which would stand still if the request's scope took its exception. */
  #leave(run: () => void): void {
    try {
      this.#within(undefined, run)
    } catch (error) {
      this.#ports.clock.after(0, () => {
        throw error
      })
    }
  }

  #within(scope: Scope | undefined, run: () => unknown): unknown {
    const outer = this.#current
    this.#current = scope
    try {
      return run()
    } finally {
      this.#current = outer
    }
  }

  #isRecent(atMs = -Infinity): boolean {
    return this.#ports.clock.wallMs() - atMs < SHOWN_MS
  }
}

export const describeBug = (error: unknown): string => withoutSecrets(String(error)).slice(0, WHY_LENGTH_MAX)
