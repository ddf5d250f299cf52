/** `site protect`: the rule for the VMs of this site whose spec has none. */
import { PAIRS } from '../../../protocols/features.ts'
import { failed, ok } from '../../../protocols/outcome.ts'
import { siteRule } from './host/points.ts'
import { whyNoReplicas } from '../../state/replica-targets.ts'
import type { CallOfCb } from '../../rpc/operations.ts'
import { basedOn, retryOutdated } from '../../state/basis.ts'
import { merge } from '../../vm/changed-spec.ts'
import { isSynchronous, whyMisread } from '../../vm/protection.ts'
import { protection } from '../../vm/spec-protection.ts'
import type { Context, HandlersCb } from '../../toolkit/context.ts'
import { withCurrent } from '../../toolkit/old/logs.ts'
import { whyCopiesStay } from '../vms/automatic-failover.ts'

export const SITE_RULE = {
  'site.protect': (context, call) =>
    retryOutdated(call.done, (done) =>
      withCurrent(context, ['site'], () => change(context, { ...call, done })),
    ),
} satisfies HandlersCb

function change(
  { agreement, config }: Context,
  { params: { changes }, done }: CallOfCb<'site.protect'>,
): void {
  const before = agreement.site.state.protect
  const parsed = protection.safeParse(merge(siteRule(before), changes) ?? {})
  const [issue] = parsed.error?.issues ?? []
  if (issue !== undefined)
    return done(failed({ code: 'USAGE', why: `${issue.path.join('.')}: ${issue.message}` }))
  const rule = parsed.data ?? {}
  const misread = whyMisread(rule, siteRule(before))
  if (misread !== undefined) return done(failed({ code: 'USAGE', why: misread }))
  const place = { site: config.identity.site, hosts: agreement.site.state.hosts }
  const refused =
    (isSynchronous(rule) ? agreement.site.lacks(PAIRS) : undefined) ??
    whyNoReplicas(agreement.mesh.state, place, rule, siteRule(before)) ??
    whyCopiesStay(agreement.site.state, rule)
  if (refused !== undefined) return done(failed(refused))
  const answer = ok({ ...parsed.data, site: config.identity.siteName })
  const text = JSON.stringify(parsed.data)
  if (text === (before ?? '{}')) return done(answer)
  agreement.proposeSite(
    { kind: 'site-protect', ...(text !== '{}' && { protect: text }), ...basedOn(agreement.site, before) },
    (outcome) => done(outcome.ok ? answer : outcome),
  )
}
