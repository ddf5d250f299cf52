/** Copies the mesh's projects into the site's log. Runs at the site's leader. */
import { isDeepStrictEqual } from 'node:util'
import { projectsOf } from '../../state/access/projects.ts'
import { catchUp, proposeSite } from '../../toolkit/logs.ts'
import type { Loop } from '../../toolkit/loops.ts'
import type { Context } from './context.ts'

export const PROJECT_COPYING: Loop<Context> = {
  name: 'project-copying',
  on: 'site-leader',
  due: isOutdated,
  delayMs: 0,
  // The retry is slow, because the mesh's log may be unreachable for weeks.
  retryMs: 5_000,
  *run(context) {
    const { mesh, site } = context.agreement
    // A new leader catches up first. It may know less of the mesh's log than the previous leader, and would bring back
    // an old quota.
    yield* catchUp(context, 'mesh')
    if (site.role === 'leader' && isOutdated(context))
      yield* proposeSite(context, { kind: 'projects-copy', projects: [...projectsOf(mesh.state)] })
  },
}

function isOutdated({ agreement: { mesh, site } }: Context): boolean {
  return !isDeepStrictEqual(projectsOf(mesh.state), projectsOf(site.state))
}
