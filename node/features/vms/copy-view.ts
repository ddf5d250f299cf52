/** Derives the state of a VM's synchronous copy in the cases that the report of its host does not cover. */
import { isArmed, pairOf } from '../../state/pair-status.ts'
import type { SiteVm } from '../../state/site.ts'
import { specOf } from '../../vm/spec/stored-spec.ts'
import type { CopyMark } from '../../vm/vm-marks.ts'
import { nameOfPeer } from '../../toolkit/lookup.ts'
import { isWithoutEffect } from './automatic-failover.ts'
import { limitOf } from '../../vm/runtime-limits.ts'
import { isSynchronous } from '../../vm/protection/protection.ts'
import { siteRule } from '../../vm/protection/site-rule.ts'
import type { Context } from './context.ts'
import { ruleInForce } from '../../vm/protection/rule-kinds.ts'

/**
 * Returns whether a VM has automatic failover. The text search avoids parsing most specs, because a list may have
 * thousands of VMs.
 */
const isAutomatic = (vm: SiteVm): boolean =>
  !vm.spec.includes('"failover":"manual"') && specOf(vm).failover !== 'manual'

/** Explains why a VM's host reports no synchronous copy although the VM's settings or its site's rule suggest one. */
export function copyWithoutRule({ agreement }: Context, vm: SiteVm): CopyMark | undefined {
  const why = vm.spec.includes('"runtime"') && limitOf(specOf(vm), 'synchronous copy')
  if (why && isSynchronous(ruleInForce(specOf(vm).protect, siteRule(agreement.site.state.protect))))
    return { state: 'off', at: '', why }
  if (!isAutomatic(vm) || !isWithoutEffect(agreement.site.state, specOf(vm))) return undefined
  return { state: 'off', at: '', why: 'automatic failover has no effect without rpo 0', isAutomatic: true }
}

/**
 * Returns the state of a VM's synchronous copy from the site's log. It is used when the VM's host does not answer,
 * because the host's last report is then stale and the log decides what happens.
 */
export function copyByLog(context: Context, vm: SiteVm): CopyMark | undefined {
  const { agreement, config, observation } = context
  const { standby, state } = pairOf(vm) ?? {}
  if (standby === undefined) return undefined
  const at = nameOfPeer(context, standby)
  const known = { at, ...(isAutomatic(vm) && { isAutomatic: true }) }
  if (state === 'behind')
    return { ...known, state: 'out-of-sync', why: 'it was behind when its host was lost' }
  if (!isArmed(agreement.site.state, vm))
    return { ...known, state: 'in-sync', why: 'its host was lost, and may have written more' }
  const isAway = standby !== config.identity.peer && observation.liveness.silent.get(standby) !== undefined
  const why = isAway
    ? `${at} does not answer either`
    : agreement.site.contact.missing().length > 0
      ? `${at} takes it over once its site has a majority`
      : `${at} takes it over in a few seconds`
  return { ...known, state: 'armed', why }
}
