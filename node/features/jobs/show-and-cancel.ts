/**
 * Handles `job show` and `job cancel` on the peer that has the job, or for a plan on any peer of its site. A move that
 * no reachable peer has is read from the logs.
 */
import type { Code, Failure } from '../../../protocols/errors.ts'
import { type PeerId, short } from '../../../protocols/ids.ts'
import { must, refuse, refuseIf } from '../../../protocols/outcome.ts'
import { attempt, type Routine } from '../../base/routine.ts'
import type { Call } from '../../rpc/call.ts'
import { whyNotExact } from '../../rpc/exact-names.ts'
import { ask } from '../../toolkit/ask.ts'
import { peersOfSite } from '../../state/mesh.ts'
import { answerWith, passTo } from '../../toolkit/forwarding.ts'
import { isOfSite, jobsNamed, namesJob } from '../../toolkit/jobs/names.ts'
import { withReason } from '../moves/planned-steps.ts'
import { showRecordedMove } from '../moves/recorded-moves.ts'
import type { JobView } from '../../rpc/views.ts'
import { gatherJobs } from './list.ts'
import { cancelPlan } from '../moves/plans/plans.ts'
import { listed } from '../../base/text.ts'
import { findVm, reportedVms, splitName, uniqueNameOf } from '../../toolkit/lookup.ts'
import { cancelSleepJob } from '../sleep/records.ts'
import { dropQueued, queuedNamed } from '../queue/jobs.ts'
import type { Context, Handlers } from './context.ts'

const REFUSALS: ReadonlySet<string> = new Set<Code>([
  'ILLEGAL_STATE',
  'AMBIGUOUS',
  'PARTIAL_ID',
  'SIGNATURE_NEEDED',
  'SITE_LIMITED',
  'NOT_PENDING',
  'NO_LEADER',
  'NO_QUORUM',
  'OUTCOME_UNKNOWN',
])
/** The failures after which the asked peer may still have the job. */
const SILENCES: ReadonlySet<string> = new Set<Code>(['TIMEOUT', 'PEER_BUSY'])
const ABSENCES: ReadonlySet<string> = new Set<Code>(['PEER_UNREACHABLE', 'STOPPING'])

export const ONE_JOB = {
  *'job.show'(context, call) {
    const job = yield* atJob(context, call)
    return { site: context.config.identity.siteName, ...withReason(context, job) }
  },

  *'job.cancel'(context, call) {
    const { jobs, moves, ports } = context
    const { force, name } = call.params
    if (force && call.hops === 0) refuseIf(whyNotOwnVm(context, name))
    const job = yield* atJob(context, call)
    if (force && name !== job.id && namesJob(name, job.id))
      refuse({ code: 'PARTIAL_ID', what: 'job', name, meant: job.id })
    if (job.kind === 'queued') return yield* dropQueued(context, job.id, { code: 'CANCELLED', what: 'it' })
    if (job.steps !== undefined && job.state === 'running') {
      yield* cancelPlan(context, job.id)
      return job
    }
    if (yield* cancelSleepJob(context, job.id)) return job
    if (force && moves.forceCancel(job.id)) {
      const text = 'cancelled by force: the operator confirms that its destination never runs again'
      ports.events.record('move-forced', { job: job.id, text })
    } else if (!jobs.cancel(job.id)) refuse(whyNotCancelled(job))
    return job
  },
} satisfies Handlers

/**
 * Returns the site of a `SITE/NAME`. For a bare name that several VMs share, returns the site of the VM to which the
 * name resolves.
 * @throws GodwitError AMBIGUOUS
 */
function siteMeant(context: Context, typed: string): string | undefined {
  const isShared = reportedVms(context).filter(({ name }) => name === typed).length > 1
  return isShared ? must(findVm(context, typed)).site : splitName(typed).site
}

/** Refuses the bare name of another site's VM, as every request does that destroys something. */
function whyNotOwnVm(context: Context, typed: string): Failure | undefined {
  const vm = findVm(context, typed)
  const isNamed = vm.ok && vm.value.name === typed
  return isNamed ? whyNotExact('vm', typed, vm.value, context.config.identity.siteName) : undefined
}

function whyNotCancelled({ id, peer, phase, recorded, site, state }: JobView): Failure {
  if (recorded === true && phase === 'interrupted')
    return { code: 'PEER_UNREACHABLE', peer: `${site}/${peer}`, afterMs: 0, effect: 'none' }
  const now = state === 'running' ? `in phase ${phase}` : state
  return { code: 'ILLEGAL_STATE', vm: `job ${short(id)}`, state: now, wanted: 'cancelled' }
}

