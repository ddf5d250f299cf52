/**
 * Tracks the state of scheduled backups (node/features/backups/schedule.ts). As a VM's host, this peer remembers when
 * it requested each backup, and the answer. As the writer of a repository (a "place"), it queues the work for each VM
 * (a "turn"). All of this state is in memory, and is rebuilt after a restart.
 *
 * A turn spends most of its time on the line of its VM's site, so each site has its own slots. First backups, which may
 * take days, have other slots than later backups. The repository is shared only while it is in use (repository-slots.ts).
 */
import type { Clock } from '../../../protocols/clock.ts'
import { describeFailure, type Failure } from '../../../protocols/errors.ts'
import type { VmId } from '../../../protocols/ids.ts'
import { BACKUP_DOWNLOADS_MAX } from '../../../protocols/limits.ts'
import type { Done, Outcome } from '../../../protocols/outcome.ts'
import { type Backups, silentPlace } from '../../../storage/backup/backups.ts'
import type { Events } from '../../base/events/event-log.ts'
import { backoffMs } from '../../base/tasks.ts'
import { parseSpan } from '../../vm/protection/protection.ts'
import type { BackupRule } from '../../vm/spec/spec-protection.ts'
import type { ConfirmedCopy, VmMarks } from '../../vm/vm-marks.ts'
import { because, type Cause } from '../../../protocols/causes.ts'
import { forGossip, reasonOf } from '../../base/reasons.ts'
import { shortened } from '../../base/text.ts'
import type { Savable } from './free-volumes.ts'

/** The maximum length of a backup's error in the writer's answer and in the event `backup-failed`. */
const WHY_CHARS_MAX = 500

type Ports = {
  readonly backups?: Pick<Backups, 'isSilent'> | undefined
  readonly clock: Clock
  readonly events: Events
}

/**
 * The reasons why the last backup and the last restore drill failed. A reason is empty after a success. `cause` belongs
 * to `backup`.
 */
type Whys = { readonly backup: string; readonly drill: string; readonly cause?: Cause | undefined }
export type WriterAnswer = Whys & {
  /** The name of the peer that has answered in place of the rule's writer. */
  readonly standIn?: string | undefined
  readonly isPending?: boolean | undefined
  readonly newestMs?: number | undefined
  readonly drilledMs?: number | undefined
  readonly isSaved?: boolean | undefined
}
/** What is backed up, and by which rule. For a free volume, `vm` is the id of its backups (free-volumes.ts). */
export type Subject = {
  readonly vm: VmId
  readonly rule: BackupRule
  readonly volume?: Savable | undefined
  /** Whether the schedule deletes no backup, because the site's restore is not confirmed. */
  readonly keepsAll?: boolean | undefined
}
type Wanted = Subject & { readonly name: string }

type Asking = {
  wanted: Wanted
  whys: Whys
  nextMs: number
  heardMs: number
  failure?: Failure | undefined
  isAnswered?: boolean
  standIn?: string | undefined
  newestMs?: number | undefined
  drilledMs?: number | undefined
}

type Turn = {
  why: string
  cause?: Cause
  drillWhy: string
  /** The time of the newest backup that the repository had at the last look. */
  newestMs?: number | undefined
  /** When the newest scheduled backup at the last look was stored, and from when its successor counts as overdue. */
  scheduled?: { readonly storedMs: number; readonly overdueMs: number } | undefined
  /** The time of the last drill, unless it has failed. */
  drilledMs?: number | undefined
  /** Whether the repository had no backup of the VM at the last look. */
  isFirst: boolean
  /** Whether the repository had the present content of a free volume at the last look. */
  isSaved?: boolean
  /** The `termsOf` from which `notBeforeMs` was computed. They are empty until the first run has ended. */
  terms: string
  notBeforeMs: number
  drillNotBeforeMs: number
  failures: number
}

export type DueTurn = Subject & {
  /** The id of the VM's site. */
  readonly site: string
  readonly turn: Turn
  readonly sinceMs: number
  readonly expiresMs: number
  isRunning: boolean
}

/**
 * The interval at which a host polls the peer that writes its backups. It is capped at a fifth of the schedule's
 * interval.
 */
const ASK_MS = 15_000
/** The longest interval at which a host asks about a free volume that has its backup, and so only the repository can change. */
const SAVED_ASK_MS = 10 * 60_000
/**
 * The time for which a backup writer may be silent before that counts as a failure. A restarting peer is back sooner.
 * The wait begins again when the VM's host restarts or changes.
 */
const SILENT_MS = 60_000
const RETRY_MS_MIN = 5_000
const RETRY_MS_MAX = 15 * 60_000
/**
 * The interval at which a repository is checked while no backup is due. So a missing disk is reported before the next
 * backup needs it.
 */
