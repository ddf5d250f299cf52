/**
 * Makes the migration of a busy guest converge. QEMU pauses a guest once it expects to send the remaining memory within
 * the downtime limit. That limit starts short and doubles repeatedly, so a slightly busy guest gets the downtime that
 * it needs instead of a long move.
 *
 * The option `ifBusy` decides what happens to a guest that changes its memory faster than the link carries it:
 *
 *   wait       the move goes on until it converges
 *   throttle   QEMU slows the guest down more and more (`auto-converge`); if that does not help in time, as `abort`
 *   warm       it is paused, however long the rest takes
 *   abort      the move ends, and the guest runs on here
 *
 * In a warm move the guest is paused as soon as its memory has crossed once.
 */
import { GodwitError } from '../../../../protocols/errors.ts'
import type { MoveOptions } from '../../../../protocols/move/messages.ts'
import type { PauseTerms, SendOrder } from '../../guest-transfer.ts'
import type { Qmp } from '../qmp.ts'

/**
 * The time after the first memory pass at which a guest counts as too busy. Only changes are left by then, so the guest
 * must be writing about as fast as the link carries.
 */
const BUSY_MS = 20_000
/**
 * The limits of CPU throttling. A throttled guest is too slow for its clients, and resent pages look like progress. So
 * the move is aborted after `msMax` of throttling. It is also aborted once the guest has had only 1 % of its CPU time
 * for `fullMs` and for `fullPasses` memory passes, because nothing is left to try.
 */
const THROTTLE = { msMax: 600_000, full: 99, fullMs: 30_000, fullPasses: 2 }
/** The largest `downtime-limit` that QEMU accepts. */
const PAUSE_MS_MAX = 2_000_000
/**
 * The first and last downtime limit, and the time after which the limit doubles. QEMU estimates from the speed at which
 * its socket is read, before the codec, so far less data is really left. From 1 s on, clients notice more than a slow
 * answer.
 */
const PAUSES_MS = { first: 30, last: 1_000, doublesAfter: 3_000 }

/**
 * The initial downtime limit for a migration straight from QEMU to QEMU. No codec shrinks the data there, so QEMU's
 * estimate of the pause is right.
 */
const DIRECT_FIRST_MS = 120

const allowPause = (qmp: Qmp, ms: number): Promise<unknown> =>
  qmp.execute('migrate-set-parameters', { 'downtime-limit': Math.round(ms) })

type IfBusy = NonNullable<MoveOptions['ifBusy']>

const tooBusy = (vm: string, more: string): GodwitError =>
  new GodwitError({
    code: 'MOVE_REFUSED',
    vm,
    why: `it changes its memory faster than the link carries it${more}`,
    next: `godwit vm move ${vm} --on-nonconverge warm`,
  })

/**
 * A sample of a migration. `passes` is QEMU's `dirty-sync-count`, and `throttle` is the percentage of CPU time that
 * QEMU takes from the guest.
 */
type Sample = { readonly passes: number; readonly throttle: number }

export class BusyGuest {
  readonly #vm: string
  readonly #ifBusy: IfBusy
  readonly #busyMs: number
  readonly #pauseMsMax: number
  #changesSince: number | undefined
  readonly #firstMs: number
  #pauseMs: number
  #hasActed = false
  #throttledSinceMs: number | undefined
  #fullSince: { readonly ms: number; readonly passes: number } | undefined

  constructor(
    vm: string,
    {
      ifBusy = 'throttle',
      isWarm = false,
      pauseMsMax = PAUSES_MS.last,
      direct,
    }: PauseTerms & Pick<SendOrder, 'direct'>,
  ) {
    this.#vm = vm
    this.#ifBusy = isWarm ? 'warm' : ifBusy
    this.#busyMs = isWarm ? 0 : BUSY_MS
    this.#pauseMsMax = Math.min(pauseMsMax, PAUSES_MS.last)
    this.#pauseMs = this.#firstMs = direct === undefined ? PAUSES_MS.first : DIRECT_FIRST_MS
  }

  get isThrottled(): boolean {
    return this.#ifBusy === 'throttle'
  }

  /** Sets the initial downtime limit. Call it before the migration begins. */
  begin(qmp: Qmp): Promise<unknown> {
    return allowPause(qmp, Math.min(this.#firstMs, this.#pauseMsMax))
  }

  /**
   * Raises the downtime limit as time passes, and applies `ifBusy` if the migration does not converge.
   * @throws GodwitError MOVE_REFUSED
   */
  async check(qmp: Qmp, sample: Sample, nowMs = performance.now()): Promise<void> {
    const { passes, throttle } = sample
    if (this.#isThrottledInVain(sample, nowMs))
      throw tooBusy(this.#vm, `, also when it is slowed down by ${throttle} %`)
    if (passes < 2 || this.#hasActed) return
    this.#changesSince ??= nowMs
    const busyMs = nowMs - this.#changesSince
    if (busyMs >= this.#busyMs) {
      this.#hasActed = true
      if (this.#ifBusy === 'abort') throw tooBusy(this.#vm, '')
      // The pause is forced through the downtime limit. After a `stop`, the guest would stay paused if the peer died.
      if (this.#ifBusy === 'warm') await allowPause(qmp, PAUSE_MS_MAX)
      return
    }
    const pauseMs = this.#firstMs * 2 ** Math.floor(busyMs / PAUSES_MS.doublesAfter)
    const allowed = Math.min(pauseMs, this.#pauseMsMax)
    if (allowed <= this.#pauseMs) return
    this.#pauseMs = allowed
    await allowPause(qmp, allowed)
  }

  #isThrottledInVain({ passes, throttle }: Sample, nowMs: number): boolean {
    if (throttle === 0) return false
    this.#throttledSinceMs ??= nowMs
    if (nowMs - this.#throttledSinceMs >= THROTTLE.msMax) return true
    if (throttle < THROTTLE.full) return false
    const full = (this.#fullSince ??= { ms: nowMs, passes })
    return nowMs - full.ms >= THROTTLE.fullMs && passes - full.passes >= THROTTLE.fullPasses
  }
}
