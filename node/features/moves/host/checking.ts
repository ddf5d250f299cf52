/**
 * Watches a VM from its source host after a move with `--check`, and moves the VM back if a check fails. The VM's new
 * host runs the checks (`guest.check`), and migration/move/checks.ts judges the results. The rollback is a new move,
 * because the memory and disks that this host still has lack what the guest has done since.
 *
 * The watch is kept in memory only. If a restart ends it, the VM stays where it is and the job fails.
 */
import { type Failure, describeFailure } from '../../../../protocols/errors.ts'
import type { PeerId } from '../../../../protocols/ids.ts'
import type { Checks } from '../../../../protocols/move/messages.ts'
import { judge, startWatch } from '../../../../migration/move/checks.ts'
import type { Source } from '../../../../migration/move/source.ts'
import { attempt, poll, type Routine, sleep } from '../../../base/routine.ts'
import { TRY_MS } from '../../../drivers/guest-access/checks.ts'
import type { Asked, RequestName } from '../../../rpc/operations.ts'
import { ask } from '../../../toolkit/ask.ts'
import { nameOfCheck } from '../../../vm/check-text.ts'
import { type Dependencies, nameOf } from './outcome.ts'

/**
 * The delay before the first check of a guest after a move with `--check`. Another site records the VM a moment after
 * its host has confirmed the move, and until then a check finds no VM.
 */
const ARRIVAL_MS = 1_000
/** The pause between two rounds of checks. */
const PAUSE_MS = 3_000
/**
 * The timeout of a request to the new host. It allows for the checks' own timeout, and for guest agents that answer one
 * request at a time.
 */
const ANSWER_MS = TRY_MS + 4_000
/** The time for which a refused move back is retried, because the cause may be an election or a peer that is starting. */
const RETRY_MS = 60_000
/**
 * The time without news after which a move back counts as lost. The move itself gives up after 30 minutes without
 * progress.
 */
const LOST_MS = 35 * 60_000
/**
 * The failures that end the checking of a moved VM: an operator has stopped, moved or deleted the VM, or its host may
 * not run checks.
 */
const ENDS = ['NOT_FOUND', 'ILLEGAL_STATE', 'FORBIDDEN', 'GUESTS_CLOSED', 'UNSUPPORTED']

/** The callback that receives the result of the checks after a move, and the host on which the VM ends up. */
type End = (failure: Failure | undefined, host: PeerId) => void
type FailedCheck = { readonly check: string; readonly why: string }

export class Checking {
  isOver = false
  readonly #deps: Dependencies
  readonly #move: Readonly<Source>
  /** The VM's new host. */
  readonly #host: PeerId
  readonly #end: End
  #isReturning = false
  #isCancelled = false