/**
 * Finds a job, and forwards the request if another peer has the job (node/toolkit/forwarding.ts). It returns only if
 * this peer has the job, or if only records of the job are left. The name of a VM or image means its running job, or
 * else the newest job that a peer or a log has.
 */
function* atJob(context: Context, call: Call<{ name: string }>): Routine<JobView> {
  const { name } = call.params
  const { name: typed } = splitName(name)
  const site = call.hops === 0 ? siteMeant(context, name) : undefined
  const isMeant = (job: JobView): boolean => job.subject !== typed || isOfSite(context, job, site)
  const queued = queuedNamed(context, name)
  const own = queued.length > 0 ? queued : jobsNamed(context, name).filter(isMeant)
  if (own.length > 1)
    refuse({ code: 'AMBIGUOUS', what: 'job', name, choices: own.slice(0, 8).map(({ id }) => short(id)) })
  if (own[0] !== undefined) return own[0]
  if (call.hops > 0) refuse({ code: 'NOT_FOUND', what: 'job', name })

  const fullName = site === undefined ? undefined : `${site}/${typed}`
  const { absent, asked, silence } = yield* passToEach(context, function* (peer) {
    if (fullName === undefined) return yield* passTo(context, peer, call)
    // The peer's job is checked before the request is forwarded, because that peer may resolve the name to another VM.
    const job = yield* ask(context, peer, 'job.show', { name: fullName })
    if (!isMeant(job)) refuse({ code: 'NOT_FOUND', what: 'job', name })
    return call.method === 'job.show' ? answerWith(job) : yield* passTo(context, peer, call)
  })

  const recorded = yield* findRecorded(context, fullName ?? name, asked)
  // A move that is known only from the Raft logs is returned only if every peer has answered, because the logs do not
  // show checks that a silent peer may still be running.
  if (recorded?.id === name) return silence === undefined ? recorded : refuse(silence)
  const { jobs, missing } = yield* gatherJobs(context, typed)
  const ended = jobs.filter(isMeant).find(({ state }) => state !== 'running' && state !== 'pending')
  if (ended !== undefined && ended.id >= (recorded?.id ?? '')) return ended
  refuseIf(silence)
  if (recorded !== undefined) return recorded
  if (absent.size > 0) refuse(unanswered(context, name, absent))
  refuse({ code: 'NOT_FOUND', what: 'job', name, ...(missing.length > 0 && { silent: missing.slice(0, 8) }) })
}

/**
 * Forwards the request to one peer after the other, the peers of this site first. It returns only if no peer has
 * answered for the job.
 */
function* passToEach({ agreement, config, observation }: Context, pass: (peer: PeerId) => Routine<never>) {
  const near = new Set(peersOfSite(agreement.mesh.state, config.identity.site))
  const asked = observation.liveness.reached().toSorted((a, b) => Number(near.has(b)) - Number(near.has(a)))
  const absent = new Set(observation.liveness.awake())
  absent.delete(config.identity.peer)
  let silence: Failure | undefined
  for (const peer of asked) {
    const outcome = yield* attempt(pass(peer))
    // A refusal ends the search too, because it comes from the peer that has the job.
    if (outcome.ok || REFUSALS.has(outcome.failure.code)) return must(outcome)
    if (SILENCES.has(outcome.failure.code)) silence = outcome.failure
    if (!ABSENCES.has(outcome.failure.code)) absent.delete(peer)
  }
  return { absent, asked, silence }
}

/**
 * Builds the failure for a job that an unreachable peer may have. NOT_FOUND is reported only if every peer has
 * answered.
 */
function unanswered(context: Context, job: string, absent: ReadonlySet<PeerId>): Failure {
  const [peer = '', ...others] = [...absent].map((id) => uniqueNameOf(context, id)).toSorted()
  const who = others.length === 0 ? 'it does' : `${listed(['it', ...others])} do`
  return { code: 'JOB_UNWATCHED', job, peer, meanwhile: `${who} not answer, and no other peer has that job` }
}

/**
 * Finds a move in this peer's logs, or else in the logs of other sites. A move inside a site is only in that site's
 * log.
 */
function* findRecorded(
  context: Context,
  name: string,
  connected: readonly PeerId[],
): Routine<JobView | undefined> {
  const { agreement, config } = context
  const bySite = new Map(connected.map((peer) => [agreement.mesh.state.peers[peer]?.site, peer]))
  bySite.delete(config.identity.site)
  const own = yield* showRecordedMove(context, name)
  if (own !== undefined) return own
  for (const peer of [...bySite.values()].toReversed()) {
    const answer = yield* attempt(ask(context, peer, 'job.recorded', { name }))
    if (answer.ok && answer.value.job !== undefined) return answer.value.job
  }
  return undefined
}
