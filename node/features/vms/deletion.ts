/** `vm delete`: the site's log marks the VM, its host deletes guest and disks, and the log forgets it. The answer waits for that. */
import { failed, ok } from '../../../protocols/outcome.ts'
import { until } from '../../base/tasks.ts'
import type { SiteVm } from '../../state/site.ts'
import type { Context, HandlersCb } from '../../toolkit/context.ts'
import { atSite, SETTLE_MS } from '../../toolkit/old/forwarding.ts'
import { namingPeers, uniqueNameOf } from '../../toolkit/lookup.ts'
import type { CallOfCb } from '../../rpc/operations.ts'
import { isHostLost, showVm } from './list.ts'
import { isOfProgram } from '../../vm/runtimes.ts'
import { specOf } from '../../vm/stored-spec.ts'
import type { Failure } from '../../../protocols/errors.ts'
import { standbyOf } from '../../state/pair-status.ts'
import { recordNamed, volumesOf } from '../../state/volumes.ts'
import { strandedAt } from '../hosts/inventory.ts'
import { cancelForLostSourceCb } from '../moves/lost-source.ts'

const POLL_MS = 100

export const VM_DELETION = {
  'vm.delete': (context, call) => atSite(context, call, (vm) => propose(context, vm, call)),
} satisfies HandlersCb

function propose(context: Context, vm: SiteVm, call: CallOfCb<'vm.delete'>): void {
  const { id, name, host } = vm
  // A reachable host deletes the VM itself, and then nothing of it is left.
  const isRuntimeLost = isOfProgram(specOf(vm)) && showVm(context, vm).state === 'unknown'
  const lacksVolumes = volumesOf(vm).length > 0 && showVm(context, vm).lacksDisks !== undefined
  const force = call.params.force && (isHostLost(context, host) || isRuntimeLost || lacksVolumes)
  if (lacksVolumes && !force) {
    const why = `the disks of ${name} are missing on its host, so its volumes cannot be stored`
    return call.done(failed({ code: 'USAGE', why, next: 'restore it first, or add --force to give them up' }))
  }
  if (force) return deleteByForce(context, vm, call)
  const refused = whyStranded(context, vm)
  if (refused !== undefined) return call.done(failed(refused))
  context.agreement.proposeSite({ kind: 'vm-delete', vm: id }, (outcome) => {
    if (!outcome.ok) return call.done(outcome)
    untilGone(context, vm, call)
  })
}

function deleteByForce(context: Context, vm: SiteVm, { done }: CallOfCb<'vm.delete'>): void {
  const { id, name } = vm
  cancelForLostSourceCb(context, vm, (freed) => {
    if (!freed.ok) return done(freed)
    context.agreement.proposeSite({ kind: 'vm-delete', vm: id, force: true }, (outcome) =>
      done(outcome.ok ? ok({ id, name, waitsFor: '' }) : outcome),
    )
  })
}

/** A VM that is marked for deletion no longer fails over, and its volumes are to outlive it. */
function whyStranded(context: Context, vm: SiteVm): Failure | undefined {
  const standby = standbyOf(vm)
  const held = volumesOf(vm).find(({ volume }) => !recordNamed(context.agreement.site.state, volume))
  if (vm.deleting || held === undefined || standby === undefined) return undefined
  if (!strandedAt(context, standby).some(({ id }) => id === vm.id)) return undefined
  const name = `${context.config.identity.siteName}/${vm.name}`
  return { code: 'VOLUME_STRANDED', volume: held.volume, vm: name, standby: uniqueNameOf(context, standby) }
}

function untilGone(context: Context, { id, name }: SiteVm, call: CallOfCb<'vm.delete'>): void {
  const { site } = context.agreement
  const hasEnded = (): boolean =>
    site.state.vms[id] === undefined || isHostLost(context, site.state.vms[id].host)
  const answer = (isOver: boolean): void => {
    const vm = site.state.vms[id]
    if (vm === undefined) return call.done(ok({ id, name, waitsFor: '' }))
    if (isOver && call.params.force) return propose(context, vm, call)
    if (isOver) return call.done(ok({ id, name, ...namingPeers(context, { waitsFor: vm.host }) }))
    const view = showVm(context, vm)
    const next = `godwit vm show ${view.site}/${name}; the deletion is recorded, and its host goes on with it${view.why && `: ${view.why}`}`
    call.done(failed({ code: 'TIMEOUT', what: `the deletion of ${name}`, afterMs: SETTLE_MS, next }))
  }
  until(context.ports.clock, SETTLE_MS, hasEnded, answer, POLL_MS)
}
