/** The sleeps and wakes in the site's log, as the jobs that operators list, follow and cancel. */
import type { Failure } from '../../../protocols/errors.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { timeOfUlid } from '../../base/ulid.ts'
import type { JobView } from '../../rpc/views.ts'
import type { SleepJob, SleepRecord } from '../../state/sleep.ts'
import type { Context } from '../context.ts'
import { nameOfPeer } from '../lookup.ts'
import { endOf, isExpired, newJob } from './jobs.ts'

export const showSleepJobs = (context: Context): JobView[] =>
  Object.entries(context.agreement.site.state.sleep ?? {})
    .flatMap(([host, record]) => record.jobs.map((job) => sleepView(context, host, record, job)))
    .filter((view) => !isExpired(view, context.ports.clock.wallMs()))

export function sleepView(
  context: Context,
  host: PeerId,
  record: SleepRecord,
  { does, end, id, why }: SleepJob,
): JobView {
  const peer = nameOfPeer(context, host)
  const kind = does === 'wake' ? 'wake' : does === 'test' ? 'wake-test' : 'sleep'
  const phase = record.phase ?? (record.state === 'missing' ? 'waking' : record.state)
  const view = {
    ...newJob({ id, kind, subject: peer, peer, phase, startedAt: timeOfUlid(id) }),
    site: context.config.identity.siteName,
    result: { ...(why !== '' && { why }) },
  }
  if (end === undefined) return view
  const failures: Record<typeof end.how, Failure | undefined> = {
    done: undefined,
    refused: { code: 'SLEEP_REFUSED', peer, why: end.why || 'an operator has asked to wake it' },
    unwoken: { code: 'NOT_WOKEN', peer, why: end.why },
    cancelled: { code: 'CANCELLED', what: `job ${id}` },
  }
  const ended = endOf(failures[end.how])
  return { ...view, ...ended, phase: ended.state, endedAt: new Date(end.atMs).toISOString() }
}
