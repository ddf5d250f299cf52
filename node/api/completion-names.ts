/** The names for shell completion. They are read every few seconds, so they come from state and not from handlers, which load features. */
import type { Context } from '../features/context.ts'
import { allVersions } from '../features/images/store/versions.ts'
import { showJobs, showPeers, showTokens } from '../features/mesh/show.ts'
import { listedVms } from '../features/vms/list.ts'
import { networksOf } from '../state/networks.ts'
import { projectsOf } from '../state/access/projects.ts'
import { showPlans } from '../toolkit/jobs/plan-view.ts'
import { showSleepJobs } from '../toolkit/jobs/sleep-view.ts'

export type CompletionNames = ReturnType<typeof completionNames>

export function completionNames(context: Context) {
  const { agreement, config } = context
  const { siteName: own } = config.identity
  const mesh = agreement.mesh.state
  const sites = namesOf(Object.values(mesh.sites))
  const peers = showPeers(context)
  const named = Map.groupBy(peers, ({ name }) => name)
  const jobs = [...showJobs(context), ...showSleepJobs(context), ...showPlans(context)].map(({ id }) => id)
  return {
    peer: peers.map(({ name, site }) =>
      site === own || named.get(name)?.length === 1 ? name : `${site}/${name}`,
    ),
    site: sites,
    group: ['mesh', ...sites.map((name) => `site/${name}`)],
    // VMs of this site are listed without the site's name, which is the default.
    vm: [...listedVms(context)].map(({ name, site }) => (site === own ? name : `${site}/${name}`)),
    project: namesOf(projectsOf(mesh)),
    network: namesOf(networksOf(mesh)),
    image: namesOf(allVersions(agreement.site.state.images)),
    job: jobs.toSorted().toReversed(),
    token: showTokens(context).flatMap(({ id, state }) => (state === 'open' ? [id] : [])),
  }
}

const namesOf = (all: readonly { readonly name: string }[]): string[] => all.map(({ name }) => name).sort()