  constructor(deps: Dependencies, move: Source, checks: Checks, host: PeerId, end: End) {
    this.#deps = deps
    this.#move = move
    this.#host = host
    this.#end = end
    deps.runner.run(this.#run(checks))
  }

  /** Cancels the checks of the moved VM, and a move back that is in progress. The VM stays where it is. */
  cancel(): void {
    const what = `the check of ${this.#move.name}, which stays on ${nameOf(this.#deps, this.#host)},`
    this.#isCancelled = true
    if (!this.#isReturning) this.#finish({ code: 'CANCELLED', what })
  }

  /** Ends the checks of the moved VM without a result. The VM stays where it is. */
  abandon(why: string): void {
    this.#finish({ code: 'CHECK_UNFINISHED', vm: this.#move.name, host: nameOf(this.#deps, this.#host), why })
  }

  *#run(checks: Checks): Routine {
    const deps = this.#deps
    const bad = yield* this.#watch(checks)
    if (bad === undefined) return this.#finish(undefined)
    const stuck = checks.stays ? '' : yield* this.#moveBack(checks)
    const now = checks.stays || stuck !== '' ? this.#host : deps.self
    const places = { host: nameOf(deps, this.#host), now: nameOf(deps, now), back: nameOf(deps, deps.self) }
    const check = nameOfCheck(bad.check, checks.list.indexOf(bad.check))
    const { why } = bad
    this.#finish({ code: 'CHECK_FAILED', vm: this.#move.name, check, why, ...places, stuck }, now)
  }

  /**
   * Repeats the checks, and returns the check that has failed. Returns `undefined` if all checks hold, or if the watch
   * has ended without a result.
   */
  *#watch({ list }: Checks): Routine<FailedCheck | undefined> {
    const { clock } = this.#deps
    const watch = startWatch(list, arrivalOf(this.#move), clock.nowMs())
    yield* sleep(ARRIVAL_MS)
    while (!this.isOver) {
      const answer = yield* this.#ask('guest.check', { name: this.#move.vm, checks: list })
      const verdict = judge(watch, answer.ok ? answer.value.results : undefined, clock.nowMs())
      if (!answer.ok && ENDS.includes(answer.failure.code)) this.abandon(describeFailure(answer.failure))
      if (verdict.kind === 'unknown') this.abandon('its host does not answer')
      if (this.isOver || verdict.kind === 'good') break
      if (verdict.kind === 'bad') return verdict
      yield* sleep(PAUSE_MS)
    }
    return undefined
  }

  /** Moves the VM back to this host. Returns why that has failed, or an empty string on success. */
  *#moveBack({ bridges }: Checks): Routine<string> {
    const { clock, jobs, self } = this.#deps
    const { bytesPerSecond, m, vm, wishes } = this.#move
    const order = {
      name: vm,
      to: self,
      // The move back may fall back to a cold move. The guest has already failed its checks, so a power-off does no
      // further harm.
      mode: wishes?.mode === 'cold' ? 'cold' : 'auto',
      ...(bytesPerSecond !== undefined && { bwlimit: bytesPerSecond }),
      ...(Object.keys(bridges).length > 0 && { bridges }),
    } as const
    this.#isReturning = true
    jobs.progress(m, { phase: 'returning' })
    const beganMs = clock.nowMs()
    let mayBeMoving = false
    while (!this.isOver && !this.#isHome()) {
      const started = yield* this.#ask('vm.move', order)
      if (started.ok) return yield* this.#follow(started.value.job)
      const { code } = started.failure
      mayBeMoving ||= code === 'TIMEOUT' || code === 'PEER_UNREACHABLE'
      // BUSY is not retried. An operator is already moving the VM, and a second request would fetch it from the
      // operator's destination.
      const retryMs = code === 'BUSY' || this.#isCancelled ? 0 : RETRY_MS
      if (clock.nowMs() - beganMs >= (mayBeMoving ? LOST_MS : retryMs))
        return describeFailure(started.failure)
      yield* poll(PAUSE_MS, () => this.#isHome())
    }
    return ''
  }

  *#follow(job: string): Routine<string> {
    const { clock } = this.#deps
    let heardMs = clock.nowMs()
    while (!(yield* poll(PAUSE_MS, () => this.isOver || this.#isHome()))) {
      if (this.#isCancelled) yield* this.#ask('job.cancel', { name: job, force: false })
      const shown = yield* this.#ask('job.show', { name: job })
      if (shown.ok) {
        const { error, state, waitsForBudget: site } = shown.value
        if (site !== undefined)
          return `its move back waits for a monthly budget (godwit site overdraw ${site})`
        if (state !== 'running') return error
        heardMs = clock.nowMs()
      } else if (clock.nowMs() - heardMs >= LOST_MS) return 'nothing is known of its move back'
    }
    return ''
  }

  /**
   * Returns whether the VM runs on this host again. This needs no answer from the other host, which has the job of the
   * move back and may have restarted or be gone.
   */
  #isHome(): boolean {
    const { agreement, self, vms } = this.#deps
    const record = agreement.site.state.vms[this.#move.vm]
    return record?.host === self && record.move === undefined && vms.runs(this.#move.vm)
  }

  #ask<M extends RequestName>(method: M, params: Asked<M>) {
    return attempt(ask(this.#deps, this.#host, method, params, { timeoutMs: ANSWER_MS }))
  }

  #finish(failure: Failure | undefined, host = this.#host): void {
    if (this.isOver) return
    this.isOver = true
    this.#end(failure, host)
  }
}

function arrivalOf({ failure, hasLostMemory, isMemorySent, startFailure }: Readonly<Source>) {
  if (failure !== undefined && startFailure !== '') return 'failed'
  return isMemorySent && !hasLostMemory ? 'carried' : 'booted'
}
