/**
 * After a move with `--check`: watches the VM from the host that it left, and sends it back if a check fails. The VM's new host tries the
 * checks (`answerChecks`), and migration/move/checks.ts has the rule. The way back is a new move: what this host still has of the guest's
 * memory and disks is older than what the guest has done since.
 *
 *   checking ──bad──▶ returning ──the new move has ended──▶ over
 *       └── good, or no answer ───────────────────────────────▲
 *
 * It is in memory only. A VM whose watch a restart has ended stays where it is, and the job fails.
 */
import { type Failure, describeFailure } from '../../../../protocols/errors.ts'
import type { PeerId } from '../../../../protocols/ids.ts'
import type { Checks } from '../../../../protocols/move/messages.ts'
import type { Done } from '../../../../protocols/outcome.ts'
import { judge, startWatch, type Watch } from '../../../../migration/move/checks.ts'
import { TRY_MS, withoutCheck } from '../../../drivers/guest-access/checks.ts'
import type { Answer, Asked, RequestName } from '../../../rpc/operations.ts'
import { type Dependencies, nameOf } from './outcome.ts'
import type { Source } from '../../../../migration/move/source.ts'
import { nameOfCheck } from '../../../vm/check-text.ts'

/** Between two looks at the VM. */
const PAUSE_MS = 3_000
/** The checks take their time, and agents answer one question after the other. */
const ANSWER_MS = TRY_MS + 4_000
/** A move back that is refused is asked for again within this time: groups elect leaders, and peers start. */
const RETRY_MS = 60_000
/** A move back of which nothing was heard for this long. It ends itself after 30 minutes without progress. */
const LOST_MS = 35 * 60_000

/** How it ended, and on which host the VM is. */
type End = (failure: Failure | undefined, host: PeerId) => void

export class Checking {
  phase: 'checking' | 'returning' | 'over' = 'checking'
  readonly #deps: Dependencies
  readonly #move: Readonly<Source>
  readonly #checks: Checks
  /** The VM's new host. */
  readonly #host: PeerId
  readonly #end: End
  readonly #watch: Watch
  /** The check that failed, and why. */
  #failed = { check: '', why: '' }
  /** The job of the move back. */
  #back: string | undefined
  /** An answer was lost, so the move back may have begun. */
  #mayBeMoving = false
  #isWaiting = false
  /** When to look again. */
  #nextMs = 0
  /** Since when the way back is not known to go on. */
  #silentMs = 0

  constructor(deps: Dependencies, move: Source, checks: Checks, host: PeerId, end: End) {
    this.#deps = deps
    this.#move = move
    this.#checks = checks
    this.#host = host
    this.#end = end
    const { failure, hasLostMemory, isMemorySent, startFailure } = move
    const hasFailed = failure !== undefined && startFailure !== ''
    const arrival = hasFailed ? 'failed' : isMemorySent && !hasLostMemory ? 'carried' : 'booted'
    this.#watch = startWatch(checks.list, arrival, deps.clock.nowMs())
  }

