/**
 * Follows a job until it ends. The job does not depend on this command: Ctrl-C ends only the command, a second Ctrl-C cancels the
 * job, and after a restart of a peer the command continues (job-poller.ts).
 */
import { describeFailure, failureOf } from '../../../protocols/errors.ts'
import type { JobView } from '../../rpc/views.ts'
import { failureOfJob, INTERRUPTED } from '../failures.ts'
import { ANSWER_MS, JobPoller, type PollTerms } from './job-poller.ts'
import { progress } from '../output/progress.ts'
import type { Session } from '../session.ts'
import { LOOK_MS, Wait } from './wait.ts'

/** Within this time, a second Ctrl-C cancels the job. */
const SECOND_MS = 2_000

export type FollowTerms = PollTerms & {
  /** Whether this command has cancelled the job, so that the state `cancelled` is no failure. */
  readonly isCancelled?: boolean
  /** The job reads or writes the streams of this command, so Ctrl-C cancels it. */
  readonly needsCommand?: boolean
  readonly timeoutMs?: number
  /** Called with the job after each poll. */
  readonly see?: (job: JobView) => void
  /** Whether the job's progress is hidden. */
  readonly isSilent?: boolean
  /** The id of the parent job, if this job is a step of a batch. Ctrl-C then applies to the parent. */
  readonly batch?: string
  /** If this returns true, the wait ends as after Ctrl-C, but without a message. */
  readonly isOver?: () => boolean
}

/** The job that has ended, or the exit status after Ctrl-C. */
export type JobEnd = { job: JobView } | { exit: number }

export const exitOf = (end: JobEnd): number => ('exit' in end ? end.exit : 0)

/**
 * Shows a job's progress until the job ends.
 * @throws Refused if the job fails; GodwitError TIMEOUT if it is still running at the timeout.
 */
export async function follow(
  session: Session,
  id: string,
  {
    isCancelled = false,
    needsCommand = false,
    timeoutMs,
    see,
    isSilent = false,
    batch,
    isOver,
    ...terms
  }: FollowTerms = {},
): Promise<JobEnd> {
  const { io } = session
  const drawing = progress(session, isSilent || session.has('quiet'))
  const poller = new JobPoller(session, id, terms, (text) => {
    drawing.end()
    session.note(text)
  })
  const wait = new Wait(session, timeoutMs)
  let interrupts = 0
  let detachMs = Number.POSITIVE_INFINITY
  let cancelling = false
  const ignore = io.onInterrupt(() => {
    if (batch !== undefined) return
    interrupts += needsCommand ? 2 : 1
    if (interrupts > 1) return
    drawing.end()
    detachMs = io.nowMs() + SECOND_MS
    session.note(`Ctrl-C again within ${SECOND_MS / 1_000} s cancels the job.`)
  })
  try {
    do {
      const job = await poller.look()
      if (job !== undefined) {
        see?.(job)
        if (job.state !== 'running' && job.state !== 'pending') {
          drawing.end()
          if (interrupts > 1 && job.state === 'cancelled') {
            session.note(`Job ${id} was cancelled.`)
            return { exit: INTERRUPTED }
          }
          if (job.state === 'done' || (isCancelled && job.state === 'cancelled')) return { job }
          throw failureOfJob(job)
        }
        if (interrupts === 0 || cancelling) drawing.show(job)
      }
      if (isOver?.() === true) return { exit: INTERRUPTED }
      if (interrupts > 1 && !cancelling) {
        cancelling = true
        session.note('Cancelling.')
        // The cancel may fail because the job has ended already. The next poll shows that.
        await session.ask('job.cancel', { name: id }, ANSWER_MS).catch((error: unknown) => {
          session.note(describeFailure(failureOf(error)))
        })
      }
      if (!cancelling && io.nowMs() >= detachMs) {
        session.note(resume(session, id))
        return { exit: INTERRUPTED }
      }
    } while (await wait.again(LOOK_MS, poller.peer))
    drawing.end()
    if (!isCancelled) session.note(resume(session, id))
    const what = isCancelled ? `the cancel of job ${id}, which goes on,` : `job ${id}`
    throw wait.timeout(what, `godwit job watch ${id}`)
  } finally {
    drawing.end()
    ignore()
  }
}

const resume = ({ program }: Session, id: string): string =>
  `Job ${id} continues. To follow it: ${program} job watch ${id}. To cancel it: ${program} job cancel ${id}.`
