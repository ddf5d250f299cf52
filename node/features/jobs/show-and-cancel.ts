/**
 * `job show` and `job cancel`, on the peer that has the job; for a plan, on any peer of its site. A move that no reachable peer has is
 * read from the logs.
 */
import type { Code, Failure } from '../../../protocols/errors.ts'
import { type PeerId, short } from '../../../protocols/ids.ts'
import { type Done, failed, must, ok } from '../../../protocols/outcome.ts'
import type { CallCb } from '../../rpc/call.ts'
import type { Context, HandlersCb } from '../../toolkit/context.ts'
import { peersOfSite } from '../../state/mesh.ts'
import { refuse } from '../../toolkit/old/forwarding.ts'
import { withReason } from '../moves/planned-steps.ts'
import { namesJob, showRecordedMove } from '../moves/recorded-moves.ts'
import type { JobView } from '../../rpc/views.ts'
import { gatherJobs } from './list.ts'
import { cancelPlan, showPlans } from '../moves/plans/plans.ts'
import { listed } from '../../base/text.ts'
import { findVm, reportedVms, splitName, uniqueNameOf } from '../../toolkit/lookup.ts'
import { cancelSleepJob, showSleepJobs } from '../sleep/records.ts'
import { dropQueuedCb, queuedNamed } from '../queue/jobs.ts'

const REFUSALS: ReadonlySet<string> = new Set<Code>([
  'ILLEGAL_STATE',
  'AMBIGUOUS',
  'SIGNATURE_NEEDED',
  'NOT_PENDING',
  'NO_LEADER',
  'NO_QUORUM',
  'OUTCOME_UNKNOWN',
])
/** A peer that fails with one of these may have the job. */
const SILENCES: ReadonlySet<string> = new Set<Code>(['TIMEOUT', 'PEER_BUSY'])
const ABSENCES: ReadonlySet<string> = new Set<Code>(['PEER_UNREACHABLE', 'STOPPING'])

export const ONE_JOB = {
  'job.show'(context, call) {
    withJob(context, call, (job) =>
      call.done(ok({ site: context.config.identity.siteName, ...withReason(context, job) })),
    )
  },

  'job.cancel'(context, call) {
    const { jobs, moves, ports } = context
    withJob(context, call, (job) => {
      if (job.kind === 'queued')
        return dropQueuedCb(context, job.id, { code: 'CANCELLED', what: 'it' }, call.done)
      if (job.steps !== undefined && job.state === 'running')
        return cancelPlan(context, job.id, (outcome) => call.done(outcome.ok ? ok(job) : outcome))
      if (cancelSleepJob(context, job.id, (outcome) => call.done(outcome.ok ? ok(job) : outcome))) return
      const isForced = call.params.force && moves.forceCancel(job.id)
      if (isForced) {
        const text = 'cancelled by force: the operator confirms that its destination never runs again'
        ports.events.record('move-forced', { job: job.id, text })
      } else if (!jobs.cancel(job.id)) return call.done(failed(whyNotCancelled(job)))
      call.done(ok(job))
    })
  },
} satisfies HandlersCb

/** The jobs of this peer that a name means. */
export function jobsNamed(context: Context, name: string): JobView[] {
  const all = [...context.jobs.list(), ...showSleepJobs(context), ...showPlans(context)]
  const { name: typed, site } = splitName(name)
  const named = all.filter(({ id }) => namesJob(name, id))
  return named.length > 0
    ? named
    : all.filter((job) => job.state === 'running' && job.subject === typed && isOfSite(context, job, site))
}

/** Whether the job's VM is of this site, if one is named. The site in the name of an image tells only where that comes from. */
function isOfSite({ config }: Context, job: JobView, site: string | undefined): boolean {
  if (site === undefined || job.kind.startsWith('image-')) return true
  return site === job.toSite || site === (job.result['vmSite'] ?? job.site ?? config.identity.siteName)
}

/** The site in a name, or that of the VM which the name means where several have it. @throws GodwitError AMBIGUOUS */
function siteMeant(context: Context, typed: string): string | undefined {
  const isShared = reportedVms(context).filter(({ name }) => name === typed).length > 1
  return isShared ? must(findVm(context, typed)).site : splitName(typed).site
}

function whyNotCancelled({ id, peer, phase, recorded, site, state }: JobView): Failure {
  if (recorded === true && phase === 'interrupted')
    return { code: 'PEER_UNREACHABLE', peer: `${site}/${peer}`, afterMs: 0, effect: 'none' }
  const now = state === 'running' ? `in phase ${phase}` : state
  return { code: 'ILLEGAL_STATE', vm: `job ${short(id)}`, state: now, wanted: 'cancelled' }
}

