/**
 * Brings the synchronous copy of one guest up to date, and links the guest to it.
 *
 *   ask the standby to open the copy ─┬─ open ─────▶ send the blocks that differ ─▶ paired ─▶ settle
 *                                     └─ missing ──▶ note changed blocks for a new copy ─▶ make a point ─▶ ask again, with the point
 *
 * Invariant: changed blocks are tracked from before the point is made, so the point and those blocks together are the
 * disks.
 */
import type { Failure } from '../../../../protocols/errors.ts'
import { newUlid, type PeerId } from '../../../../protocols/ids.ts'
import { COPY_OPEN_MS } from '../../../../protocols/limits.ts'
import type { Done } from '../../../../protocols/outcome.ts'
import type { Point } from '../../../../protocols/points.ts'
import type { PairNote } from '../../../../storage/pair-records.ts'
import { type Routine, Runner, waitFor } from '../../../base/routine.ts'
import { backoffMs } from '../../../base/tasks.ts'
import type { CopyAddress } from '../../../drivers/pairing.ts'
import { ask } from '../../../toolkit/ask.ts'
import type { HostPorts } from './ports.ts'

/** The bounds of the retry delay, which doubles with each failure. */
const AGAIN_MS = { first: 500, last: 15_000 }
/** The cap on the failure count. By then the retry delay has reached its maximum. */
const FAILURES_MAX = 8
/**
 * The number of consecutive refusals (10 s) that are tolerated from a standby whose log lags. The limit is needed
 * because an unwritable log never catches up.
 */
const STALE_MAX = 20

export class CatchUp {
  /** The id of the synchronous copy of the VM's disks that the standby should have. */
  copy: string | undefined
  /**
   * The id of the session in which the standby receives the guest's writes. It is set while the guest is linked to its
   * copy.
   */
  session: string | undefined
  isSettled = false
  /** The failure of the latest attempt, and the time since which attempts have been failing. */
  failure: { readonly failure: Failure; readonly sinceMs: number } | undefined
  readonly #ports: HostPorts
  readonly #runner: Runner
  #seed: { readonly standby: PeerId; readonly point: Point } | undefined
  #failures = 0
  #stale = 0
  #againMs = 0

  constructor(ports: HostPorts, note: PairNote | undefined) {
    this.#ports = ports
    this.#runner = new Runner(ports.clock)
    this.copy = note?.incarnation === ports.incarnation ? note.copy : undefined
  }

  get isDue(): boolean {
    return this.#ports.clock.nowMs() >= this.#againMs
  }

  /** Resets the backoff, so that a new standby, or a standby that has returned, is tried at once. */
  forgetFailures(): void {
    this.failure = undefined
    this.#failures = this.#stale = this.#againMs = 0
  }

  /**
   * Takes the next step of the diagram at the top of this file. `isWanted` returns whether the host's pair record still
   * calls for the catch-up.
   */
  advance(note: PairNote, isWanted: () => boolean, answer: () => void): void {
    this.#runner.run(this.#advance(note, isWanted), this.#noting(answer))
  }

  *#advance(note: PairNote, isWanted: () => boolean): Routine {
    const { copy, epoch, n, standby = '', vm } = note
    if (copy === undefined || copy !== this.copy || copy !== this.#ports.links.of(vm)?.tracks)
      return yield* this.#makeSeed(note)
    const point = this.#seed?.standby === standby ? this.#seed.point : undefined
    const order = { vm, epoch, n, copy, ...(point && { point }) }
    const opened = yield* ask(this.#ports, standby, 'pair.open', order, { timeoutMs: 2 * COPY_OPEN_MS })
    if (!isWanted()) return
    if (opened.address !== undefined) yield* this.#pair(note, opened.address)
    else if (opened.isMissing) yield* this.#makeSeed(note)
  }

  settle({ standby = '', vm }: PairNote, answer: () => void): void {
    const { session = '' } = this
    const done = this.#noting(answer)
    const settled: Done<unknown> = (outcome) => {
      if (session !== this.session) return answer()
      if (outcome.ok) this.forgetFailures()
      else if (outcome.failure.code === 'STALE') this.session = undefined
      this.isSettled = outcome.ok
      done(outcome)
    }
    this.#ports.rpc.call(standby, 'pair.settle', { vm, session }, settled, { timeoutMs: 2 * COPY_OPEN_MS })
  }

  *#makeSeed({ standby = '', vm }: PairNote): Routine {
    const { clock, dice, links } = this.#ports
    const copy = newUlid(Math.round(clock.wallMs()), dice)
    this.#endSeed()
    yield* waitFor((done) => links.track(vm, copy, done))
    const point = yield* waitFor<Point>((done) => this.#ports.seed(vm, done))
    this.copy = copy
    this.#seed = { standby, point }
  }

  #endSeed(): void {
    if (this.#seed !== undefined) this.#ports.spendSeed(this.#seed.point)
    this.#seed = undefined
  }

  *#pair({ vm }: PairNote, address: CopyAddress): Routine {
    // The recovery point from which the standby's copy was made is released. From here on the driver stops tracking
    // blocks that the copy has, so the point could not seed another copy.
    this.#endSeed()
    this.session = address.session
    this.isSettled = false
    const bytes = yield* waitFor<number>((done) => this.#ports.links.pair(vm, address, done))
    const name = this.#ports.site.state.vms[vm]?.name ?? vm
    this.#ports.events.record('copy-caught-up', { vm, name, bytes })
  }

  /**
   * Returns a callback that records an attempt's outcome and sets the backoff. A briefly lagging log at the standby, or
   * a capture in progress, does not count as the standby's fault.
   */
  #noting(answer: () => void): Done<unknown> {
    return (outcome) => {
      const nowMs = this.#ports.clock.nowMs()
      this.#stale = !outcome.ok && outcome.failure.code === 'STALE' ? this.#stale + 1 : 0
      if (outcome.ok) return answer()
      const { failure } = outcome
      const isFault = this.#stale > STALE_MAX || !['BUSY', 'CANCELLED', 'STALE'].includes(failure.code)
      this.#againMs = nowMs + backoffMs(AGAIN_MS.first, AGAIN_MS.last, isFault ? this.#failures : 0)
      if (isFault) {
        this.#failures = Math.min(this.#failures + 1, FAILURES_MAX)
        this.failure = { failure, sinceMs: this.failure?.sinceMs ?? nowMs }
      }
      answer()
    }
  }
}
