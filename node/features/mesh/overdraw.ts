/** `site overdraw`: lets bulk data exceed a site's budget for a while. Both ends of a transfer have to know, so the mesh's log has it. */
import { QUIET } from '../../../protocols/features.ts'
import { failed, ok } from '../../../protocols/outcome.ts'
import type { HandlersCb } from '../../toolkit/context.ts'
import { findInMesh } from '../../toolkit/lookup.ts'
import { withCurrent } from '../../toolkit/old/logs.ts'
import { showSites } from './show.ts'

export const SITE_OVERDRAFT = {
  'site.overdraw'(context, { params: { dryRun, forMs, name }, done }) {
    const { agreement, ports } = context
    withCurrent(context, ['mesh'], () => {
      const found = findInMesh('site', name, showSites(context))
      if (!found.ok) return done(found)
      const off = agreement.mesh.lacks(QUIET)
      if (off !== undefined) return done(failed(off))
      const site = found.value
      if (site.budget === undefined)
        return done(
          failed({ code: 'USAGE', why: `site ${site.name} has no monthly budget`, next: 'godwit site list' }),
        )
      const untilMs = forMs === 0 ? 0 : Math.round(ports.clock.wallMs()) + forMs
      const overdrawsUntil = forMs === 0 ? null : new Date(untilMs).toISOString()
      const answer = ok({ ...site, budget: { ...site.budget, overdrawsUntil } })
      if (dryRun) return done(answer)
      agreement.proposeMesh({ kind: 'site-overdraw', site: site.id, untilMs }, (outcome) =>
        done(outcome.ok ? answer : outcome),
      )
    })
  },
} satisfies HandlersCb
