/** Handles `site protect`, which sets the protection rule that this site's VMs inherit. */
import { refuse, refuseIf } from '../../../protocols/outcome.ts'
import type { Routine } from '../../base/routine.ts'
import type { Answer, Params } from '../../rpc/operations.ts'
import { basedOn } from '../../state/basis.ts'
import { nearTo, whyNoReplicas } from '../../state/replica-targets.ts'
import { findSite, passToSite } from '../../toolkit/ask-site.ts'
import { changeSite, retryOutdated, tryToCatchUp } from '../../toolkit/logs.ts'
import { merge } from '../../vm/spec/changed-spec.ts'
import { DEFAULT_BACKUP_EVERY, whyMisread } from '../../vm/protection/protection.ts'
import { protection, type Protection } from '../../vm/spec/spec-protection.ts'
import { whyCopiesStay } from '../vms/automatic-failover.ts'
import { siteRule } from '../../vm/protection/site-rule.ts'
import type { Context, Handlers } from './context.ts'
import { PLAIN_ISSUES } from '../../base/config/plain-issues.ts'
import { besideStandby, withImpliedKeys } from '../../vm/protection/rule-changes.ts'

/** The timeout for another site, which covers a dial over a slow link and a commit there. */
const CHANGE_MS = 15_000

export const SITE_RULE = {
  *'site.protect'(context, call) {
    const site = findSite(context, call.params.site)
    const terms = { timeoutMs: CHANGE_MS, check: `godwit site protect --site ${site.name}` }
    if (site.id !== context.config.identity.site) yield* passToSite(context, site, call, terms)
    return yield* retryOutdated(() => changeRule(context, call.params))
  },
} satisfies Handlers

function* changeRule(context: Context, params: Params<'site.protect'>): Routine<Answer<'site.protect'>> {
  const { agreement, config } = context
  const { dryRun, isExact, keepsStandby } = params
  yield* tryToCatchUp(context, 'site')
  const before = agreement.site.state.protect
  const isNear = nearTo(agreement.mesh.state, config.identity.site)
  const changes =
    params.changes && keepsStandby ? besideStandby(siteRule(before), params.changes) : params.changes
  const patch = changes && (isExact ? changes : withImpliedKeys(siteRule(before), changes, isNear))
  const changed = merge(merge(siteRule(before), patch) ?? {}, backupPatch(siteRule(before), params))
  const parsed = protection.safeParse(changed, PLAIN_ISSUES)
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

/** Returns the merge patch that changes or ends the backups to one repository, and leaves the others as they are. */
function backupPatch(
  { backups = [] }: Protection,
  { addBackup, removeBackup }: Params<'site.protect'>,
): object {
  if ((addBackup ?? removeBackup) === undefined) return {}
  if (removeBackup !== undefined && !backups.some(({ to }) => to === removeBackup))
    refuse({
      code: 'USAGE',
      why: `the site has no regular backups to ${removeBackup}`,
      next: 'godwit site protect',
    })
  const rules: unknown[] = backups.filter(({ to }) => to !== removeBackup)
  const present = backups.find(({ to }) => to === addBackup?.to)
  if (addBackup !== undefined) {
    const at = rules.indexOf(present)
    rules[at < 0 ? rules.length : at] = merge(present ?? { every: DEFAULT_BACKUP_EVERY }, addBackup)
  }
  return { backups: rules.length > 0 ? rules : null }
}
