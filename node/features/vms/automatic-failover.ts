/**
 * Checks that a VM with `failover: automatic` has a synchronous copy, through its own protection rule or its site's
 * rule, and that a VM with `failover: site` has a replica at another site.
 */
import type { Failure } from '../../../protocols/errors.ts'
import type { VmId } from '../../../protocols/ids.ts'
import { siteOfTarget } from '../../state/replica-targets.ts'
import { whyNoSiteFailover } from '../../state/site-leases.ts'
import { type SiteInMesh, turnedRule } from '../../state/turned-rule.ts'
import type { Context } from '../../toolkit/context.ts'
import { listed } from '../../base/text.ts'
import type { SiteState } from '../../state/site.ts'
import { isSynchronous } from '../../vm/protection/protection.ts'
import type { Protection } from '../../vm/spec/spec-protection.ts'
import type { VmSpec } from '../../vm/spec/spec.ts'
import { specOf } from '../../vm/spec/stored-spec.ts'
import { siteRule } from '../../vm/protection/site-rule.ts'
import { ruleInForce } from '../../vm/protection/rule-kinds.ts'

type Keys = Pick<VmSpec, 'failover' | 'name' | 'protect'>

/**
 * Returns whether a VM has `failover: automatic` without a synchronous copy. That happens with a spec that an older
 * release stored, and when a VM has left the site whose rule gave it the copy.
 */
export const isWithoutEffect = (site: SiteState, { failover, protect }: Keys): boolean =>
  failover === 'automatic' && !isSynchronous(ruleInForce(protect, siteRule(site.protect)))

/**
 * Refuses a spec that has automatic failover without a synchronous copy. A VM that is already in that state may still
 * change in every other way.
 * @param before The previous spec, or `undefined` for a new VM.
 */
export function whyNotAutomatic(site: SiteState, after: Keys, before?: Keys): Failure | undefined {
  if (!isWithoutEffect(site, after) || (before && isWithoutEffect(site, before))) return undefined
  const { name } = before ?? after
  if (before?.failover === 'automatic') return endsCopyOf([name])
  return {
    code: 'USAGE',
    why: 'automatic failover needs a synchronous copy',
    next: before
      ? `godwit vm protect ${name} --rpo 0 --failover automatic`
      : 'the same command with --rpo 0, or `protect: { rpo: 0 }` in the spec',
  }
}

/** Refuses a new site rule that would end the synchronous copy of a VM with automatic failover. */
export function whyCopiesStay(site: SiteState, after: Protection): Failure | undefined {
  const before = siteRule(site.protect)
  if (isSynchronous(after) || !isSynchronous(before)) return undefined
  const losesCopy = ({ protect }: Keys): boolean =>
    isSynchronous(ruleInForce(protect, before)) && !isSynchronous(ruleInForce(protect, after))
  const names = Object.values(site.vms)
    .map(specOf)
    .flatMap((spec) => (spec.failover === 'automatic' && losesCopy(spec) ? [spec.name] : []))
  return names.length === 0 ? undefined : endsCopyOf(names)
}

/**
 * Refuses a spec that has `failover: site` without a replica at a site that may take the VM over. A VM that is already in
 * that state may still change in every other way.
 * @param before The previous spec, or `undefined` for a new VM.
 */
export function whyNoOtherSite(
  { agreement, config }: Pick<Context, 'agreement' | 'config'>,
  id: VmId,
  after: Keys,
  before?: Keys,
): Failure | undefined {
  const place = { mesh: agreement.mesh.state, site: config.identity.site, state: agreement.site.state }
  const whyOf = (spec: Keys | undefined): string | undefined =>
    spec?.failover === 'site' ? whyNoTaker(place, { id, spec: JSON.stringify(spec) }) : undefined
  const why = whyOf(before) === undefined ? whyOf(after) : undefined
  if (why === undefined) return undefined
  const next =
    before?.failover === 'site'
      ? 'the same command with --failover manual'
      : 'the same command with --replica SITE, or without --failover site'
  return { code: 'USAGE', why: `failover to another site is not possible: ${why}`, next }
}

function whyNoTaker(place: SiteInMesh, vm: { readonly id: VmId; readonly spec: string }): string | undefined {
  const { mesh, site } = place
  const sites = (turnedRule(place, vm).rule.replicas ?? []).map((target) => siteOfTarget(mesh, target, site))
  const reasons = sites.filter((each) => each !== site).map((each) => whyNoSiteFailover(mesh, each))
  if (reasons.length === 0) return 'its rule would have no replica at another site'
  return (whyNoSiteFailover(mesh, site) ?? (reasons.includes(undefined) ? undefined : reasons[0]))?.why
}

const endsCopyOf = (names: readonly string[]): Failure => ({
  code: 'USAGE',
  why: `that would end the synchronous copy, which the automatic failover of ${listed(names)} needs`,
  next: `godwit vm set ${names.slice(0, 8).join(' ')} --failover manual`,
})
