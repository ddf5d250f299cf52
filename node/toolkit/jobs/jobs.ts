/**
 * The jobs of this peer: their progress in memory, and a record of each in the store. Their byte counts never decrease.
 *
 *   begin ─▶ running ─▶ done, failed or cancelled ─▶ forgotten after a week
 *             │   ▲ begin                ▲ end
 *     restart ▼   │                      │
 *           interrupted ─────────────────┘       node/features/peer-loops.ts decides which
 *
 * A record is synced before the job's id is returned and at the job's end, and written when the job's phase changes. A
 * job does not depend on its record: on a full disk it runs on, and the write is repeated.
 */
import { elapsedMs } from '../../../protocols/dates.ts'
import type { Events } from '../../base/events/event-log.ts'
import type { Clock, Timer } from '../../../protocols/clock.ts'
import { describeFailure, type Failure, nextStep } from '../../../protocols/errors.ts'
import { JOB_KEPT_MS, JOBS_KEPT } from '../../../protocols/limits.ts'
import { withoutSecrets } from '../../../protocols/url-secrets.ts'
import type { Store } from '../../../storage/store.ts'
import { Tasks } from '../../base/tasks.ts'
import { timeOfUlid } from '../../base/ulid.ts'
import { forgetOp, jobOp, type JobRecord, jobsIn } from './job-records.ts'
import { Pace } from './pace.ts'
import type { JobStep, JobView } from '../../rpc/views.ts'
import { Bugs } from '../../base/events/bugs.ts'
import { reasonOf } from '../../base/reasons.ts'

/** The fields that a job reports as its progress. The class Jobs sets its end, rate and remaining time. */
export type Figures = Partial<
  Omit<JobView, keyof End | keyof Begun | 'endedAt' | 'bytesPerSecond' | 'etaSeconds'>
>
type Begun = Pick<JobView, 'id' | 'kind' | 'subject' | 'peer' | 'startedAt'>

type Job = JobRecord & {
  readonly cancel: (() => void) | undefined
  readonly pace: Pace
  /** The phase in which a restart has interrupted the job. It is cleared when the job resumes or ends. */
  interruptedIn: string | undefined
  /** The time on the monotonic clock at which the job ended, or at which its record was read after a restart. */
  sinceMs?: number
}

export type Interrupted = Readonly<JobRecord> & { readonly phase: string }

/** The fields of a job's view that say how it has ended. */
export type End = Pick<JobView, 'state' | 'code' | 'error' | 'next'>

type Ports = { readonly clock: Clock; readonly store: Store; readonly events: Events }

/** The delay before a failed write is retried. An operator needs longer than this to free disk space. */
const REWRITE_MS = 30_000

/** The final phases. They get no `move-phase` event, because `end` reports them with the job's duration and bytes. */
const ENDS: ReadonlySet<string> = new Set(['done', 'cancelled', 'failed'])

/** Returns the view of a running job that has made no progress yet. */
export const newJob = (begun: Begun & { phase: string }): JobView => ({
  id: begun.id,
  kind: begun.kind,
  subject: begun.subject,
  peer: begun.peer,
  state: 'running',
  phase: begun.phase,
  error: '',
  code: '',
  startedAt: begun.startedAt,
  endedAt: null,
  doneBytes: 0,
  totalBytes: 0,
  bytesPerSecond: 0,
  etaSeconds: null,
  sources: 0,
  logicalBytes: 0,
  dedupBytes: 0,
  compressedBytes: 0,
  wireBytes: 0,
  standstillMs: null,
  result: {},
  ageMs: 0,
})

export function endOf(failure: Failure | undefined): End {
  if (failure === undefined) return { state: 'done', code: '', error: '' }
  const { code } = failure
  const next = nextStep(failure)
  return {
    state: code === 'MOVE_CANCELLED' || code === 'CANCELLED' ? 'cancelled' : 'failed',
    code,
    error: withoutSecrets(describeFailure(failure)),
    ...(next !== undefined && { next: withoutSecrets(next) }),
  }
}

/** Returns whether a job is too old to be shown. Its record is deleted by the monotonic clock. */
export const isExpired = ({ endedAt }: Pick<JobView, 'endedAt'>, wallMs: number): boolean =>
  endedAt !== null && elapsedMs(Date.parse(endedAt), wallMs) > JOB_KEPT_MS

