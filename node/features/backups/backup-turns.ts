/**
 * What this peer remembers of scheduled backups (node/features/backups/schedule.ts): as a host, when it has asked for those of its VMs and what it
 * was answered; as the peer of a place, when it looks next and what runs. All of it is in memory, and is learnt again after a restart.
 */
import type { Clock } from '../../../protocols/clock.ts'
import { describeFailure, type Failure } from '../../../protocols/errors.ts'
import type { VmId } from '../../../protocols/ids.ts'
import { UNPROTECTED_WHY_MAX } from '../../../protocols/limits.ts'
import type { Done, Outcome } from '../../../protocols/outcome.ts'
import type { Events } from '../../base/events/event-log.ts'
import { backoffMs } from '../../base/tasks.ts'
import { parseSpan } from '../../vm/protection.ts'
import type { BackupRule } from '../../vm/spec-protection.ts'
import type { VmMarks } from '../../vm/vm-marks.ts'

/** Why the last backup and the last drill have failed; empty if they have not. */
type Whys = { readonly backup: string; readonly drill: string }
type Wanted = { readonly vm: VmId; readonly name: string; readonly rule: BackupRule }

type Asking = { wanted: Wanted; whys: Whys; nextMs: number; heardMs: number; failure?: Failure | undefined }

export type Turn = {
  why: string
  drillWhy: string
  /** The rule by which `notBeforeMs` was set. */
  rule: string
  notBeforeMs: number
  drillNotBeforeMs: number
  failures: number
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
/** Backups that a schedule runs at once; each has three packs in memory. */
const AT_ONCE = 2
/** A question may come this late, as over a slow link, and its turn still keeps its place in the queue. */
const LATE_MS = 10_000

const everyMsOf = ({ every }: BackupRule): number => parseSpan(every)?.ms ?? Infinity
const askMsOf = (rule: BackupRule): number => Math.min(ASK_MS, everyMsOf(rule) / 5)

export class BackupTurns {
  readonly #clock: Clock
  readonly #events: Events
  readonly #asking = new Map<string, Asking>()
  readonly #turns = new Map<string, Turn>()
  readonly #running = new Set<Turn>()
  /** Turns that are due, the longest waiting first. One expires when its host stops asking. */
  readonly #queue = new Map<Turn, { sinceMs: number; expiresMs: number }>()
  readonly #sweeps = new Map<string, { sweptMs: number; hasWaste: boolean }>()
  #isDrilling = false

  constructor({ clock, events }: { readonly clock: Clock; readonly events: Events }) {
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
      return { backupFault: { kind, why: failing.whys[kind].slice(0, UNPROTECTED_WHY_MAX), to, via } }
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
  toAsk(all: readonly Wanted[]): (Wanted & { readonly answered: Done<Whys> })[] {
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

  #answered(asking: Asking, outcome: Outcome<Whys>): void {
    const { name, rule, vm } = asking.wanted
    const nowMs = this.#clock.nowMs()
    const everyMs = everyMsOf(rule)
    const before = asking.whys
    asking.nextMs = nowMs + askMsOf(rule)
    asking.failure = outcome.ok ? undefined : outcome.failure
    if (outcome.ok) Object.assign(asking, { whys: outcome.value, heardMs: nowMs })
    else if (nowMs - asking.heardMs >= Math.min(SILENT_MS, everyMs))
      asking.whys = { ...before, backup: `${rule.via} writes them: ${describeFailure(outcome.failure)}` }
    const why = asking.whys.backup
    if (why !== '' && before.backup === '')
      this.#events.record('backup-failed', { vm, name, place: rule.to, why })
    if (why === '' && before.backup !== '')
      this.#events.record('backup-resumed', { vm, name, place: rule.to })
  }

  turnOf(vm: VmId, place: string): Turn {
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

  /** Undefined unless it is time to look at the place. Call the result with the time until something is due. */
  begin(turn: Turn, rule: BackupRule): Done<number> | undefined {
    const text = JSON.stringify(rule)
    const isDue = text !== turn.rule || this.#clock.nowMs() >= turn.notBeforeMs
    if (!isDue || this.#running.has(turn) || !this.#queueUp(turn, rule)) return undefined
    this.#queue.delete(turn)
    this.#running.add(turn)
    return (outcome) => {
      this.#running.delete(turn)
      const everyMs = everyMsOf(rule)
      const waitMs = outcome.ok
        ? outcome.value
        : Math.min(everyMs, backoffMs(RETRY_MS_MIN, RETRY_MS_MAX, turn.failures++))
      turn.rule = text
      turn.notBeforeMs = this.#clock.nowMs() + Math.min(waitMs, LOOK_MS)
      if (outcome.ok) Object.assign(turn, { why: '', failures: 0 })
      else if (outcome.failure.code !== 'CANCELLED') turn.why = describeFailure(outcome.failure).slice(0, 500)
    }
  }

  /** Returns whether there is room for this turn, and for all that have waited longer. */
  #queueUp(turn: Turn, rule: BackupRule): boolean {
    const nowMs = this.#clock.nowMs()
    const sinceMs = this.#queue.get(turn)?.sinceMs ?? nowMs
    this.#queue.set(turn, { sinceMs, expiresMs: nowMs + askMsOf(rule) + LATE_MS })
    for (const [other, { expiresMs }] of this.#queue) if (expiresMs < nowMs) this.#queue.delete(other)
    return this.#running.size + [...this.#queue.keys()].indexOf(turn) < AT_ONCE
  }

  /** Also for one that never ends, as on a network disk that hangs, or never gets its turn. */
  whyNoBackup(turn: Turn, rule: BackupRule): string {
    const { every, to } = rule
    const nowMs = this.#clock.nowMs()
    const waitedMs = nowMs - (this.#queue.get(turn)?.sinceMs ?? nowMs)
    const isLate = waitedMs > everyMsOf(rule) || nowMs - turn.notBeforeMs > Math.max(LOOK_MS, everyMsOf(rule))
    return (
      turn.why || (isLate ? `a backup to ${to} has been due for more than ${every}, and has not ended` : '')
    )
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
    this.turnOf(vm, place).drillWhy = why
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
