/**
 * Runs a routine as a job: the runner owns its id, its record, its cancellation and its clean-up. Moves do not use it,
 * because they have their own state machines.
 */
import { newUlid } from '../../../protocols/ids.ts'
import { refuse } from '../../../protocols/outcome.ts'
import { type Routine, routineOf, Runner, suspend } from '../../base/routine.ts'
import { JOB_KINDS, type JobKind } from '../../rpc/job-kinds.ts'
import type { JobView } from '../../rpc/views.ts'
import type { Context } from '../context.ts'
import { endOf, type Figures, type Interrupted } from './jobs.ts'

export type JobResult = JobView['result']

export type Job = {
  readonly id: string
  /** The signal that `job cancel` aborts. It takes effect at `cancellable` and at `endIfCancelled`. */
  readonly signal: AbortSignal
  /**
   * Throws CANCELLED if the job has been cancelled.
   *
   * @param what The subject of the message, as in "the restore of web was cancelled".
   */
  readonly endIfCancelled: (what: string) => void
  /**
   * Registers the release of a resource that later steps still need, such as a reference to an image. `release` is
   * called however the job ends.
   */
  readonly atEnd: (release: () => void) => void
  readonly phase: (phase: string) => void
  readonly progress: (figures: Figures) => void
  /**
   * Is called with the name of the site whose traffic budget the job waits for, and with an empty text when the job
   * continues.
   */
  readonly onWait: (site: string) => void
}

/**
 * The description of a job. `order` is stored with the job, so that its feature can resume the job after a restart
 * (`interruptedJobs` in ../feature.ts).
 */
type JobDescription = { readonly kind: JobKind; readonly subject: string; readonly order?: unknown }
type Work = (job: Job) => Routine<JobResult> | JobResult
type Peer = Pick<Context, 'agreement' | 'bugs' | 'jobs' | 'ports'>

/**
 * Starts a job, and returns its id once its record is on disk. The work begins then, and runs independently of the
 * caller.
 */
export function startJob(peer: Peer, terms: JobDescription, work: Work): Routine<{ job: string }> {
  return suspend((resume) => {
    const id = newUlid(peer.ports.clock.wallMs(), peer.ports.dice)
    const run = begin(peer, id, terms)
    peer.jobs.accept(id, terms.order, () => {
      resume({ job: id })
      run(work)
    })
  })
}

/** Continues an interrupted job under its id. */
export const resumeJob = (peer: Peer, id: string, terms: JobDescription, work: Work): void =>
  begin(peer, id, terms)(work)

/** Ends an interrupted job that cannot continue: a file, a pipe or a URL that it has used may have changed. */
export function endInterrupted({ jobs }: Peer, { view: { id, kind, peer, subject } }: Interrupted): void {
  const what = `the ${kind.replace('image-', '')} of ${subject}`
  const next = JOB_KINDS[kind].advice?.(subject) ?? 'repeat the command'
  if (jobs.interrupted(id)?.phase === 'cancelling') jobs.end(id, { code: 'CANCELLED', what })
  else jobs.end(id, { code: 'JOB_INTERRUPTED', what, peer, next })
}

function begin(
  { agreement, bugs, jobs, ports }: Peer,
  id: string,
  { kind, subject }: JobDescription,
): (work: Work) => void {
  const cancellation = new AbortController()
  const releases: (() => void)[] = []
  const job: Job = {
    id,
    signal: cancellation.signal,
    endIfCancelled(what) {
      if (job.signal.aborted) refuse({ code: 'CANCELLED', what })
    },
    atEnd: (release) => void releases.push(release),
    phase: (phase) => jobs.progress(id, { phase, step: null }),
    progress: (figures) => jobs.progress(id, figures),
    onWait: jobs.onWait(id),
  }
  let hasReportedBug = false
  const runner = new Runner(ports.clock, (error) => {
    hasReportedBug = true
    bugs.report(kind, error)
  })
  jobs.begin(id, kind, subject, () => cancellation.abort())
  return (work) =>
    runner.run(routineOf(work, job), (outcome) => {
      if (outcome.ok) jobs.end(id, undefined, { result: outcome.value })
      else if (hasReportedBug) jobs.endAs(id, endOf(outcome.failure))
      // A request that has timed out knows only the id of its peer, but the operator needs the name.
      else if (outcome.failure.code === 'PEER_UNREACHABLE') jobs.end(id, agreement.explained(outcome.failure))
      else jobs.end(id, outcome.failure)
      // Each cleanup function of the job runs as its own routine, so that a bug in one function neither ends the peer
      // nor skips the rest.
      for (const release of releases) runner.run(routineOf(release))
    })
}
