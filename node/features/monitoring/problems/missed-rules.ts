/** Finds the VMs that miss protection of their site's rule because their own rule does not say whether it inherits. */
import { listed } from '../../../base/text.ts'
import type { VmView } from '../../../rpc/views.ts'
import type { MeshState } from '../../../state/mesh.ts'
import { nearTo } from '../../../state/replica-targets.ts'
import type { SiteState } from '../../../state/site.ts'
import { type Kind, missedKinds } from '../../../vm/protection/rule-kinds.ts'
import { limitOf } from '../../../vm/runtime-limits.ts'
import { siteRule } from '../../../vm/protection/site-rule.ts'
import type { VmSpec } from '../../../vm/spec/spec.ts'
import { specOf } from '../../../vm/spec/stored-spec.ts'
import { type Known, type Row, vmCommand, vmsThat } from './row.ts'

type Missed = NonNullable<Known['missedRules']>

const isEmpty = ({ protect = {} }: VmSpec): boolean => Object.keys(protect).length === 0

/**
 * Returns the kinds that each VM misses.
 * @param logOf Returns a site's log by the site's name, if this peer stores it.
 * @param maySettle Whether a rule may say what it inherits. Until then an empty rule is not reported, because it is
 * the only way to turn everything off.
 */
export function findMissedRules(
  mesh: MeshState,
  logOf: (site: string) => SiteState | undefined,
  maySettle: boolean,
): Missed {
  const kinds = new Map<string, Kind[]>()
  for (const site of Object.values(mesh.sites)) {
    const log = logOf(site.name)
    if (log?.protect === undefined) continue
    for (const vm of Object.values(log.vms)) {
      if (vm.deleting || !vm.spec.includes('"protect"')) continue
      const spec = specOf(vm)
      // An isolated clone has an empty rule and no NICs, and is meant to leave nothing behind.
      if (isEmpty(spec) && (!maySettle || spec.nics.length === 0)) continue
      const missed = missedKinds(spec.protect, siteRule(log.protect), nearTo(mesh, site.id)).filter(
        (kind) => limitOf(spec, kind === 'standby' ? 'synchronous copy' : 'recovery point') === undefined,
      )
      if (missed.length > 0) kinds.set(vm.id, missed)
    }
  }
  return { kinds, maySettle }
}

export const MISSED_RULE: Row<VmView> = {
  level: 'watch',
  of: ({ missedRules, vms }) => vms.filter(({ id }) => missedRules?.kinds.has(id)),
  title: vmsThat("misses protection of its site's rule", "miss protection of their site's rule"),
  text(vms, { missedRules }) {
    const kinds = new Set(vms.flatMap(({ id }) => missedRules?.kinds.get(id) ?? []))
    const choice = missedRules?.maySettle
      ? 'To leave a VM as it is, type the command with --no-inherit. In a file, write `inherit: true` or `inherit: false` under `protect`.'
      : 'A rule can inherit once every peer of the mesh is upgraded. Until then, add what is missing with `godwit vm protect`.'
    return `A VM's own rule without \`inherit\` replaces the site's rule. Missing: ${listed([...kinds])}. ${choice}`
  },
  next: (vms, { missedRules }) => vmCommand('protect', vms, ...(missedRules?.maySettle ? ['--inherit'] : [])),
  does: (_, { missedRules }) =>
    missedRules?.maySettle ? "take from the site's rule what the VM's own does not set" : 'see its rule',
}
