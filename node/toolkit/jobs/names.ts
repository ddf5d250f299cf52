/** Finds jobs by what an operator has typed. */
import { showPlans } from './plan-view.ts'
import type { JobView } from '../../rpc/views.ts'
import type { Context } from '../context.ts'
import { splitName } from '../lookup.ts'
import { showSleepJobs } from './sleep-view.ts'

/** Returns this peer's jobs that a name refers to: by id, or else the running jobs with that subject. */
export function jobsNamed(context: Context, name: string): JobView[] {
  const all = [...context.jobs.list(), ...showSleepJobs(context), ...showPlans(context)]
  const { name: typed, site } = splitName(name)
  const named = all.filter(({ id }) => namesJob(name, id))
  return named.length > 0
    ? named
    : all.filter((job) => job.state === 'running' && job.subject === typed && isOfSite(context, job, site))
}

/**
 * Whether the job's VM belongs to `site`, if a site is given. Image jobs always match, because the site in an image's
 * name tells only where the image comes from.
 */
export function isOfSite({ config }: Context, job: JobView, site: string | undefined): boolean {
  if (site === undefined || job.kind.startsWith('image-')) return true
  return site === job.toSite || site === (job.result['vmSite'] ?? job.site ?? config.identity.siteName)
}

/** Whether what an operator typed is the id of this job, or its beginning or end. */
export const namesJob = (typed: string, id: string): boolean =>
  id === typed || (typed.length >= 4 && (id.startsWith(typed) || id.endsWith(typed)))
