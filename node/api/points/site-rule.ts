/** `site protect`: the rule for the VMs of this site whose spec has none. */
import { PAIRS } from '../../../protocols/features.ts'
import { failed, ok } from '../../../protocols/outcome.ts'
import { siteRule } from '../../points/points.ts'
import { whyNoReplicas } from '../../points/replica-targets.ts'
import { merge } from '../../vm/changed-spec.ts'
import { isSynchronous } from '../../vm/protection.ts'
import { protection } from '../../vm/spec-protection.ts'
import type { Handlers } from '../context.ts'
import { withCurrent } from '../raft-handlers.ts'
import { whyCopiesStay } from '../vms/automatic-failover.ts'

export const SITE_RULE = {
  'site.protect'(context, { params: { changes }, done }) {
    const { agreement, config } = context
    withCurrent(context, ['site'], () => {
      const before = agreement.site.state.protect
      const parsed = protection.safeParse(merge(siteRule(before), changes) ?? {})
      const [issue] = parsed.error?.issues ?? []
      if (issue !== undefined)
        return done(failed({ code: 'USAGE', why: `${issue.path.join('.')}: ${issue.message}` }))
      const rule = parsed.data ?? {}
      const place = { site: config.identity.site, hosts: agreement.site.state.hosts }
      const refused =
        (isSynchronous(rule) ? agreement.site.lacks(PAIRS) : undefined) ??
        whyNoReplicas(agreement.mesh.state, place, rule, siteRule(before)) ??
        whyCopiesStay(agreement.site.state, rule)
      if (refused !== undefined) return done(failed(refused))
      const answer = ok({ ...parsed.data, site: config.identity.siteName })
      const text = JSON.stringify(parsed.data)
      if (text === (before ?? '{}')) return done(answer)
      agreement.proposeSite({ kind: 'site-protect', ...(text !== '{}' && { protect: text }) }, (outcome) =>
        done(outcome.ok ? answer : outcome),
      )
    })
  },
} satisfies Handlers