const LOOK_MS = 3_600_000
/** The shortest time between two garbage collections of a repository. Each reads the manifests of all its backups. */
const SWEEP_MS = 6 * 3_600_000
/** The most pairs of VM and repository that are tracked. Hosts of other sites request backups here too. */
const TURNS_MAX = 10_000
/**
 * The most first backups that run at once, and the most later ones. `ofSite` counts those of one site to one repository,
 * which share a line. Once `crowd` backups run, only sites without one may begin, so that a few slow sites cannot take `all`.
 */
const AT_ONCE = { ofSite: 2, crowd: 12, all: BACKUP_DOWNLOADS_MAX / 2 }
/**
 * How late the repeated backup request of a VM's host may arrive, as over a slow link, before its backup loses its
 * position in the queue.
 */
const LATE_MS = 10_000

export const msOf = (span: string): number => parseSpan(span)?.ms ?? Infinity
const askingKey = ({ rule, vm }: Subject): string => `${vm} ${rule.via} ${rule.to}`
const termsOf = ({ rule, volume }: Subject): string => JSON.stringify([rule, volume?.content])
const askMsOf = (rule: BackupRule): number => Math.min(ASK_MS, msOf(rule.every) / 5)

export class BackupTurns {
  readonly #clock: Clock
  readonly #events: Events
  readonly #isSilent: (place: string) => boolean
  readonly #asking = new Map<string, Asking>()
  readonly #turns = new Map<string, Turn>()
  /** The backups that are running or due, oldest first. A waiting backup is dropped when its host stops polling. */
  readonly #queue = new Map<string, DueTurn>()
  readonly #sweeps = new Map<string, { sweptMs: number; hasWaste: boolean }>()
  #isDrilling = false

  constructor({ backups, clock, events }: Ports) {
    this.#isSilent = (place) => backups?.isSilent(place) === true
    this.#clock = clock
    this.#events = events
  }

