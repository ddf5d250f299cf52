/**
 * What this peer remembers of scheduled backups (node/features/backups/schedule.ts): as a host, when it has asked for those of its VMs and what it
 * was answered; as the peer of a place, when it looks next and what runs. All of it is in memory, and is learnt again after a restart.
 */
import type { Clock } from '../../../protocols/clock.ts'
import { describeFailure, type Failure } from '../../../protocols/errors.ts'
import type { VmId } from '../../../protocols/ids.ts'
import { UNPROTECTED_WHY_MAX } from '../../../protocols/limits.ts'
import type { Done, Outcome } from '../../../protocols/outcome.ts'
import { type Backups, silentPlace } from '../../../storage/backup/backups.ts'
import { shortened } from '../../base/text.ts'
import type { Events } from '../../base/events/event-log.ts'
import { backoffMs } from '../../base/tasks.ts'
import { parseSpan } from '../../vm/protection.ts'
import type { BackupRule } from '../../vm/spec-protection.ts'
import type { VmMarks } from '../../vm/vm-marks.ts'

type Ports = {
  readonly backups?: Pick<Backups, 'isSilent'> | undefined
  readonly clock: Clock
  readonly events: Events
}

/** Why the last backup and the last drill have failed; empty if they have not. */
type Whys = { readonly backup: string; readonly drill: string }
type Answer = Whys & { readonly isPending?: boolean | undefined }
type Wanted = { readonly vm: VmId; readonly name: string; readonly rule: BackupRule }

type Asking = { wanted: Wanted; whys: Whys; nextMs: number; heardMs: number; failure?: Failure | undefined }

type Turn = {
  why: string
  drillWhy: string
  /** The rule by which `notBeforeMs` was set. Empty until a turn has ended. */
  rule: string
  notBeforeMs: number
  drillNotBeforeMs: number
  failures: number
}

export type DueTurn = {
  readonly vm: VmId
  readonly rule: BackupRule
  readonly turn: Turn
  readonly sinceMs: number
  readonly expiresMs: number
  isRunning: boolean
}

/** Between two questions of a host, and a fifth of the schedule's interval at most. */
const ASK_MS = 15_000
/** A peer that restarts is back sooner. The wait begins again when the VM's host restarts or changes. */
const SILENT_MS = 60_000
const RETRY_MS_MIN = 5_000
const RETRY_MS_MAX = 15 * 60_000
/** Between two looks at a place while nothing is due. So a disk that is gone is reported before the next backup needs it. */
const LOOK_MS = 3_600_000
/** A sweep reads the manifests of all backups of the place. */
const SWEEP_MS = 6 * 3_600_000
/** The hosts of other sites ask, too. */
const TURNS_MAX = 10_000
/** Backups that a schedule runs at once for one place; each has three packs in memory. */
const AT_ONCE = 2
/** Each has a process. Those that hang do not count. */
const PLACES_AT_ONCE = 4
/** A question may come this late, as over a slow link, and its turn still keeps its place in the queue. */
const LATE_MS = 10_000

export const msOf = (span: string): number => parseSpan(span)?.ms ?? Infinity
const askMsOf = (rule: BackupRule): number => Math.min(ASK_MS, msOf(rule.every) / 5)

export class BackupTurns {
  readonly #clock: Clock
  readonly #events: Events
  readonly #isSilent: (place: string) => boolean
  readonly #asking = new Map<string, Asking>()
  readonly #turns = new Map<string, Turn>()
  /** Turns that run or are due, the oldest first. One that waits expires when its host stops asking. */
  readonly #queue = new Map<string, DueTurn>()
  readonly #sweeps = new Map<string, { sweptMs: number; hasWaste: boolean }>()
  #isDrilling = false

  constructor({ backups, clock, events }: Ports) {
    this.#isSilent = (place) => backups?.isSilent(place) === true
    this.#clock = clock
    this.#events = events
  }

