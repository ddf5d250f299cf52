/**
 * Handles `vm delete`: the site's log marks the VM as being deleted, its host deletes the guest and the disks, and the
 * log then drops the VM. The answer waits for all of that.
 */
import type { Failure } from '../../../protocols/errors.ts'
import type { VmId } from '../../../protocols/ids.ts'
import { refuse, refuseIf } from '../../../protocols/outcome.ts'
import { poll } from '../../base/routine.ts'
import type { VmView } from '../../rpc/views.ts'
import { standbyOf } from '../../state/pair-status.ts'
import type { SiteVm } from '../../state/site.ts'
import { recordNamed, volumesOf } from '../../state/volumes.ts'
import { atSite, SETTLE_MS } from '../../toolkit/forwarding.ts'
import { changeSite, proposeSite } from '../../toolkit/logs.ts'
import { isHostLost, namingPeers, uniqueNameOf } from '../../toolkit/lookup.ts'
import { isOfProgram } from '../../vm/runtimes.ts'
import { specOf } from '../../vm/spec/stored-spec.ts'
import { cancelForLostSource, strandedAt } from './lost-source.ts'
import { showVm } from './list.ts'
import type { Context, Handlers } from './context.ts'

const POLL_MS = 100

export const VM_DELETION = {
  *'vm.delete'(context, call) {
    const { agreement } = context
    let vm = yield* atSite(context, call)
    // With --force, the loop checks again after the wait, so that the deletion is forced if the host was lost
    // meanwhile.
    while (!(call.params.force && needsForce(context, vm))) {
      const { id, name } = vm
      refuseIf(whyVolumesLost(context, vm) ?? whyStranded(context, vm))
      yield* proposeSite(context, { kind: 'vm-delete', vm: id })
      const isOver = yield* poll(SETTLE_MS, () => isGoneOrLost(context, id), POLL_MS)
      const left = agreement.site.state.vms[id]
      if (left === undefined) return { id, name, waitsFor: '' }
      if (!isOver) refuse(timeoutOf(name, showVm(context, left)))
      if (!call.params.force) return { id, name, ...namingPeers(context, { waitsFor: left.host }) }
      vm = left
    }
    const { id, name } = vm
    yield* cancelForLostSource(context, vm)
    yield* proposeSite(context, { kind: 'vm-delete', vm: id, force: true })
    return { id, name, waitsFor: '' }
  },

  /** Makes the checks of `vm.delete`. It is a request of its own, so that viewers may ask it. */
  *'vm.delete.plan'(context, call) {
    const vm = yield* atSite(context, call)
    const force = call.params.force && needsForce(context, vm)
    if (!force) refuseIf(whyVolumesLost(context, vm) ?? whyStranded(context, vm))
    // A forced deletion first cancels the VM's move, which a rehearsal cannot do.
    if (!force || vm.move === undefined)
      yield* changeSite(context, { kind: 'vm-delete', vm: vm.id, ...(force && { force }) }, true)
    const waits = !force && isHostLost(context, vm.host) && namingPeers(context, { waitsFor: vm.host })
    return { id: vm.id, name: vm.name, ...waits }
  },
} satisfies Handlers

/**
 * Returns whether a VM can only be deleted by force. Otherwise its host deletes it normally even with --force, which
 * leaves nothing behind.
 */
function needsForce(context: Context, vm: SiteVm): boolean {
  const isRuntimeLost = isOfProgram(specOf(vm)) && showVm(context, vm).state === 'unknown'
  return isHostLost(context, vm.host) || isRuntimeLost || whyVolumesLost(context, vm) !== undefined
}

function whyVolumesLost(context: Context, vm: SiteVm): Failure | undefined {
  if (volumesOf(vm).length === 0 || showVm(context, vm).lacksDisks === undefined) return undefined
  const why = `the disks of ${vm.name} are missing on its host, so its volumes cannot be stored`
  return { code: 'USAGE', why, next: 'restore it first, or add --force to give them up' }
}

/**
 * Refuses to delete a VM whose volumes survive only in its standby copy. A VM that is marked for deletion cannot fail
 * over, but its volumes must outlive it.
 */
function whyStranded(context: Context, vm: SiteVm): Failure | undefined {
  const standby = standbyOf(vm)
  const held = volumesOf(vm).find(({ volume }) => !recordNamed(context.agreement.site.state, volume))
  if (vm.deleting || held === undefined || standby === undefined) return undefined
  if (!strandedAt(context, standby).some(({ id }) => id === vm.id)) return undefined
  const name = `${context.config.identity.siteName}/${vm.name}`
  return { code: 'VOLUME_STRANDED', volume: held.volume, vm: name, standby: uniqueNameOf(context, standby) }
}

function isGoneOrLost(context: Context, id: VmId): boolean {
  const vm = context.agreement.site.state.vms[id]
  return vm === undefined || isHostLost(context, vm.host)
}

function timeoutOf(name: string, { site, why }: VmView): Failure {
  const next = `godwit vm show ${site}/${name}; the deletion is recorded, and its host goes on with it${why && `: ${why}`}`
  return { code: 'TIMEOUT', what: `the deletion of ${name}`, afterMs: SETTLE_MS, next }
}
