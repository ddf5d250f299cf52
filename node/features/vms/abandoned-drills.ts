/**
 * Deletes the VM of a drill that no host of the site runs any more. The drill's own peer normally does that
 * (work-completion.ts), but that peer may have been removed, or its data folder may have no record of the VM.
 *
 * Invariant: the VM stays while any host of the site is silent, because that host may still run the drill.
 */
import { parallel, type Routine } from '../../base/routine.ts'
import { peersOfSite } from '../../state/mesh.ts'
import { ask, askHere } from '../../toolkit/ask.ts'
import type { Loop } from '../../toolkit/loops.ts'
import { canAsk } from '../../toolkit/lookup.ts'
import { isOfDrill } from '../../vm/drill-vms.ts'
import type { Context } from './context.ts'

export const ABANDONED_DRILLS: Loop<Context> = {
  name: 'abandoned-drills',
  on: 'site-leader',
  due: ({ agreement }) =>
    Object.values(agreement.site.state.vms)
      .filter((vm) => !vm.deleting && isOfDrill(vm))
      .map(({ id }) => id),
  delayMs: 30_000,
  *run(context, id) {
    const job = context.agreement.site.state.vms[id]?.origin?.id as string
    if (!(yield* mayRun(context, job)))
      yield* askHere(context, 'vm.delete', { name: id, force: false, purge: true })
  },
}

function* mayRun(context: Context, job: string): Routine<boolean> {
  const hosts = peersOfSite(context.agreement.mesh.state, context.config.identity.site)
  if (!hosts.every((host) => canAsk(context, host))) return true
  // A page lists jobs from the newest downwards. This one begins with the jobs of the drill's own millisecond.
  const asked = { ofSite: false, before: job.slice(0, 10).padEnd(job.length, 'Z') }
  const pages = yield* parallel(hosts, (host) => ask(context, host, 'job.page', asked))
  return pages.some(({ jobs }) => jobs.some(({ id, state }) => id === job && state === 'running'))
}
