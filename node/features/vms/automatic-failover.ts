/** `failover: automatic` needs the synchronous copy, from the VM's own rule or from that of its site. */
import type { Failure } from '../../../protocols/errors.ts'
import { listed } from '../../base/text.ts'
import type { SiteState } from '../../state/site.ts'
import { isSynchronous } from '../../vm/protection.ts'
import type { Protection } from '../../vm/spec-protection.ts'
import type { VmSpec } from '../../vm/spec.ts'
import { specOf } from '../../vm/stored-spec.ts'
import { siteRule } from '../../vm/site-rule.ts'

type Keys = Pick<VmSpec, 'failover' | 'name' | 'protect'>

/** True of a spec that a released version stored, and of a VM that has left the site whose rule gave it a copy. */
export const isWithoutEffect = (site: SiteState, { failover, protect }: Keys): boolean =>
  failover === 'automatic' && !isSynchronous(protect ?? siteRule(site.protect))

/** @param before Undefined for a new VM. One whose key has no effect already may change in every other way. */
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

/** Why the site cannot have this rule instead of its present one. */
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
