/** Removes a site that has no peers any more. The mesh's group decides; this peer's copy of its log answers `--dry-run`. */
import { failed } from '../../../protocols/outcome.ts'
import { findInMesh } from '../../toolkit/lookup.ts'
import type { HandlersCb } from '../../toolkit/context.ts'
import { withCurrent } from '../../toolkit/old/logs.ts'
import { showSites } from '../mesh/show.ts'
import { refusesSiteRemoval } from '../../state/site-removal.ts'

export const SITE_REMOVAL = {
  'site.remove'(context, { params, done }) {
    const { dryRun, force, name } = params
    const { agreement } = context
    withCurrent(context, ['mesh'], () => {
      const found = findInMesh('site', name, showSites(context))
      if (!found.ok) return done(found)
      const { id } = found.value
      const refusal = refusesSiteRemoval(agreement.mesh.state, id, force)
      if (refusal !== undefined) return done(failed(refusal))
      if (dryRun) return done(found)
      agreement.proposeMesh({ kind: 'site-remove', site: id, ...(force && { force }) }, (outcome) =>
        done(outcome.ok ? found : outcome),
      )
    })
  },
} satisfies HandlersCb
