/** At the site's leader: copies the mesh's projects into the site's log. */
import { isDeepStrictEqual } from 'node:util'
import { FLEETS } from '../../../protocols/features.ts'
import { projectsOf } from '../../state/projects.ts'
import { catchUp, proposeSite } from '../../toolkit/logs.ts'
import type { Loop } from '../../toolkit/loops.ts'
import type { Context } from './context.ts'

export const PROJECT_COPYING: Loop<Context> = {
  name: 'project-copying',
  on: 'site-leader',
  level: FLEETS,
  due: isOutdated,
  delayMs: 0,
  // The mesh's log may be out of reach for weeks.
  retryMs: 5_000,
  *run(context) {
    const { mesh, site } = context.agreement
    // A new leader may know less of the mesh's log than the one before, and would bring an old quota back.
    yield* catchUp(context, 'mesh')
    if (site.role === 'leader' && isOutdated(context))
      yield* proposeSite(context, { kind: 'projects-copy', projects: [...projectsOf(mesh.state)] })
  },
}

function isOutdated({ agreement: { mesh, site } }: Context): boolean {
  return !isDeepStrictEqual(projectsOf(mesh.state), projectsOf(site.state))
}
