/**
 * The jobs of this peer: their progress in memory, and a record of each in the store. Their byte counts never decrease.
 *
 *   begin ─▶ running ─▶ done, failed or cancelled ─▶ forgotten after a week
 *             │   ▲ begin                ▲ end
 *     restart ▼   │                      │
 *           interrupted ─────────────────┘       node/features/peer-loops.ts decides which
 *
 * A record is synced before the job's id is answered and at its end, and written when its phase changes. A job does not depend on its
 * record: on a full disk it runs on, and the write is repeated.
 */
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
import { compare } from '../../base/collections.ts'
import { Bugs } from '../../base/events/bugs.ts'

/** What a job reports of itself. Its end and its pace are set here. */
export type Figures = Partial<
  Omit<JobView, keyof End | keyof Begun | 'endedAt' | 'bytesPerSecond' | 'etaSeconds'>
>
type Begun = Pick<JobView, 'id' | 'kind' | 'subject' | 'peer' | 'startedAt'>

type Job = JobRecord & {
  readonly cancel: (() => void) | undefined
  readonly pace: Pace
  /** The phase in which a restart has interrupted it, until it goes on or ends. */
  interruptedIn: string | undefined
}

export type Interrupted = Readonly<JobRecord> & { readonly phase: string }

/** How a job has ended, as its view says it. */
export type End = Pick<JobView, 'state' | 'code' | 'error' | 'next'>

type Ports = { readonly clock: Clock; readonly store: Store; readonly events: Events }

/** Until a failed write is repeated. An operator needs longer to make room. */
const REWRITE_MS = 30_000

/** Phases that `end` reports, with what it took. */
const ENDS: ReadonlySet<string> = new Set(['done', 'cancelled', 'failed'])

/** A running job without figures. */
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

export const isExpired = ({ endedAt }: Pick<JobView, 'endedAt'>, wallMs: number): boolean =>
  endedAt !== null && wallMs - Date.parse(endedAt) > JOB_KEPT_MS

export class Jobs {
  readonly #ports: Ports
  readonly #peer: string
  readonly #bugs: Bugs
  readonly #tasks: Tasks
  readonly #jobs = new Map<string, Job>()
  /** Ids whose record the next write puts or deletes. */
  readonly #unwritten = new Set<string>()
  #rewrite: Timer | undefined

  constructor(ports: Ports, peer: string, bugs = new Bugs(ports)) {
    this.#bugs = bugs
    this.#ports = ports
    this.#peer = peer
    this.#tasks = new Tasks(ports.clock)
    for (const [id, record] of jobsIn(ports.store)) {
      if (record === undefined) {
        this.#unwritten.add(id)
        continue
      }
      const { view } = record
      delete view.waitsForBudget
      const interruptedIn = view.state === 'running' ? view.phase : undefined
      if (interruptedIn !== undefined) Object.assign(view, { phase: 'interrupted', step: null, sources: 0 })
      this.#jobs.set(id, { ...record, cancel: undefined, pace: new Pace(), interruptedIn })
    }
  }

  /** Jobs that end because this peer stops are interrupted, not over. */
  stop(): void {
    this.#tasks.stop()
  }

  /** An interrupted job goes on under its id, with its counts. */
  begin(id: string, kind: JobView['kind'], subject: string, cancel?: () => void): void {
    const old = this.#jobs.get(id)
    const now = new Date(this.#ports.clock.wallMs()).toISOString()
    const startedAt = old?.view.startedAt ?? (kind === 'move' ? timeOfUlid(id) : now)
    const fresh = newJob({ id, kind, subject, peer: this.#peer, phase: 'starting', startedAt })
    const view = old?.interruptedIn === undefined ? fresh : { ...old.view, phase: fresh.phase }
    this.#jobs.set(id, { view, order: old?.order, cancel, pace: new Pace(), interruptedIn: undefined })
  }

  /** `done` when the id of a job that has begun may be answered. */
  accept(id: string, order: unknown, done: () => void): void {
    const job = this.#jobs.get(id)
    if (job?.view.state === 'running') {
      job.order = order
      // Its id may be another peer's, and older.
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
    // 0: not known, as for an image that arrives through a pipe.
    const totalBytes = knownBytes === 0 ? 0 : Math.max(knownBytes, doneBytes)
    const step = stepOf(view, figures)
    const wireBytes = Math.max(view.wireBytes, figures.wireBytes ?? 0)
    Object.assign(view, figures, { doneBytes, totalBytes, step, wireBytes })
    job.pace.note(step, this.#ports.clock.nowMs())
    if (next !== phase) this.#write([id], false)
  }

  /** For the name of the site whose budget the job waits for; empty when it goes on. */
  onWait(id: string): (site: string) => void {
    return (site) => {
      const view = this.#jobs.get(id)?.view
      if (site !== '' && view?.state === 'running') view.waitsForBudget = site
      else if (view?.waitsForBudget !== undefined) delete view.waitsForBudget
    }
  }

  end(id: string, failure: Failure | undefined, figures: Figures = {}): void {
    const view = this.#jobs.get(id)?.view
    // An adapter has caught this bug, and made a failure of it.
    if (failure?.code === 'INTERNAL' && view?.state === 'running') this.#bugs.report(view.kind, failure.why)
    this.endAs(id, endOf(failure), figures)
  }

  endAs(id: string, end: End, figures: Figures = {}): void {
    const job = this.#jobs.get(id)
    if (job?.view.state !== 'running' || this.#tasks.isStopped) return
    const { clock, events } = this.#ports
    const { view } = job
    this.progress(id, { ...figures, step: null })
    Object.assign(view, end, { phase: end.state, endedAt: new Date(clock.wallMs()).toISOString() })
    if (end.state === 'done') view.doneBytes = Math.max(view.doneBytes, view.totalBytes)
    job.order = job.interruptedIn = undefined
    delete view.waitsForBudget
    this.#write([id, ...this.#forgetOld()], true)
    recordEnd(events, this.#viewOf(job))
  }

  /** False if the job cannot be cancelled. It ends once its changes are undone. */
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

  /** Newest first. */
  list(): JobView[] {
    return [...this.#jobs.keys()].flatMap((id) => this.get(id) ?? []).toReversed()
  }

  /** The pace is computed when it is read, because a transfer that stalls reports nothing. */
  #viewOf({ pace, view }: Job): JobView {
    return Object.assign(view, pace.at(this.#ports.clock.nowMs()))
  }

  /** @returns The ids of the jobs that are too old, or too many. */
  #forgetOld(): string[] {
    const wallMs = this.#ports.clock.wallMs()
    const old = [...this.#jobs.values()]
      .flatMap(({ view: { endedAt, id } }) => (endedAt === null ? [] : [{ endedAt, id }]))
      .toSorted((a, b) => compare(a.endedAt, b.endedAt))
      .filter((job, at, all) => at < all.length - JOBS_KEPT || isExpired(job, wallMs))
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

/** A job that names no steps has one for each phase in which it counts bytes. */
function stepOf(view: JobView, figures: Figures): JobStep | null {
  const { step, phase = view.phase, doneBytes, totalBytes = 0 } = figures
  if (step !== undefined) return step
  const same = view.step?.name === phase ? view.step : null
  if (doneBytes === undefined) return same
  const done = Math.max(doneBytes, same?.doneBytes ?? 0)
  return { name: phase, doneBytes: done, totalBytes: totalBytes === 0 ? 0 : Math.max(totalBytes, done) }
}
