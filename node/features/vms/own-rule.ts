/** Writes the protection rule that a command gives a VM, in the form that the mesh's feature level allows. */
import type { Failure } from '../../../protocols/errors.ts'
import { SAFE_DEFAULTS } from '../../../protocols/features.ts'
import type { Answer } from '../../rpc/operations.ts'
import { nearTo } from '../../state/replica-targets.ts'
import { defaultRule, writtenRule } from '../../state/turned-rule.ts'
import type { Context } from '../../toolkit/context.ts'
import { specChangesFor } from '../../vm/protection/rule-changes.ts'
import { ruleInForce } from '../../vm/protection/rule-kinds.ts'
import { siteRule } from '../../vm/protection/site-rule.ts'
import type { OwnProtection, RuleChange } from '../../vm/spec/spec-protection.ts'
import { writeSpec } from '../../vm/spec/stored-spec.ts'

type Logs = Pick<Context, 'agreement' | 'config'>

/**
 * Refuses `inherit` and `without` while a peer does not know them. The whole mesh counts, because a host of any site may
 * have to start the VM from a replica or a backup.
 */
export const whyNotInherited = ({ agreement }: Pick<Logs, 'agreement'>): Failure | undefined =>
  agreement.mesh.lacks(SAFE_DEFAULTS) ?? agreement.site.lacks(SAFE_DEFAULTS)

/** Returns the changes of a VM's spec that make a change of its rule. */
export function changesOfRule(
  context: Logs,
  { protect, spec, vm: { id } }: Answer<'vm.show'>,
  change: RuleChange,
): Record<string, unknown> {
  const { agreement, config } = context
  const place = { mesh: agreement.mesh.state, site: config.identity.site, state: agreement.site.state }
  const vm = { id, spec: writeSpec(spec) }
  // The targets are taken as they were written, so that a copy of them turns round as they do.
  const written = protect?.replicas && { replicas: writtenRule(place, vm).replicas }
  return specChangesFor({ spec, protect: { ...protect, ...written } }, change, {
    site: defaultRule(place, vm),
    isNear: nearTo(place.mesh, place.site),
    mayInherit: whyNotInherited(context) === undefined,
  })
}

/** Returns the rule of a new VM that adds `added` to the rule of its site. */
export function extendedRule(context: Logs, added: OwnProtection | undefined): OwnProtection {
  const { mesh, site } = context.agreement
  const rule = { ...added, inherit: true }
  if (whyNotInherited(context) === undefined) return rule
  return ruleInForce(rule, siteRule(site.state.protect), nearTo(mesh.state, context.config.identity.site))
}
