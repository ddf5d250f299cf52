/**
 * Lists the jobs of the whole mesh. Each peer is asked for its own jobs. One peer of each site adds the site's plans,
 * and the jobs of its neighbours that it knows from gossip.
 */
import { compareDates } from '../../../protocols/dates.ts'
import type { PeerId } from '../../../protocols/ids.ts'
import { JOB_PAGE_LENGTH_MAX, JOBS_LISTED_MAX } from '../../../protocols/limits.ts'
import { attempt, parallel, type Routine } from '../../base/routine.ts'
import { msOfUlid } from '../../base/ulid.ts'
import type { Answer, Params } from '../../rpc/operations.ts'
import type { JobView } from '../../rpc/views.ts'
import { ask } from '../../toolkit/ask.ts'
import { showSleepJobs } from '../../toolkit/jobs/sleep-view.ts'
import { uniqueNameOf } from '../../toolkit/lookup.ts'
import { showJobs } from '../mesh/show.ts'
import { showPlans } from '../../toolkit/jobs/plan-view.ts'
import { showQueued } from '../queue/jobs.ts'
import { seesPeer } from '../../toolkit/own-rights.ts'
import type { Context, Handlers } from './context.ts'

/** The time after which no further page of the job list is requested, because the command waits only 10 s. */
const PAGES_MS = 5_000

const newestFirst = (a: JobView, b: JobView): number => (a.id < b.id ? 1 : -1)

function withoutSteps(plan: JobView): JobView {
  const { steps: _, ...rest } = plan
  return rest
}

/** Returns the jobs of this site that this peer knows without asking other peers. */
const jobsOfSite = (context: Context): JobView[] =>
  [...showJobs(context), ...showSleepJobs(context), ...showPlans(context).map(withoutSteps)].toSorted(
    newestFirst,
  )

/** @param subject Limits the result to the jobs of this VM, image or peer. */
export function* gatherJobs(context: Context, subject?: string): Routine<Answer<'job.list-all'>> {
  const { agreement, config, ports } = context
  const { peer: self, site: ownSite } = config.identity
  const { peers } = agreement.mesh.state
  const connected = new Set([self, ...context.observation.liveness.reached()])
  const speakers = new Map([...connected].map((peer) => [peers[peer]?.site, peer])).set(ownSite, self)
  const endMs = ports.clock.nowMs() + PAGES_MS
  const queued = showQueued(context).filter((job) => job.subject === (subject ?? job.subject))
  const jobs = new Map(queued.map((job) => [job.id, job]))
  const silent: PeerId[] = []
  yield* parallel(new Set([self, ...context.observation.liveness.awake()]), function* (peer) {
    if (!seesPeer(context, peer)) return
    let before: string | undefined
    while (connected.has(peer) && ports.clock.nowMs() <= endMs) {
      const ofSite = speakers.get(peers[peer]?.site ?? ownSite) === peer
      const asked: Params<'job.page'> = { ofSite, ...(before && { before }), ...(subject && { subject }) }
      const page = yield* attempt(ask(context, peer, 'job.page', asked))
      if (!page.ok) break
      for (const job of page.value.jobs)
        if (job.ageMs <= (jobs.get(job.id)?.ageMs ?? Infinity)) jobs.set(job.id, job)
      if (!page.value.hasMore) return
      before = page.value.jobs.at(-1)?.id
    }
    silent.push(peer)
  })
  const missing = silent.map((peer) => uniqueNameOf(context, peer))
  const { latestMs } = context.observation.time()
  const kept = [...jobs.values()].toSorted(
    (a, b) => compareDates(msOfUlid(b.id), msOfUlid(a.id), latestMs) || newestFirst(a, b),
  )
  const shown = kept.filter(
    ({ state }, at) => at < JOBS_LISTED_MAX || state === 'running' || state === 'pending',
  )
  return { jobs: shown, missing: missing.toSorted(), omitted: kept.length - shown.length }
}

export const JOB_LIST = {
  'job.page'(context, { params }) {
    const { before, ofSite, subject } = params
    const site = context.config.identity.siteName
    const wanted = (ofSite ? jobsOfSite(context) : context.jobs.list().toSorted(newestFirst))
      .filter((job) => (before === undefined || job.id < before) && job.subject === (subject ?? job.subject))
      .map((job) => ({ site, ...job }))
    let length = 0
    const jobs = wanted.filter(
      (job, at) => (length += JSON.stringify(job).length) <= JOB_PAGE_LENGTH_MAX || at === 0,
    )
    return { jobs, hasMore: jobs.length < wanted.length }
  },

  'job.list': jobsOfSite,

  'job.list-all': (context) => gatherJobs(context),
} satisfies Handlers
