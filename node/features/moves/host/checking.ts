/**
 * After a move with `--check`: watches the VM from the host that it left, and sends it back if a check fails. The VM's new host tries the
 * checks (`answerChecks`), and migration/move/checks.ts has the rule. The way back is a new move: what this host still has of the guest's
 * memory and disks is older than what the guest has done since.
 *
 * It is in memory only. A VM whose watch a restart has ended stays where it is, and the job fails.
 */
import { type Failure, describeFailure } from '../../../../protocols/errors.ts'
import type { PeerId } from '../../../../protocols/ids.ts'
import type { Checks } from '../../../../protocols/move/messages.ts'
import { judge, startWatch } from '../../../../migration/move/checks.ts'
import type { Source } from '../../../../migration/move/source.ts'
import { attempt, poll, type Routine, sleep } from '../../../base/routine.ts'
import { TRY_MS, withoutCheck } from '../../../drivers/guest-access/checks.ts'
import type { Asked, RequestName } from '../../../rpc/operations.ts'
import { ask } from '../../../toolkit/ask.ts'
import { nameOfCheck } from '../../../vm/check-text.ts'
import { type Dependencies, nameOf } from './outcome.ts'

/** Another site records the VM a moment after its host has confirmed it, and until then a check finds no VM. */
const ARRIVAL_MS = 1_000
/** Between two looks at the VM. */
const PAUSE_MS = 3_000
/** The checks take their time, and agents answer one question after the other. */
const ANSWER_MS = TRY_MS + 4_000
/** A move back that is refused is asked for again within this time: groups elect leaders, and peers start. */
const RETRY_MS = 60_000
/** A move back of which nothing was heard for this long. It ends itself after 30 minutes without progress. */
const LOST_MS = 35 * 60_000
/** An operator has stopped, moved or deleted the VM meanwhile, or its host may not try checks. */
const ENDS = ['NOT_FOUND', 'ILLEGAL_STATE', 'FORBIDDEN', 'GUESTS_CLOSED', 'UNSUPPORTED']

/** How it ended, and on which host the VM is. */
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

  /** The VM stays where it is. */
  cancel(): void {
    const what = `the check of ${this.#move.name}, which stays on ${nameOf(this.#deps, this.#host)},`
    this.#isCancelled = true
    if (!this.#isReturning) this.#finish({ code: 'CANCELLED', what })
  }

  /** Ends the watch without a result. The VM stays where it is. */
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
    // An older host repeats the command in its answer, and a command may have a password.
    const why = withoutCheck(bad.why, bad.check)
    this.#finish({ code: 'CHECK_FAILED', vm: this.#move.name, check, why, ...places, stuck }, now)
  }

  /** Returns undefined if all checks hold, or the watch has ended without a result. */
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

  /** Returns why the VM is not back, or an empty text. */
  *#moveBack({ bridges }: Checks): Routine<string> {
    const { clock, jobs, self } = this.#deps
    const { bytesPerSecond, m, vm, wishes } = this.#move
    const order = {
      name: vm,
      to: self,
      // It has failed already: a power-off is no worse.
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
      // With BUSY an operator moves it already, and a second request would fetch it from there.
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

  /** Also when its new host, which has the job of the move back, was restarted or is gone. */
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