  /** What operators see of the backups of a VM of this host. */
  marksOf(vm: VmId): VmMarks {
    const own = [...this.#asking.values()].filter(({ wanted }) => wanted.vm === vm)
    for (const kind of ['backup', 'drill'] as const) {
      const failing = own.find(({ whys }) => whys[kind] !== '')
      if (failing === undefined) continue
      const { to, via } = failing.wanted.rule
      return { backupFault: { kind, why: shortened(failing.whys[kind], UNPROTECTED_WHY_MAX), to, via } }
    }
    return {}
  }

  get isAsking(): boolean {
    return this.#asking.size > 0
  }

  get whyUnanswered(): Failure | undefined {
    return this.#asking.values().find(({ failure }) => failure)?.failure
  }

  /** Those of all rules of this host's VMs for which it is time to ask. */
  toAsk(all: readonly Wanted[]): (Wanted & { readonly answered: Done<Answer> })[] {
    const nowMs = this.#clock.nowMs()
    const byKey = new Map(all.map((each) => [`${each.vm} ${each.rule.via} ${each.rule.to}`, each]))
    for (const key of this.#asking.keys()) if (!byKey.has(key)) this.#asking.delete(key)
    return [...byKey].flatMap(([key, wanted]) => {
      const asking = this.#asking.get(key) ?? {
        wanted,
        whys: { backup: '', drill: '' },
        nextMs: 0,
        heardMs: nowMs,
      }
      this.#asking.set(key, Object.assign(asking, { wanted }))
      if (nowMs < asking.nextMs) return []
      asking.nextMs = Infinity
      return [{ ...wanted, answered: (outcome) => this.#answered(asking, outcome) }]
    })
  }

  #answered(asking: Asking, outcome: Outcome<Answer>): void {
    const { name, rule, vm } = asking.wanted
    const nowMs = this.#clock.nowMs()
    const everyMs = msOf(rule.every)
    const before = asking.whys
    asking.nextMs = nowMs + askMsOf(rule)
    asking.failure = outcome.ok ? undefined : outcome.failure
    if (outcome.ok)
      Object.assign(asking, { whys: outcome.value.isPending ? before : outcome.value, heardMs: nowMs })
    // A writer that has left the mesh is not worth waiting for.
    else if (outcome.failure.code === 'NOT_FOUND' || nowMs - asking.heardMs >= Math.min(SILENT_MS, everyMs))
      asking.whys = { ...before, backup: `${rule.via} writes them: ${describeFailure(outcome.failure)}` }
    const why = asking.whys.backup
    if (why !== '' && before.backup === '')
      this.#events.record('backup-failed', { vm, name, place: rule.to, why })
    if (why === '' && before.backup !== '')
      this.#events.record('backup-resumed', { vm, name, place: rule.to })
  }

  #turnOf(vm: VmId, place: string): Turn {
    const key = `${vm} ${place}`
    const fresh = {
      why: '',
      drillWhy: '',
      rule: '',
      notBeforeMs: this.#clock.nowMs(),
      drillNotBeforeMs: 0,
      failures: 0,
    }
    const turn = this.#turns.get(key) ?? fresh
    this.#turns.delete(key)
    this.#turns.set(key, turn)
    if (this.#turns.size > TURNS_MAX) this.#turns.delete(this.#turns.keys().next().value as string)
    return turn
  }

  /** Queues the turn if it is time to look at the place. Returns the failures of earlier turns. */
  request(vm: VmId, rule: BackupRule): Answer {
    const { drill, every, to } = rule
    const nowMs = this.#clock.nowMs()
    const turn = this.#turnOf(vm, to)
    const key = `${vm} ${to}`
    const { isRunning = false, sinceMs = nowMs } = this.#queue.get(key) ?? {}
    const expiresMs = nowMs + askMsOf(rule) + LATE_MS
    if (this.#queue.has(key) || JSON.stringify(rule) !== turn.rule || nowMs >= turn.notBeforeMs)
      this.#queue.set(key, { vm, rule, turn, sinceMs, expiresMs, isRunning })
    const isStarved = !isRunning && nowMs - sinceMs > msOf(every)
    const isLate = isStarved || nowMs - turn.notBeforeMs > Math.max(LOOK_MS, msOf(every))
    const whyLate = isLate ? `a backup to ${to} has been due for more than ${every}, and has not ended` : ''
    const whySilent = this.#isSilent(to) ? describeFailure(silentPlace(to).failure) : ''
    const isPending = turn.rule === '' && !isLate && whySilent === ''
    return {
      backup: whySilent || turn.why || whyLate,
      drill: drill === undefined ? '' : turn.drillWhy,
      isPending,
    }
  }

  isFailing(): boolean {
    // The turn of a rule that was removed stays, but is not asked for any more.
    const askedSinceMs = this.#clock.nowMs() - ASK_MS - LATE_MS
    return this.#turns
      .entries()
      .some(([key, turn]) => turn.why !== '' && (this.#queue.has(key) || turn.notBeforeMs > askedSinceMs))
  }

  /** The keys of the turns that run or may begin. */
  admitted(): string[] {
    for (const [key, { expiresMs, isRunning }] of this.#queue)
      if (!isRunning && expiresMs < this.#clock.nowMs()) this.#queue.delete(key)
    const places = [...Map.groupBy(this.#queue, ([, { rule }]) => rule.to)]
    const isWorking = ([, turns]: (typeof places)[number]): boolean =>
      turns.some(([, { isRunning }]) => isRunning)
    const answering = places.filter(([place]) => !this.#isSilent(place))
    const chosen = [...answering.filter(isWorking), ...answering.filter((each) => !isWorking(each))]
    const turns = chosen.slice(0, PLACES_AT_ONCE).flatMap(([, own]) => own.slice(0, AT_ONCE))
    return turns.map(([key]) => key)
  }

  begin(key: string): DueTurn {
    return Object.assign(this.#queue.get(key) as DueTurn, { isRunning: true })
  }

  /** @param outcome The time until something is due. */
  end({ rule, turn, vm }: DueTurn, outcome: Outcome<number>): void {
    this.#queue.delete(`${vm} ${rule.to}`)
    const waitMs = outcome.ok
      ? outcome.value
      : Math.min(msOf(rule.every), backoffMs(RETRY_MS_MIN, RETRY_MS_MAX, turn.failures++))
    turn.rule = JSON.stringify(rule)
    turn.notBeforeMs = this.#clock.nowMs() + Math.min(waitMs, LOOK_MS)
    if (outcome.ok) Object.assign(turn, { why: '', failures: 0 })
    else if (outcome.failure.code !== 'CANCELLED') turn.why = describeFailure(outcome.failure).slice(0, 500)
  }

  /** An operator has given this place new credentials or a new disk. */
  retry(place: string): void {
    for (const [key, turn] of this.#turns)
      if (key.endsWith(` ${place}`)) turn.notBeforeMs = this.#clock.nowMs()
  }

  /** Undefined while another drill runs: each needs the memory of a guest. Call the result at its end. */
  beginDrill(turn: Turn, everyMs: number): (() => void) | undefined {
    if (this.#isDrilling || this.#clock.nowMs() < turn.drillNotBeforeMs) return undefined
    this.#isDrilling = true
    return () => {
      this.#isDrilling = false
      turn.drillNotBeforeMs = this.#clock.nowMs() + everyMs
    }
  }

  drilled(vm: VmId, place: string, why: string): void {
    this.#turnOf(vm, place).drillWhy = why
  }

  /** The first backup after a start sweeps, because it is not known what was deleted before. */
  isSweepDue(place: string, hasDeleted: boolean): boolean {
    const state = this.#sweeps.get(place) ?? { sweptMs: -Infinity, hasWaste: true }
    this.#sweeps.set(place, state)
    state.hasWaste ||= hasDeleted
    return state.hasWaste && this.#clock.nowMs() - state.sweptMs >= SWEEP_MS
  }

  swept(place: string): void {
    this.#sweeps.set(place, { sweptMs: this.#clock.nowMs(), hasWaste: false })
  }
}
