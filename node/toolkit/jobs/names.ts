/** Finds jobs by what an operator has typed. */
import { showPlans } from './plan-view.ts'
import type { JobView } from '../../rpc/views.ts'
import type { Context } from '../context.ts'
import { splitName } from '../lookup.ts'
import { showSleepJobs } from './sleep-view.ts'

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
export function isOfSite({ config }: Context, job: JobView, site: string | undefined): boolean {
  if (site === undefined || job.kind.startsWith('image-')) return true
  return site === job.toSite || site === (job.result['vmSite'] ?? job.site ?? config.identity.siteName)
}

/** Whether what an operator typed is the id of this job, or its beginning or end. */
export const namesJob = (typed: string, id: string): boolean =>
  id === typed || (typed.length >= 4 && (id.startsWith(typed) || id.endsWith(typed)))
