/** Shows queued commands to operators as jobs, which every peer can read from the mesh's log. */
import { describeFailure, type Failure } from '../../../protocols/errors.ts'
import { QUEUED_TEXT_MAX } from '../../../protocols/limits.ts'
import { refuse } from '../../../protocols/outcome.ts'
import type { Routine } from '../../base/routine.ts'
import { timeOfUlid } from '../../base/ulid.ts'
import type { JobView } from '../../rpc/views.ts'
import type { Fault, Queued } from '../../state/queue.ts'
import { newJob, recordEnd } from '../../toolkit/jobs/jobs.ts'
import { namesJob } from '../../toolkit/jobs/names.ts'
import { proposeMesh, tryToCatchUp } from '../../toolkit/logs.ts'
import { uniqueNameOf } from '../../toolkit/lookup.ts'
import type { Context } from './context.ts'

export const showQueued = (context: Context): JobView[] =>
  (context.agreement.mesh.state.queue ?? []).map((each) => jobOf(context, each))

/**
 * Finds a queued command by its id, or the open commands for `SITE/VM`. The site is required, because many sites may
 * have a VM of the same name.
 */
export const queuedNamed = (context: Context, name: string): JobView[] =>
  showQueued(context).filter(
    ({ endedAt, id, site, subject }) =>
      namesJob(name, id) || (endedAt === null && `${site}/${subject}` === name),
  )

export function jobOf(
  context: Context,
  { by, end, expiresMs, id, isTaken, method, project, vm, ...queued }: Queued,
): JobView {
  const site = context.agreement.mesh.state.sites[queued.site]?.name ?? queued.site
  const phase = `${method.replace('.', ' ')} at ${site}`
  const job = {
    ...newJob({ id, kind: 'queued', subject: vm, peer: '', phase, startedAt: timeOfUlid(id) }),
    site,
    result: { command: phase, project, from: uniqueNameOf(context, by) },
  }
  if (end === undefined)
    return isTaken
      ? job
      : { ...job, state: 'pending', waitsFor: site, cancelsAt: new Date(expiresMs).toISOString() }
  const { atMs, fault } = end
  const state = fault === undefined ? 'done' : fault.code === 'CANCELLED' ? 'cancelled' : 'failed'
  return { ...job, ...fault, state, endedAt: new Date(atMs).toISOString() }
}

export const faultOf = (failure: Failure): Fault => ({
  code: failure.code,
  error: describeFailure(failure).slice(0, QUEUED_TEXT_MAX).toWellFormed(),
})

/** Ends a queued command that its site has not yet accepted for execution. */
export function* dropQueued(context: Context, id: string, why: Failure): Routine<JobView> {
  const { agreement, ports } = context
  const queued = agreement.mesh.state.queue?.find((each) => each.id === id)
  if (queued === undefined) refuse({ code: 'NOT_FOUND', what: 'job', name: id })
  const end = { atMs: Math.round(ports.clock.wallMs()), fault: faultOf(why) }
  yield* proposeMesh(context, { kind: 'queue-drop', id, ...end })
  const job = jobOf(context, { ...queued, end })
  recordEnd(ports.events, job)
  yield* tryToCatchUp(context, 'mesh')
  return job
}
