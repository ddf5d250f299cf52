/**
 * The progress of long tasks on this peer, in memory. Their byte counts never decrease. What must survive a restart is in logs,
 * promises and the chunk store.
 */
import type { Events } from '../events/event-log.ts'
import type { Clock } from '../../protocols/clock.ts'
import { describeFailure, type Failure, nextStep } from '../../protocols/errors.ts'
import { JOBS_KEPT } from '../../protocols/limits.ts'
import { withoutSecrets } from '../../protocols/url-secrets.ts'
import { timeOfUlid } from '../base/ulid.ts'
import { Pace } from './pace.ts'
import type { JobStep, JobView } from '../rpc/views.ts'

type Figures = Partial<
  Pick<
    JobView,
    | 'phase'
    | 'doneBytes'
    | 'totalBytes'
    | 'step'
    | 'sources'
    | 'logicalBytes'
    | 'dedupBytes'
    | 'compressedBytes'
    | 'wireBytes'
    | 'standstillMs'
    | 'expectedStandstillMs'
    | 'standstillRangeMs'
    | 'result'
    | 'site'
    | 'fromPeer'
    | 'toSite'
    | 'toPeer'
    | 'waitsFor'
    | 'cancelsAt'
    | 'window'
    | 'windowOpensAt'
  >
>

type Job = {
  view: JobView
  startedMs: number
  cancel: (() => void) | undefined
  readonly pace: Pace
}

/** Phases that `end` reports, with what it took. */
const ENDS: ReadonlySet<string> = new Set(['done', 'cancelled', 'failed'])

/** A running job without figures. */
export const newJob = ({
  id,
  kind,
  subject,
  peer,
  phase,
  startedAt,
}: Pick<JobView, 'id' | 'kind' | 'subject' | 'peer' | 'phase' | 'startedAt'>): JobView => ({
  id,
  kind,
  subject,
  peer,
  state: 'running',
  phase,
  error: '',
  code: '',
  startedAt,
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

export class Jobs {
  readonly #clock: Clock
  readonly #peer: string
  readonly #events: Events
  readonly #jobs = new Map<string, Job>()

  constructor(clock: Clock, peer: string, events: Events) {
    this.#clock = clock
    this.#peer = peer
    this.#events = events
  }

  begin(id: string, kind: JobView['kind'], subject: string, cancel?: () => void): void {
    const nowMs = this.#clock.nowMs()
    // A move goes on after a restart of this peer, under its id.
    const startedAt = kind === 'move' ? timeOfUlid(id) : new Date(this.#clock.wallMs()).toISOString()
    const view = newJob({ id, kind, subject, peer: this.#peer, phase: 'starting', startedAt })
    this.#jobs.set(id, { view, startedMs: nowMs, cancel, pace: new Pace() })
    for (const [old, job] of this.#jobs) {
      if (this.#jobs.size <= JOBS_KEPT) break
      if (job.view.state !== 'running') this.#jobs.delete(old)
    }
  }

  progress(id: string, figures: Figures): void {
    const job = this.#jobs.get(id)
    if (job === undefined || job.view.state !== 'running') return
    const { view } = job
    const { kind, subject: name, phase } = view
    const { phase: next = phase } = figures
    if (kind === 'move' && next !== phase && !ENDS.has(next))
      this.#events.record('move-phase', { job: id, name, phase: next })
    const doneBytes = Math.max(view.doneBytes, figures.doneBytes ?? 0)
    const knownBytes = Math.max(view.totalBytes, figures.totalBytes ?? 0)
    // 0: not known, as for an image that arrives through a pipe.
    const totalBytes = knownBytes === 0 ? 0 : Math.max(knownBytes, doneBytes)
    const step = stepOf(view, figures)
    const wireBytes = Math.max(view.wireBytes, figures.wireBytes ?? 0)
    Object.assign(view, figures, { doneBytes, totalBytes, step, wireBytes })
    job.pace.note(step, this.#clock.nowMs())
  }

  end(id: string, failure: Failure | undefined, figures: Figures = {}): void {
    this.progress(id, figures)
    const job = this.#jobs.get(id)
    if (job === undefined || job.view.state !== 'running') return
    const { view } = job
    const isCancelled = failure?.code === 'MOVE_CANCELLED' || failure?.code === 'CANCELLED'
    view.state = failure === undefined ? 'done' : isCancelled ? 'cancelled' : 'failed'
    view.phase = view.state
    view.error = failure === undefined ? '' : withoutSecrets(describeFailure(failure))
    view.code = failure?.code ?? ''
    const next = failure && nextStep(failure)
    if (next !== undefined) view.next = withoutSecrets(next)
    view.endedAt = new Date(this.#clock.wallMs()).toISOString()
    view.step = null
    if (failure === undefined) view.doneBytes = Math.max(view.doneBytes, view.totalBytes)
    job.pace.note(null, this.#clock.nowMs())
    const { kind, subject: name, state, error: why, wireBytes, standstillMs } = view
    const seconds = Math.round((this.#clock.nowMs() - job.startedMs) / 1_000)
    const ended = { job: id, kind, name, state, why, seconds, wireBytes, downtimeMs: standstillMs ?? 0 }
    this.#events.record(state === 'failed' ? 'job-failed' : 'job-ended', ended)
  }

  /** False if the job cannot be cancelled. It ends once its changes are undone. */
  cancel(id: string): boolean {
    const job = this.#jobs.get(id)
    if (job?.view.state !== 'running' || job.cancel === undefined) return false
    job.cancel()
    return true
  }

  get(id: string): JobView | undefined {
    const job = this.#jobs.get(id)
    return job && this.#viewOf(job)
  }

  /** Newest first. */
  list(): JobView[] {
    return [...this.#jobs.values()].map((job) => this.#viewOf(job)).toReversed()
  }

  /** The pace is computed when it is read, because a transfer that stalls reports nothing. */
  #viewOf({ pace, view }: Job): JobView {
    return Object.assign(view, pace.at(this.#clock.nowMs()))
  }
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