  /** Called every second. */
  tick(): void {
    if (this.phase === 'over' || this.#isWaiting || this.#deps.clock.nowMs() < this.#nextMs) return
    if (this.phase === 'checking') this.#check()
    else if (this.#isHome()) this.#finish(this.#deps.self)
    else if (this.#back === undefined) this.#moveBack()
    else this.#follow(this.#back)
  }

  /** The VM stays where it is. */
  cancel(): void {
    const what = `the check of ${this.#move.name}, which stays on ${nameOf(this.#deps, this.#host)},`
    if (this.phase === 'checking') return this.#over({ code: 'CANCELLED', what })
    if (this.#back !== undefined) this.#ask('job.cancel', { name: this.#back, force: false }, () => {})
  }

  /** Ends the watch without a result. The VM stays where it is. */
  abandon(why: string): void {
    this.#over({ code: 'CHECK_UNFINISHED', vm: this.#move.name, host: nameOf(this.#deps, this.#host), why })
  }

  #check(): void {
    this.#ask('guest.check', { name: this.#move.vm, checks: this.#checks.list }, (outcome) => {
      if (this.phase !== 'checking') return
      // An operator has stopped, moved or deleted it meanwhile.
      if (!outcome.ok && ENDS.has(outcome.failure.code)) return this.abandon(describeFailure(outcome.failure))
      const results = outcome.ok ? outcome.value.results : undefined
      const verdict = judge(this.#watch, results, this.#deps.clock.nowMs())
      if (verdict.kind === 'good') this.#over(undefined)
      else if (verdict.kind === 'unknown') this.abandon('its host does not answer')
      else if (verdict.kind === 'bad') this.#fail(verdict)
    })
  }

  #fail({ check, why }: { readonly check: string; readonly why: string }): void {
    // An older host hides nothing.
    this.#failed = {
      check: nameOfCheck(check, this.#checks.list.indexOf(check)),
      why: withoutCheck(why, check),
    }
    if (this.#checks.stays) return this.#finish(this.#host)
    this.phase = 'returning'
    this.#silentMs = this.#deps.clock.nowMs()
    this.#nextMs = 0
  }

  #moveBack(): void {
    const { bytesPerSecond, vm, wishes } = this.#move
    const { bridges } = this.#checks
    const terms = {
      name: vm,
      to: this.#deps.self,
      // It has failed already: a power-off is no worse.
      mode: wishes?.mode === 'cold' ? 'cold' : 'auto',
      ...(bytesPerSecond !== undefined && { bwlimit: bytesPerSecond }),
      ...(Object.keys(bridges).length > 0 && { bridges }),
    } as const
    this.#ask('vm.move', terms, (outcome) => {
      if (outcome.ok) {
        this.#back = outcome.value.job
        return
      }
      const { code } = outcome.failure
      this.#mayBeMoving ||= code === 'TIMEOUT' || code === 'PEER_UNREACHABLE'
      // An operator moves it already, and a second request would fetch it from there.
      const timeoutMs = this.#mayBeMoving ? LOST_MS : code === 'BUSY' ? 0 : RETRY_MS
      if (this.#isSilentFor(timeoutMs)) this.#finish(this.#host, describeFailure(outcome.failure))
    })
  }

  #follow(job: string): void {
    this.#ask('job.show', { name: job }, (outcome) => {
      if (this.phase === 'over') return
      const { error, state } = outcome.ok ? outcome.value : { error: undefined, state: 'running' }
      if (outcome.ok) this.#silentMs = this.#deps.clock.nowMs()
      const site = outcome.ok ? outcome.value.waitsForBudget : undefined
      if (site !== undefined)
        this.#finish(this.#host, `its move back waits for a monthly budget (godwit site overdraw ${site})`)
      else if (state === 'done') this.#finish(this.#deps.self)
      else if (state !== 'running') this.#finish(this.#host, error)
      else if (this.#isSilentFor(LOST_MS)) this.#finish(this.#host, 'nothing is known of its move back')
    })
  }

  /** Also when its new host, which has the job of the move back, was restarted or is gone. */
  #isHome(): boolean {
    const { agreement, self, vms } = this.#deps
    const record = agreement.site.state.vms[this.#move.vm]
    return record?.host === self && record.move === undefined && vms.runs(this.#move.vm)
  }

  #isSilentFor(ms: number): boolean {
    return this.#deps.clock.nowMs() - this.#silentMs >= ms
  }

  #ask<M extends RequestName>(method: M, params: Asked<M>, done: Done<Answer<M>>): void {
    const { clock, rpc } = this.#deps
    this.#isWaiting = true
    rpc.call(
      this.#host,
      method,
      params,
      (outcome) => {
        this.#isWaiting = false
        this.#nextMs = clock.nowMs() + PAUSE_MS
        done(outcome)
      },
      { timeoutMs: ANSWER_MS },
    )
  }

  /** @param stuck Why the VM has not moved back, although it should have. */
  #finish(now: PeerId, stuck = ''): void {
    const deps = this.#deps
    const places = { host: nameOf(deps, this.#host), now: nameOf(deps, now), back: nameOf(deps, deps.self) }
    this.#over({ code: 'CHECK_FAILED', vm: this.#move.name, ...this.#failed, ...places, stuck }, now)
  }

  #over(failure: Failure | undefined, host = this.#host): void {
    if (this.phase === 'over') return
    this.phase = 'over'
    this.#end(failure, host)
  }
}

const ENDS: ReadonlySet<string> = new Set<Failure['code']>([
  'NOT_FOUND',
  'ILLEGAL_STATE',
  'FORBIDDEN',
  'GUESTS_CLOSED',
  'UNSUPPORTED',
])