export class Jobs {
  readonly #ports: Ports
  readonly #peer: string
  readonly #bugs: Bugs
  readonly #tasks: Tasks
  readonly #jobs = new Map<string, Job>()
  /** The ids of the jobs whose records the next write must store or delete. */
  readonly #unwritten = new Set<string>()
  #rewrite: Timer | undefined

  constructor(ports: Ports, peer: string, bugs = new Bugs(ports)) {
    this.#bugs = bugs
    this.#ports = ports
    this.#peer = peer
    this.#tasks = new Tasks(ports.clock)
    const sinceMs = ports.clock.nowMs()
    for (const [id, record] of jobsIn(ports.store)) {
      if (record === undefined) {
        this.#unwritten.add(id)
        continue
      }
      const { view } = record
      delete view.waitsForBudget
      const interruptedIn = view.state === 'running' ? view.phase : undefined
      if (interruptedIn !== undefined) Object.assign(view, { phase: 'interrupted', step: null, sources: 0 })
      this.#jobs.set(id, { ...record, cancel: undefined, pace: new Pace(), interruptedIn, sinceMs })
    }
  }

  /** Stops recording. Jobs that end afterwards, because this peer stops, count as interrupted and not as finished. */
  stop(): void {
    this.#tasks.stop()
  }

  /** Registers a running job. An interrupted job with the same id resumes with its byte counts. */
  begin(id: string, kind: JobView['kind'], subject: string, cancel?: () => void): void {
    const old = this.#jobs.get(id)
    const now = new Date(this.#ports.clock.wallMs()).toISOString()
    const startedAt = old?.view.startedAt ?? (kind === 'move' ? timeOfUlid(id) : now)
    const fresh = newJob({ id, kind, subject, peer: this.#peer, phase: 'starting', startedAt })
    const view = old?.interruptedIn === undefined ? fresh : { ...old.view, phase: fresh.phase }
    this.#jobs.set(id, { view, order: old?.order, cancel, pace: new Pace(), interruptedIn: undefined })
  }

  /**
   * Writes the record of a new job to disk. The caller returns the job's id only after `done`, so that the job can be
   * found after a restart.
   */
  accept(id: string, order: unknown, done: () => void): void {
    const job = this.#jobs.get(id)
    if (job?.view.state === 'running') {
      job.order = order
      // The start time is not taken from the job's id, which another peer may have made earlier.
      job.view.startedAt = new Date(this.#ports.clock.wallMs()).toISOString()
    }
    this.#write([id], true, done)
  }

  progress(id: string, figures: Figures): void {
    const job = this.#jobs.get(id)
    if (job === undefined || job.view.state !== 'running') return
    const { view } = job
    const { kind, subject: name, phase } = view
    const { phase: next = phase } = figures
    if (kind === 'move' && next !== phase && !ENDS.has(next))
      this.#ports.events.record('move-phase', { job: id, name, phase: next })
    const doneBytes = Math.max(view.doneBytes, figures.doneBytes ?? 0)
    const knownBytes = Math.max(view.totalBytes, figures.totalBytes ?? 0)
    // A total of 0 means unknown, as for an image that arrives through a pipe.
    const totalBytes = knownBytes === 0 ? 0 : Math.max(knownBytes, doneBytes)
    const step = stepOf(view, figures)
    const wireBytes = Math.max(view.wireBytes, figures.wireBytes ?? 0)
    Object.assign(view, figures, { doneBytes, totalBytes, step, wireBytes })
    job.pace.note(step, this.#ports.clock.nowMs())
    if (next !== phase) this.#write([id], false)
  }

  /**
   * Returns a callback that takes the name of the site for whose traffic budget the job waits, or an empty string when
   * the job continues.
   */
  onWait(id: string): (site: string) => void {
    return (site) => {
      const view = this.#jobs.get(id)?.view
      if (site !== '' && view?.state === 'running') view.waitsForBudget = site
      else if (view?.waitsForBudget !== undefined) delete view.waitsForBudget
    }
  }

  end(id: string, failure: Failure | undefined, figures: Figures = {}): void {
    const view = this.#jobs.get(id)?.view
    // INTERNAL means that an adapter has caught a bug and turned it into a failure, so the bug is reported here.
    if (failure?.code === 'INTERNAL' && view?.state === 'running') this.#bugs.report(view.kind, failure.why)
    const caused = failure !== undefined && 'cause' in failure && { cause: reasonOf(failure).cause }
    this.endAs(id, { ...endOf(failure), ...caused }, figures)
  }

  endAs(id: string, end: End & Pick<JobView, 'cause'>, figures: Figures = {}): void {
    const job = this.#jobs.get(id)
    if (job?.view.state !== 'running' || this.#tasks.isStopped) return
    const { clock, events } = this.#ports
    const { view } = job
    this.progress(id, { ...figures, step: null })
    Object.assign(view, end, { phase: end.state, endedAt: new Date(clock.wallMs()).toISOString() })
    if (end.state === 'done') view.doneBytes = Math.max(view.doneBytes, view.totalBytes)
    job.order = job.interruptedIn = undefined
    job.sinceMs = clock.nowMs()
    delete view.waitsForBudget
    this.#write([id, ...this.#forgetOld()], true)
    recordEnd(events, this.#viewOf(job))
  }

  /** Asks a job to cancel, and returns false if it cannot be cancelled. The job ends once its changes are undone. */
  cancel(id: string): boolean {
    const job = this.#jobs.get(id)
    if (job?.interruptedIn !== undefined) {
      job.interruptedIn = 'cancelling'
      this.#write([id], true)
      return true
    }
    if (job?.view.state !== 'running' || job.cancel === undefined) return false
    job.cancel()
    return true
  }

  interrupted(id: string): Interrupted | undefined {
    const job = this.#jobs.get(id)
    return job?.interruptedIn === undefined ? undefined : { ...job, phase: job.interruptedIn }
  }

  get(id: string): JobView | undefined {
    const job = this.#jobs.get(id)
    return job && !isExpired(job.view, this.#ports.clock.wallMs()) ? this.#viewOf(job) : undefined
  }

  /** Returns the jobs, the newest first. */
  list(): JobView[] {
    return [...this.#jobs.keys()].flatMap((id) => this.get(id) ?? []).toReversed()
  }

  /** Returns a job's view. Its rate is computed at each read, because a stalled transfer reports nothing. */
  #viewOf({ pace, view }: Job): JobView {
    return Object.assign(view, pace.at(this.#ports.clock.nowMs()))
  }

  /** Forgets the ended jobs that have expired or exceed JOBS_KEPT, and returns their ids. */
  #forgetOld(): string[] {
    const nowMs = this.#ports.clock.nowMs()
    const old = [...this.#jobs.values()]
      .flatMap(({ sinceMs = nowMs, view: { endedAt, id } }) => (endedAt === null ? [] : [{ id, sinceMs }]))
      .toSorted((a, b) => a.sinceMs - b.sinceMs)
      .filter(({ sinceMs }, at, all) => at < all.length - JOBS_KEPT || nowMs - sinceMs > JOB_KEPT_MS)
    for (const { id } of old) this.#jobs.delete(id)
    return old.map(({ id }) => id)
  }

  #write(changed: readonly string[], isSynced: boolean, done?: () => void): void {
    if (this.#tasks.isStopped) return done?.()
    const ids = [...new Set([...this.#unwritten, ...changed])]
    this.#unwritten.clear()
    const ops = ids.map((id) => {
      const job = this.#jobs.get(id)
      if (job === undefined) return forgetOp(id)
      return jobOp({ order: job.order, view: { ...job.view, phase: job.interruptedIn ?? job.view.phase } })
    })
    this.#ports.store.write(ops, isSynced, ({ ok }) => {
      if (!ok) {
        for (const id of ids) this.#unwritten.add(id)
        this.#rewrite?.cancel()
        this.#rewrite = this.#tasks.after(REWRITE_MS, () => this.#write([], true))
      }
      done?.()
    })
  }
}

export function recordEnd(events: Events, view: JobView): void {
  const { id: job, kind, subject: name, state, error: why, wireBytes, standstillMs } = view
  const seconds = Math.max(
    0,
    Math.round((Date.parse(view.endedAt ?? '') - Date.parse(view.startedAt)) / 1_000),
  )
  const ended = { job, kind, name, state, why, seconds, wireBytes, downtimeMs: standstillMs ?? 0 }
  events.record(state === 'failed' ? 'job-failed' : 'job-ended', ended)
}

/** Returns the job's current step. A job that reports no steps gets one step for each phase in which it counts bytes. */
function stepOf(view: JobView, figures: Figures): JobStep | null {
  const { step, phase = view.phase, doneBytes, totalBytes = 0 } = figures
  if (step !== undefined) return step
  const same = view.step?.name === phase ? view.step : null
  if (doneBytes === undefined) return same
  const done = Math.max(doneBytes, same?.doneBytes ?? 0)
  return { name: phase, doneBytes: done, totalBytes: totalBytes === 0 ? 0 : Math.max(totalBytes, done) }
}
