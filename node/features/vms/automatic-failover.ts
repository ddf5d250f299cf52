/**
 * Checks that a VM with `failover: automatic` has a synchronous copy, through its own protection rule or its site's
 * rule.
 */
import type { Failure } from '../../../protocols/errors.ts'
import { listed } from '../../base/text.ts'
import type { SiteState } from '../../state/site.ts'
import { isSynchronous } from '../../vm/protection.ts'
import type { Protection } from '../../vm/spec-protection.ts'
import type { VmSpec } from '../../vm/spec.ts'
import { specOf } from '../../vm/stored-spec.ts'
import { siteRule } from '../../vm/site-rule.ts'

type Keys = Pick<VmSpec, 'failover' | 'name' | 'protect'>

/**
 * Returns whether a VM has `failover: automatic` without a synchronous copy. That happens with a spec that an older
 * release stored, and when a VM has left the site whose rule gave it the copy.
 */
export const isWithoutEffect = (site: SiteState, { failover, protect }: Keys): boolean =>
  failover === 'automatic' && !isSynchronous(protect ?? siteRule(site.protect))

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
  if (isSynchronous(after) || !isSynchronous(siteRule(site.protect))) return undefined
  const names = Object.values(site.vms)
    .map(specOf)
    .flatMap(({ failover, name, protect }) => (failover === 'automatic' && !protect ? [name] : []))
  return names.length === 0 ? undefined : endsCopyOf(names)
}

const endsCopyOf = (names: readonly string[]): Failure => ({
  code: 'USAGE',
  why: `that would end the synchronous copy, which the automatic failover of ${listed(names)} needs`,
  next: `godwit vm set ${names.slice(0, 8).join(' ')} --failover manual`,
})
