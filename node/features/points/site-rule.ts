/** Handles `site protect`, which sets the protection rule that this site's VMs inherit. */
import { refuse, refuseIf } from '../../../protocols/outcome.ts'
import type { Routine } from '../../base/routine.ts'
import type { Answer, Params } from '../../rpc/operations.ts'
import { basedOn } from '../../state/basis.ts'
import { nearTo, whyNoReplicas } from '../../state/replica-targets.ts'
import { changeSite, retryOutdated, tryToCatchUp } from '../../toolkit/logs.ts'
import { merge } from '../../vm/spec/changed-spec.ts'
import { whyMisread } from '../../vm/protection/protection.ts'
import { protection } from '../../vm/spec/spec-protection.ts'
import { whyCopiesStay } from '../vms/automatic-failover.ts'
import { siteRule } from '../../vm/protection/site-rule.ts'
import type { Context, Handlers } from './context.ts'
import { PLAIN_ISSUES } from '../../base/config/plain-issues.ts'
import { withImpliedKeys } from '../../vm/protection/rule-changes.ts'

export const SITE_RULE = {
  'site.protect': (context, { params }) => retryOutdated(() => changeRule(context, params)),
} satisfies Handlers

function* changeRule(
  context: Context,
  { changes, dryRun }: Params<'site.protect'>,
): Routine<Answer<'site.protect'>> {
  const { agreement, config } = context
  yield* tryToCatchUp(context, 'site')
  const before = agreement.site.state.protect
  const isNear = nearTo(agreement.mesh.state, config.identity.site)
  const patch = changes && withImpliedKeys(siteRule(before), changes, isNear)
  const parsed = protection.safeParse(merge(siteRule(before), patch) ?? {}, PLAIN_ISSUES)
  const [issue] = parsed.error?.issues ?? []
  if (issue !== undefined) refuse({ code: 'USAGE', why: `${issue.path.join('.')}: ${issue.message}` })
  const rule = parsed.data ?? {}
  const misread = whyMisread(rule, siteRule(before))
  if (misread !== undefined) refuse({ code: 'USAGE', why: misread })
  const place = { site: config.identity.site, hosts: agreement.site.state.hosts }
  refuseIf(whyNoReplicas(agreement.mesh.state, place, rule, siteRule(before)))
  refuseIf(whyCopiesStay(agreement.site.state, rule))
  const text = JSON.stringify(rule)
  if (text !== (before ?? '{}')) {
    const stored = text !== '{}' && { protect: text }
    yield* changeSite(
      context,
      { kind: 'site-protect', ...stored, ...basedOn(agreement.site, before) },
      dryRun === true,
    )
  }
  return { ...rule, site: config.identity.siteName }
}
