/** Removes a site that has no peers any more. The mesh's group decides; this peer's copy of its log answers `--dry-run`. */
import { must, refuseIf } from '../../../protocols/outcome.ts'
import { findInMesh } from '../../toolkit/lookup.ts'
import { changeMesh, tryToCatchUp } from '../../toolkit/logs.ts'
import { showSites } from '../mesh/show.ts'
import { refusesSiteRemoval } from '../../state/site-removal.ts'
import type { Handlers } from './context.ts'

export const SITE_REMOVAL = {
  *'site.remove'(context, { params: { dryRun, force, name } }) {
    yield* tryToCatchUp(context, 'mesh')
    const site = must(findInMesh('site', name, showSites(context)))
    refuseIf(refusesSiteRemoval(context.agreement.mesh.state, site.id, force))
    yield* changeMesh(context, { kind: 'site-remove', site: site.id, ...(force && { force }) }, dryRun)
    return site
  },
} satisfies Handlers
