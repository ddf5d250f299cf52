/**
 * Maintains the job of a move from this host: its progress, the checks after it, and its result.
 *
 *   moving ──the move has ended, and the VM takes commands again──▶ checking (with `--check`) ──▶ over
 */
import type { Failure } from '../../../../protocols/errors.ts'
import type { PeerId } from '../../../../protocols/ids.ts'
import { heard } from '../../../../protocols/wording/phrases.ts'
import { isActive } from '../../../../protocols/rate/schedule.ts'
import { hasMemory, modeOf, restOf } from '../../../../migration/move/mode.ts'
import { hasEnded, type Source, waitsForBudget } from '../../../../migration/move/source.ts'
import type { JobView } from '../../../rpc/views.ts'
import { isRecoveredSince } from '../../../state/mesh.ts'
import { nameOfCheck } from '../../../vm/check-text.ts'
import { specOf } from '../../../vm/spec/stored-spec.ts'
import { Checking } from './checking.ts'
import { opensAtMs, printWindow } from './cutover-window.ts'
import { MoveFigures } from './move-figures.ts'
import { expectedDowntime } from './move-times.ts'
import { DELETED_MEANWHILE, isDeleted, type Dependencies, nameOf } from './outcome.ts'
import { atSource } from './remedies.ts'

/**
 * The longest time that a job waits for the site's log to clear the VM's `move` field, which would refuse the
 * operator's next command. The wait is limited, because clearing the field needs a quorum.
 */
const UNMARK_MS = 2_000

/** The facts about a move's destination that are kept outside the source's state machine. */
export type Destination = {
  readonly site: string
  /** The destination host. It is empty until the destination site has chosen a host. */
  host: PeerId
  /**
   * The predicted reason why the move will be cold. It is used until the destination has the disks and gives its own
   * answer.
   */
  readonly foreseen: string | undefined
  /** Whether the Raft log was recovered, and cannot tell if the move's destination has taken over the VM. */
  isUncertain: boolean
}

export class MoveJob {
  readonly #deps: Dependencies
  readonly #source: Readonly<Source>
  readonly #to: Readonly<Destination>
  readonly #figures = new MoveFigures()
  /** The latest speed that was measured while this move was sending data. */
  #bytesPerSecond = Infinity
  #isMoving = true
  readonly #beganMs: number
  /**
   * Why the guest has crashed at the source during this move. The move goes on with the guest that boots afterwards, so
   * its result would otherwise claim that the guest ran throughout.
   */
  #crash: string | undefined
  /** The watch that runs the checks of `--check` after the move. */
  #checking: Checking | undefined

  /** @param cancel Called when an operator cancels the job. */
  constructor(deps: Dependencies, source: Source, to: Destination, cancel: () => void) {
    this.#deps = deps
    this.#source = source
    this.#to = to
    this.#beganMs = deps.clock.nowMs()
    // The job has the name that the VM has here, also if the move renames the VM.
    const { name } = deps.agreement.site.state.vms[source.vm] ?? source
    deps.jobs.begin(source.m, 'move', name, () => {
      this.#checking?.cancel()
      cancel()
    })
  }

  get isOver(): boolean {
    return !this.#isMoving && (this.#checking?.isOver ?? true)
  }

  /**
   * Abandons the checks that `--check` runs after the move, because a recovery of the log has put the move itself in
   * doubt again.
   */
  endChecks(): void {
    this.#checking?.abandon('a group was recovered from before the move')
  }

