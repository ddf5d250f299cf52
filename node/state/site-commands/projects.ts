/** The command by which a site copies the mesh's projects, so that their quotas hold while it is cut off. */
import { FLEETS } from '../../../protocols/features.ts'
import { ok } from '../../../protocols/outcome.ts'
import { siteRow } from '../commands.ts'
import { projects } from '../access/projects.ts'
import { VOTER } from '../access/proposers.ts'

export const PROJECT_COPY = {
  'projects-copy': siteRow({ projects })({
    level: FLEETS,
    by: VOTER,
    uncommitted: 'applied',
    apply(state, command) {
      state.projects = command.projects
      return ok(undefined)
    },
  }),
}
