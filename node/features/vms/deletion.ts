/**
 * Handles `vm delete`: the site's log marks the VM as being deleted, its host ends the guest, and the log then drops
 * the VM. The answer waits for all of that, and with --purge also for the site's hosts to delete the VM's data.
 */
import type { Failure } from '../../../protocols/errors.ts'
import type { VmId } from '../../../protocols/ids.ts'
import { refuse, refuseIf } from '../../../protocols/outcome.ts'
import { attempt, parallel, type Routine } from '../../base/routine.ts'
import type { VmView } from '../../rpc/views.ts'
import { deletedVm, isLocked } from '../../state/deletions.ts'
import { standbyOf } from '../../state/pair-status.ts'
import { isWitness, type SiteVm, tombstoneOf } from '../../state/site.ts'
import { recordNamed, volumesOf } from '../../state/volumes.ts'
import { ask } from '../../toolkit/ask.ts'
import { atSite, SETTLE_MS } from '../../toolkit/forwarding.ts'
import { changeSite, proposeSite, tryToCatchUp } from '../../toolkit/logs.ts'
import { isHostLost, namingPeers, uniqueNameOf } from '../../toolkit/lookup.ts'
import { isOfProgram } from '../../vm/runtimes.ts'
import { specOf } from '../../vm/spec/stored-spec.ts'
import { cancelForLostSource, strandedAt } from './lost-source.ts'
import { showVm } from './list.ts'
import type { Context, Handlers } from './context.ts'

/** The longest pause of the wait for a deletion, during which the host may also fall silent. */
const LOOK_MS = 100
/** The wait for a host to delete the data of a purged VM. A slower host goes on by itself. */
const SWEEP_MS = 20_000
/** The wait for the mesh's log to drop a deleted VM's rules. A site that is cut off tells the mesh later. */
const UNTIE_MS = 2_000

export const VM_DELETION = {
  *'vm.delete'(context, call) {
    const { agreement } = context
    let vm = yield* atSite(context, call)
    const purge = call.params.purge === true && { purge: true }
    const unlocked = isLocked(vm) && isMadeAnew(context, vm) && { ignoresLock: true }
    if (!unlocked) refuseIf(whyLocked(vm))
    // With --force, the loop checks again after the wait, so that the deletion is forced if the host was lost
    // meanwhile.
    while (!(call.params.force && needsForce(context, vm))) {
      const { id, name } = vm
      refuseIf(whyVolumesLost(context, vm) ?? whyStranded(context, vm))
      yield* proposeSite(context, { kind: 'vm-delete', vm: id, ...purge })
      const isOver = yield* context.changes.until(SETTLE_MS, () => isGoneOrLost(context, id), LOOK_MS)
      const left = agreement.site.state.vms[id]
      if (left === undefined) return yield* ended(context, vm)
      if (!isOver) refuse(timeoutOf(name, showVm(context, left)))
      if (!call.params.force) return { id, name, ...namingPeers(context, { waitsFor: left.host }) }
      vm = left
    }
    yield* cancelForLostSource(context, vm)
    yield* proposeSite(context, { kind: 'vm-delete', vm: vm.id, force: true, ...purge, ...unlocked })
    if (purge) yield* tryToCatchUp(context, 'site')
    return yield* ended(context, vm)
  },

  /** Makes the checks of `vm.delete`. It is a request of its own, so that viewers may ask it. */
  *'vm.delete.plan'(context, call) {
    const vm = yield* atSite(context, call)
    refuseIf(whyLocked(vm))
    const force = call.params.force && needsForce(context, vm)
    if (!force) refuseIf(whyVolumesLost(context, vm) ?? whyStranded(context, vm))
    // A forced deletion first cancels the VM's move, which a rehearsal cannot do.
    if (!force || vm.move === undefined)
      yield* changeSite(context, { kind: 'vm-delete', vm: vm.id, ...(force && { force }) }, true)
    const waits = !force && isHostLost(context, vm.host) && namingPeers(context, { waitsFor: vm.host })
    return { id: vm.id, name: vm.name, ...waits }
  },
} satisfies Handlers

function* ended(context: Context, { id, name }: SiteVm) {
  const { mesh, site } = context.agreement
  // Until the site's leader has told the mesh, the VM's rules by site would still keep a new VM from its place.
  yield* context.changes.until(UNTIE_MS, () => mesh.state.tied?.[id] === undefined, LOOK_MS)
  const { state } = site
  const swept = tombstoneOf(state, id)?.isPurged === true && (yield* sweepSite(context, id))
  return { id, name, waitsFor: '', ...(deletedVm(state, id) && { isKept: true }), ...swept }
}

/** Has the site's hosts delete what they have of a purged VM now. `purgesLater` names those that have not confirmed it. */
export function* sweepSite(context: Context, name: VmId): Routine<{ purgesLater?: string[] }> {
  const hosts = Object.values(context.agreement.site.state.hosts).filter((host) => !isWitness(host))
  const late = yield* parallel(hosts, function* ({ id }) {
    if (isHostLost(context, id)) return uniqueNameOf(context, id)
    const swept = yield* attempt(ask(context, id, 'deleted.sweep', { name }, { timeoutMs: SWEEP_MS }))
    return swept.ok && swept.value.isDone ? [] : uniqueNameOf(context, id)
  })
  return late.flat().length === 0 ? {} : { purgesLater: late.flat() }
}

/** Whether a spare has replaced the VM's host, and the operator has agreed that its fleet creates the VM again. */
const isMadeAnew = ({ agreement }: Context, { host, id }: SiteVm): boolean =>
  Object.values(agreement.mesh.state.spares ?? {}).some(
    (spare) => spare.peer !== undefined && spare.host === host && spare.anew.includes(id),
  )

/** The log refuses a locked VM too, but a forced deletion would cancel the VM's move before that. */
const whyLocked = (vm: SiteVm): Failure | undefined =>
  isLocked(vm) && !vm.deleting ? { code: 'VM_LOCKED', vm: vm.name } : undefined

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