/**
 * Runs `here` if this peer has the job; else asks the other peers one after the other, those of this site first. The name of a VM or
 * image means its running job, and without one the newest that a peer or a log has.
 */
function withJob(
  context: Context,
  { method, params, done, hops }: CallCb<{ name: string }>,
  here: (job: JobView) => void,
): void {
  const { agreement, rpc, config } = context
  const { name } = params
  const { name: typed } = splitName(name)
  const meant = hops === 0 ? siteMeant(context, name) : undefined
  const isMeant = (job: JobView): boolean => job.subject !== typed || isOfSite(context, job, meant)
  const queued = queuedNamed(context, name)
  const own = queued.length > 0 ? queued : jobsNamed(context, name).filter(isMeant)
  if (own.length > 1)
    refuse({ code: 'AMBIGUOUS', what: 'job', name, choices: own.slice(0, 8).map(({ id }) => short(id)) })
  const [job] = own
  if (job !== undefined) return here(job)
  if (hops > 0) refuse({ code: 'NOT_FOUND', what: 'job', name })
  const site = new Set(peersOfSite(agreement.mesh.state, config.identity.site))
  const peers = context.observation.liveness
    .reached()
    .toSorted((a, b) => Number(site.has(b)) - Number(site.has(a)))
  let silence: Failure | undefined
  const absent = new Set(context.observation.liveness.awake())
  absent.delete(config.identity.peer)
  const fromRecords = (recorded: JobView | undefined): void => {
    // The logs know nothing of checks that the silent peer may still make.
    if (recorded?.id === name) return silence === undefined ? here(recorded) : done(failed(silence))
    gatherJobs(context, typed, ({ jobs: found, missing }) => {
      const ended = found.filter(isMeant).find(({ state }) => state !== 'running' && state !== 'pending')
      if (ended !== undefined && ended.id >= (recorded?.id ?? '')) return here(ended)
      if (recorded !== undefined && silence === undefined) return here(recorded)
      if (absent.size > 0) return done(failed(silence ?? unanswered(context, name, absent)))
      const silent = missing.length > 0 && { silent: missing.slice(0, 8) }
      done(failed(silence ?? { code: 'NOT_FOUND', what: 'job', name, ...silent }))
    })
  }
  const ask = (index: number): void => {
    const peer = peers[index]
    if (peer === undefined)
      return findRecorded(context, meant === undefined ? name : `${meant}/${typed}`, peers, fromRecords)
    const answered: Done<unknown> = (outcome) => {
      // It has the job, and refuses.
      if (outcome.ok || REFUSALS.has(outcome.failure.code)) return done(outcome)
      if (SILENCES.has(outcome.failure.code)) silence = outcome.failure
      if (!ABSENCES.has(outcome.failure.code)) absent.delete(peer)
      ask(index + 1)
    }
    const forward = (): void => rpc.forward(peer, { method, params, done: answered, hops: 0 })
    if (meant === undefined) return forward()
    // That peer may take the name for another VM, and an older one ignores its site. So its job is looked at first.
    rpc.call(peer, 'job.show', { name: `${meant}/${typed}` }, (shown) => {
      if (shown.ok && !isMeant(shown.value)) answered(failed({ code: 'NOT_FOUND', what: 'job', name }))
      else if (shown.ok && method !== 'job.show') forward()
      else answered(shown)
    })
  }
  ask(0)
}

/** A job is not found only if every peer has said so. */
function unanswered(context: Context, job: string, absent: ReadonlySet<PeerId>): Failure {
  const [peer = '', ...others] = [...absent].map((id) => uniqueNameOf(context, id)).toSorted()
  const who = others.length === 0 ? 'it does' : `${listed(['it', ...others])} do`
  return { code: 'JOB_UNWATCHED', job, peer, meanwhile: `${who} not answer, and no other peer has that job` }
}

/** In this peer's logs, else in those of the other sites: a move inside a site is in that site's log alone. */
function findRecorded(
  context: Context,
  name: string,
  connected: readonly PeerId[],
  done: (job: JobView | undefined) => void,
): void {
  const { agreement, rpc, config } = context
  const bySite = new Map(connected.map((peer) => [agreement.mesh.state.peers[peer]?.site, peer]))
  bySite.delete(config.identity.site)
  const peers = [...bySite.values()]
  const next = (job: JobView | undefined): void => {
    const peer = peers.pop()
    if (job !== undefined || peer === undefined) return done(job)
    rpc.call(peer, 'job.recorded', { name }, (outcome) => next(outcome.ok ? outcome.value.job : undefined))
  }
  showRecordedMove(context, name, next)
}