  /**
   * Updates the job from the state of the move. It is called after each event of the move, and when the replicated
   * state has changed.
   */
  report(): void {
    if (!this.#isMoving) return
    const { agreement, clock, jobs, vms } = this.#deps
    const source = this.#source
    const { m, nowMs, phase, remotePhase, vm } = source
    if (!hasEnded(source) && !source.isMemorySent) this.#crash ??= vms.moving.crashSince(vm, this.#beganMs)
    jobs.onWait(m)(waitsForBudget(source) ? (source.spent ?? '') : '')
    if (!hasEnded(source))
      return jobs.progress(m, {
        phase: phaseShown(phase, remotePhase, this.#to.isUncertain),
        ...this.#progress(),
      })
    if (agreement.site.state.vms[vm]?.move?.m === m && clock.nowMs() - nowMs < UNMARK_MS) return
    this.#isMoving = false
    this.#end()
  }

  #progress(): Parameters<Dependencies['jobs']['progress']>[1] {
    const { jobs, transport } = this.#deps
    const source = this.#source
    const { downtime, guest, isMemorySent, isConfirmed, m, rest, whyCold = this.#to.foreseen } = source
    const isLive = (isMemorySent || hasMemory(guest)) && whyCold === ''
    const { memoryMiB } = specOf({ spec: source.machine ?? source.readied ?? source.spec })
    const willPause = !isConfirmed && (rest ?? restOf(source)) === undefined && guest !== 'off'
    this.#bytesPerSecond = jobs.get(m)?.bytesPerSecond || this.#bytesPerSecond
    const link = { bytesPerSecond: this.#bytesPerSecond, rttMs: transport.rttMs(this.#to.host) ?? 0 }
    return {
      ...this.#figures.of(source, isLive ? memoryMiB * 1024 ** 2 : 0),
      standstillMs: downtime.endedMs > 0 ? Math.round(downtime.endedMs) : null,
      ...expectedDowntime(willPause ? whyCold : undefined, link, memoryMiB * 1024 ** 2),
      ...this.#route(),
      ...this.#window(),
    }
  }

  /** Returns the source and the destination of the move, and whether the link between them is down. */
  #route(): Pick<JobView, 'site' | 'fromPeer' | 'toSite' | 'toPeer' | 'waitsFor' | 'cancelsAt'> {
    const { agreement, clock, reaches, self, site } = this.#deps
    const { peers, sites } = agreement.mesh.state
    const { host, site: to } = this.#to
    const siteName = (id: string): string => sites[id]?.name ?? id
    const isWaiting =
      host !== '' && !hasEnded(this.#source) && !waitsForBudget(this.#source) && !reaches(host)
    const leftMs = this.#source.progressMs + this.#source.timeoutMs - clock.nowMs()
    return {
      site: siteName(site),
      fromPeer: peers[self]?.name ?? '',
      toSite: siteName(to),
      toPeer: peers[host]?.name ?? '',
      waitsFor: isWaiting ? siteName(to) : '',
      cancelsAt: isWaiting ? new Date(clock.wallMs() + leftMs).toISOString() : null,
    }
  }

  /** Returns the requested cutover window, and the time at which it opens if the move is waiting for it. */
  #window(): Pick<JobView, 'window' | 'windowOpensAt'> {
    const { clock, wallTime } = this.#deps
    const window = this.#source.wishes?.window
    if (window === undefined) return {}
    const nowMs = clock.wallMs()
    const isDue = hasEnded(this.#source) || isActive(window, wallTime(nowMs))
    const opensMs = isDue ? undefined : opensAtMs(window, wallTime, nowMs)
    return {
      window: printWindow(window, wallTime, opensMs ?? nowMs),
      windowOpensAt: opensMs === undefined ? null : new Date(opensMs).toISOString(),
    }
  }

  #end(): void {
    const { jobs } = this.#deps
    const { hasLostMemory, m, phase, rest, wanted, wishes } = this.#source
    const figures = this.#progress()
    const failure = this.#failure()
    const finish = (failed: Failure | undefined, host: PeerId, more = {}): void =>
      jobs.end(m, failed, { ...figures, result: { ...this.#result(host), ...more } })
    const checks = wishes?.checks
    const hasArrived = phase === 'done' && failure?.code !== 'MOVE_CANCELLED'
    if (checks === undefined || !hasArrived || wanted !== 'running' || rest !== undefined)
      return finish(failure, this.#to.host)
    jobs.progress(m, { ...figures, phase: 'checking' })
    // If the checks after the move pass, a late start of the guest does not fail the job. The job still fails if the
    // guest has lost its memory.
    this.#checking = new Checking(this.#deps, this.#source, checks, this.#to.host, (failed, host) =>
      finish(failed ?? (hasLostMemory ? failure : undefined), host, {
        checked: checks.list.map(nameOfCheck).join(', '),
      }),
    )
  }

  /** Returns the move's failure with the names of the hosts added, which the state machine does not know. */
  #failure(): Failure | undefined {
    const { failure, hasLostMemory, isConfirmed, mayRepeat, name: vm, phase, why } = this.#source
    const host = nameOf(this.#deps, this.#to.host)
    const recoveredAt = phase === 'done' ? this.#recoveredAt() : undefined
    if (recoveredAt !== undefined)
      return {
        code: 'MOVE_CANCELLED',
        vm,
        why: `it was recovered on ${recoveredAt} instead, from a replica that lacks its last writes`,
        next: `godwit vm points ${this.#source.vm}`,
      }
    // A log that has lost the VM to a forced deletion cannot tell whether the destination had taken it.
    if (phase === 'done' && !isConfirmed && isDeleted(this.#deps.agreement.site.state, this.#source.vm))
      return { code: 'MOVE_CANCELLED', vm, why: DELETED_MEANWHILE }
    if (failure?.code === 'MOVED_NOT_RUNNING')
      return { ...failure, host, back: nameOf(this.#deps, this.#deps.self) }
    if (phase === 'done') return hasLostMemory ? { code: 'MOVED_WITHOUT_MEMORY', vm, host } : undefined
    if (failure?.code === 'MOVE_REFUSED' && mayRepeat === true)
      return { ...failure, next: `godwit vm move ${failure.vm} --to ${host}` }
    const cancelled = failure ?? { code: 'MOVE_CANCELLED', vm, why: heard(why) }
    if (cancelled.code === 'DISK_FULL' && cancelled.isAtDestination === true)
      return { ...cancelled, vm, host }
    return atSource(cancelled, vm, nameOf(this.#deps, this.#deps.self))
  }

  /**
   * Returns the host at which `site recover` has started the VM while this move was open. The state machine cannot tell
   * that from the success of its move, because the VM has another home either way.
   */
  #recoveredAt(): string | undefined {
    const move = this.#deps.agreement.mesh.state.moves[this.#source.vm]
    const isNewer = move !== undefined && isRecoveredSince(move, this.#source.epoch)
    return isNewer && move.from === this.#deps.site ? nameOf(this.#deps, move.host) : undefined
  }

  /** @param host The host on which the VM ends up. */
  #result(host: PeerId): JobView['result'] {
    const { hasLostMemory, isMemorySent, phase, rest, round, vm, wanted, whyCold, wishes } = this.#source
    const isSurprising =
      whyCold !== undefined &&
      wanted === 'running' &&
      rest !== 'off' &&
      !isMemorySent &&
      wishes?.mode !== 'cold'
    return {
      host,
      vm,
      to: nameOf(this.#deps, host),
      mode: modeOf(wishes?.mode, isMemorySent && !hasLostMemory),
      rounds: String(round),
      ...(isSurprising && { whyCold: whyCold || 'its guest did not run' }),
      ...(this.#crash !== undefined && { crashed: `during the move: ${this.#crash}` }),
      ...(phase === 'done' && rest !== undefined && { guest: rest }),
    }
  }
}

/** Returns the phase that the job shows, which is the destination's phase while the destination does the work. */
function phaseShown(phase: Source['phase'], remote: string, isUncertain: boolean): string {
  if (phase === 'cancelling' && isUncertain) return 'uncertain'
  const isThere = phase === 'seeding' || (phase === 'offering' && remote !== 'seeding')
  return isThere && remote !== '' ? remote : phase
}
