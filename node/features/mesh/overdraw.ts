/**
 * Handles `site overdraw`, which lets bulk data exceed a site's traffic budget for a while. Both ends of a transfer
 * must know of the permission, so it is stored in the mesh's log.
 */
import { must, refuse } from '../../../protocols/outcome.ts'
import { changeMesh, tryToCatchUp } from '../../toolkit/logs.ts'
import { findInMesh } from '../../toolkit/lookup.ts'
import { showSites } from './show.ts'
import type { Handlers } from './context.ts'

export const SITE_OVERDRAFT = {
  *'site.overdraw'(context, { params: { dryRun, forMs, name } }) {
    const { ports } = context
    yield* tryToCatchUp(context, 'mesh')
    const site = must(findInMesh('site', name, showSites(context)))
    if (site.budget === undefined)
      refuse({ code: 'USAGE', why: `site ${site.name} has no monthly budget`, next: 'godwit site list' })
    const untilMs = forMs === 0 ? 0 : Math.round(ports.clock.wallMs()) + forMs
    const overdrawsUntil = forMs === 0 ? null : new Date(untilMs).toISOString()
    yield* changeMesh(context, { kind: 'site-overdraw', site: site.id, untilMs }, dryRun)
    return { ...site, budget: { ...site.budget, overdrawsUntil } }
  },
} satisfies Handlers