  /** Returns the backup or drill failure, if any, that operators see on a VM of this host. */
  marksOf(vm: VmId): VmMarks {
    const own = [...this.#asking.values()].filter(({ wanted }) => wanted.vm === vm)
    for (const kind of ['backup', 'drill'] as const) {
      const failing = own.find(({ whys }) => whys[kind] !== '')
      if (failing === undefined) continue
      const { to } = failing.wanted.rule
      const via = failing.standIn ?? failing.wanted.rule.via
      const why = failing.whys[kind]
      const cause = kind === 'backup' ? failing.whys.cause : undefined
      return { backupFault: { kind, ...forGossip(because(cause ?? 'other', why)), to, via } }
    }
    return {}
  }

  /**
   * Returns the newest backup of a VM of this host in a rule's repository, unless its last drill has failed. It is unconfirmed
   * while its writer has not answered, or has a fault.
   */
  newestOf(
    vm: VmId,
    rule: BackupRule,
  ): Pick<ConfirmedCopy, 'atMs' | 'drilledMs' | 'isUnconfirmed'> | undefined {
    const { drilledMs, isAnswered, newestMs, whys } = this.#asking.get(askingKey({ vm, rule })) ?? {}
    if (whys?.drill) return undefined
    if (!isAnswered || whys?.backup) return { atMs: newestMs ?? 0, drilledMs, isUnconfirmed: true }
    return newestMs === undefined ? undefined : { atMs: newestMs, drilledMs }
  }

  /** Returns the name of the peer that writes a rule's backups of a VM of this host. */
  writerOf(vm: VmId, rule: BackupRule): string {
    return this.#asking.get(askingKey({ vm, rule }))?.standIn ?? rule.via
  }

  /** Returns the free volumes and the images of this site whose backups fail. */
  volumeFaults(): { kind: string; name: string; why: string }[] {
    return [...this.#asking.values()].flatMap(({ wanted: { volume }, whys }) =>
      volume === undefined || whys.backup === ''
        ? []
        : { kind: volume.isImage ? 'image' : 'volume', name: volume.name, why: whys.backup },
    )
  }

  get isAsking(): boolean {
    return this.#asking.size > 0
  }

  get whyUnanswered(): Failure | undefined {
    return this.#asking.values().find(({ failure }) => failure)?.failure
  }

  /**
   * Takes all backup rules of this host's VMs, and returns the rules for which it is time to poll the peer that writes
   * the backups.
   */
  toAsk(all: readonly Wanted[]): (Wanted & { readonly answered: Done<WriterAnswer> })[] {
    const nowMs = this.#clock.nowMs()
    const byKey = new Map(all.map((each) => [askingKey(each), each]))
    for (const key of this.#asking.keys()) if (!byKey.has(key)) this.#asking.delete(key)
    return [...byKey].flatMap(([key, wanted]) => {
      const asking = this.#asking.get(key) ?? {
        wanted,
        whys: { backup: '', drill: '' },
        nextMs: 0,
        heardMs: nowMs,
      }
      const isChanged =
        asking.nextMs < Infinity && wanted.volume?.content?.image !== asking.wanted.volume?.content?.image
      this.#asking.set(key, Object.assign(asking, { wanted }))
      if (nowMs < asking.nextMs && !isChanged) return []
      asking.nextMs = Infinity
      return [{ ...wanted, answered: (outcome) => this.#answered(asking, outcome) }]
    })
  }

  #answered(asking: Asking, outcome: Outcome<WriterAnswer>): void {
    const { name, rule, vm } = asking.wanted
    const nowMs = this.#clock.nowMs()
    const everyMs = msOf(rule.every)
    const before = asking.whys
    const isSaved = outcome.ok && outcome.value.isSaved === true
    asking.nextMs = nowMs + (isSaved ? Math.min(SAVED_ASK_MS, everyMs) : askMsOf(rule))
    asking.failure = outcome.ok ? undefined : outcome.failure
    asking.standIn = outcome.ok ? outcome.value.standIn : undefined
    if (outcome.ok && !outcome.value.isPending)
      Object.assign(asking, {
        isAnswered: true,
        newestMs: outcome.value.newestMs,
        drilledMs: outcome.value.drilledMs,
      })
    // The time in which this peer does not ask about a saved volume is no silence of the writer.
    const heardMs = isSaved ? asking.nextMs : nowMs
    if (outcome.ok) Object.assign(asking, { whys: outcome.value.isPending ? before : outcome.value, heardMs })
    // If the peer that writes the backups has left the mesh, that is reported at once, without waiting for SILENT_MS.
    else if (outcome.failure.code === 'NOT_FOUND' || nowMs - asking.heardMs >= Math.min(SILENT_MS, everyMs))
      asking.whys = {
        ...before,
        backup: `${rule.via} writes them: ${describeFailure(outcome.failure)}`,
        cause: reasonOf(outcome.failure).cause,
      }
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
      isFirst: false,
      terms: '',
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

  /**
   * Handles the periodic backup request of a VM's host. Queues a backup run for the VM if its repository is due for a
   * check, and returns the failures of earlier runs.
   */
  request(subject: Subject, site: string): WriterAnswer {
    const { rule, vm } = subject
    const { drill, every, to } = rule
    const nowMs = this.#clock.nowMs()
    const turn = this.#turnOf(vm, to)
    const key = `${vm} ${to}`
    const { isRunning = false, sinceMs = nowMs } = this.#queue.get(key) ?? {}
    const expiresMs = nowMs + askMsOf(rule) + LATE_MS
    const isChanged = termsOf(subject) !== turn.terms
    if (this.#queue.has(key) || isChanged || nowMs >= turn.notBeforeMs)
      this.#queue.set(key, { ...subject, site, turn, sinceMs, expiresMs, isRunning })
    const isStarved = !isRunning && nowMs - sinceMs > msOf(every)
    const isLate = isStarved || nowMs - turn.notBeforeMs > Math.max(LOOK_MS, msOf(every))
    const whyLate = isLate ? `a backup to ${to} has been due for more than ${every}, and has not ended` : ''
    const whySilent = this.#isSilent(to) ? describeFailure(silentPlace(to).failure) : ''
    const isPending = turn.terms === '' && !isLate && whySilent === ''
    const backup = whySilent || turn.why || whyLate
    return {
      backup,
      ...(backup !== '' && { cause: backup === turn.why ? turn.cause : { code: 'temporary' } }),
      drill: drill === undefined ? '' : turn.drillWhy,
      isPending,
      ...(turn.isSaved === true && !isChanged && backup === '' && { isSaved: true }),
      ...(turn.newestMs !== undefined && { newestMs: turn.newestMs }),
      ...(turn.drilledMs !== undefined && { drilledMs: turn.drilledMs }),
    }
  }

  /** Returns the VMs and free volumes for which backups to a repository were requested. Their rules may have ended since. */
  vmsAt(place: string): VmId[] {
    const suffix = ` ${place}`
    return [...this.#turns.keys()]
      .filter((key) => key.slice(key.indexOf(' ')) === suffix)
      .map((key) => key.slice(0, -suffix.length))
  }

  /** Returns when the newest scheduled backup was stored, or undefined if there is none, or the next fails or is overdue. */
  currentMs(vm: VmId, place: string): number | undefined {
    const { isSaved, scheduled, why } = this.#turns.get(`${vm} ${place}`) ?? {}
    const isInTime = isSaved === true || this.#clock.wallMs() < (scheduled?.overdueMs ?? 0)
    return why === '' && isInTime ? scheduled?.storedMs : undefined
  }

  /**
   * Whether a queued VM has yet to get a new backup.
   * @param of The id of that VM, or of its site.
   * @param known The times of the backups that do not count as new.
   */
  awaitsBackup(place: string, of: string, known: ReadonlyMap<VmId, number | undefined>): boolean {
    const isOld = (vm: VmId): boolean =>
      known.has(vm) && known.get(vm) === (this.currentMs(vm, place) ?? known.get(vm))
    return this.#queue
      .values()
      .some(
        ({ rule, site, vm, volume }) => rule.to === place && [site, vm].includes(of) && !volume && isOld(vm),
      )
  }

  isFailing(): boolean {
    // The state of a removed backup rule stays in memory, so rules that no host asks about any more are ignored.
    const askedSinceMs = this.#clock.nowMs() - ASK_MS - LATE_MS
    return this.#turns
      .entries()
      .some(([key, turn]) => turn.why !== '' && (this.#queue.has(key) || turn.notBeforeMs > askedSinceMs))
  }

  /** Returns the keys of the queued backups that are running or may begin. */
  admitted(): string[] {
    for (const [key, { expiresMs, isRunning }] of this.#queue)
      if (!isRunning && expiresMs < this.#clock.nowMs()) this.#queue.delete(key)
    const answering = [...this.#queue].filter(([, { rule }]) => !this.#isSilent(rule.to))
    const kinds = Map.groupBy(answering, ([, { turn }]) => turn.isFirst)
    return [...kinds.values()].flatMap(withSlots)
  }

  begin(key: string): DueTurn {
    return Object.assign(this.#queue.get(key) as DueTurn, { isRunning: true })
  }

  /** Takes back the slot of a turn that has turned out to be a first backup. The turn keeps its position in the queue. */
  requeueAsFirst({ rule, turn, vm }: DueTurn): void {
    turn.isFirst = true
    Object.assign(this.#queue.get(`${vm} ${rule.to}`) as DueTurn, { isRunning: false })
  }

  /**
   * Records the end of a scheduled backup run, and schedules the next run or a retry.
   * @param outcome On success, the time until the next backup or drill is due.
   */
  end(subject: DueTurn, outcome: Outcome<number>): void {
    const { rule, turn, vm } = subject
    this.#queue.delete(`${vm} ${rule.to}`)
    const waitMs = outcome.ok
      ? outcome.value
      : Math.min(msOf(rule.every), backoffMs(RETRY_MS_MIN, RETRY_MS_MAX, turn.failures++))
    turn.terms = termsOf(subject)
    turn.notBeforeMs = this.#clock.nowMs() + Math.min(waitMs, LOOK_MS)
    if (outcome.ok) Object.assign(turn, { why: '', failures: 0, isFirst: false })
    else if (outcome.failure.code !== 'CANCELLED') {
      const { cause, why } = reasonOf(outcome.failure)
      Object.assign(turn, { cause, why: shortened(why, WHY_CHARS_MAX) })
    }
  }

  /**
   * Makes all backups to a repository due at once. Call it when an operator has given the repository new credentials or
   * a new disk, has deleted backups, or may have found a fault.
   */
  retry(place: string): void {
    for (const [key, turn] of this.#turns)
      if (key.endsWith(` ${place}`)) turn.notBeforeMs = this.#clock.nowMs()
  }

  /**
   * Begins a restore drill, and returns the function to call at its end. Returns undefined if it is too early, or if
   * another drill runs, since each drill needs a guest's memory.
   */
  beginDrill(turn: Turn, everyMs: number): (() => void) | undefined {
    if (this.#isDrilling || this.#clock.nowMs() < turn.drillNotBeforeMs) return undefined
    this.#isDrilling = true
    return () => {
      this.#isDrilling = false
      turn.drillNotBeforeMs = this.#clock.nowMs() + everyMs
    }
  }

  drilled(vm: VmId, place: string, why: string): void {
    const drilledMs = why === '' ? Math.round(this.#clock.wallMs()) : undefined
    Object.assign(this.#turnOf(vm, place), { drillWhy: why, drilledMs })
  }

  /**
   * Returns whether a repository is due for garbage collection. The first backup after the peer's start always triggers
   * one, because earlier deletions are unknown.
   */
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

/** Returns the keys of the turns that run, and of the oldest waiting turns for which AT_ONCE leaves room. */
function withSlots(queue: readonly [string, DueTurn][]): string[] {
  const keys: string[] = []
  const counts = new Map<string, number>()
  const runningFirst = queue.toSorted(([, a], [, b]) => Number(b.isRunning) - Number(a.isRunning))
  for (const [key, { isRunning, rule, site }] of runningFirst) {
    const line = `${site} ${rule.to}`
    const beside = counts.get(line) ?? 0
    const hasSlot = beside < AT_ONCE.ofSite && keys.length < (beside === 0 ? AT_ONCE.all : AT_ONCE.crowd)
    if (!isRunning && !hasSlot) continue
    counts.set(line, beside + 1)
    keys.push(key)
  }
  return keys
}
