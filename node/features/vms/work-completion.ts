/**
 * Ends the records of unfinished work (node/reconcile/pending-work.ts). No record ends because time has passed.
 *
 *   disks      the log has applied or withdrawn the proposal, and the grant of a VM of this host refers to the images
 *   drill      the log has applied or withdrawn the proposal, and the VM is deleted
 *   addresses  the log has withdrawn the proposal, which frees the addresses that no VM has got
 *   shutdown   the guest is known to have ended
 */
import type { Routine } from '../../base/routine.ts'
import { keyOf, type Proposal, type Work } from '../../reconcile/pending-work.ts'
import type { SiteVm } from '../../state/site.ts'
import { askHere } from '../../toolkit/ask.ts'
import { catchUp, proposeSite } from '../../toolkit/logs.ts'
import type { Loop } from '../../toolkit/loops.ts'
import type { Context } from './context.ts'

export const WORK_COMPLETION: Loop<Context> = {
  name: 'pending-work',
  on: 'every-peer',
  due: (context) => dueWork(context).map(keyOf),
  delayMs: 0,
  retryMs: 5_000,
  *run(context, key) {
    const work = dueWork(context).find((each) => keyOf(each) === key) as Work
    if (work.kind === 'addresses') yield* proposeSite(context, { kind: 'origin-withdraw', id: work.origin })
    else if (work.kind !== 'shutdown') yield* settle(context, work)
    if (awaitsHost(context, work)) return
    context.vms.pendingWork.end(work)
    // Images whose deletion has waited for this record of unfinished work to end are deleted now.
    context.retention.discard([])
  },
}

const dueWork = (context: Context): Work[] =>
  context.vms.pendingWork.released().filter((work) => !awaitsHost(context, work))

/** Whether a record of unfinished work waits for the end of a guest, or for the write of a VM's grant. */
function awaitsHost({ agreement, config, vms }: Context, work: Work): boolean {
  if (work.kind === 'drill' || work.kind === 'addresses') return false
  if (work.kind === 'shutdown') return vms.hasGuest(work.vm) || vms.view(work.vm)?.state === 'unknown'
  return Object.values(agreement.site.state.vms).some(
    ({ host, id, origin }) =>
      origin?.id === work.origin &&
      host === config.identity.peer &&
      vms.grantOf(id)?.origin?.id !== work.origin,
  )
}

/**
 * Makes the site's log apply or withdraw a proposal, and deletes the VM if it belongs to a drill (a test restore of a
 * backup).
 */
function* settle(context: Context, { kind, name, origin }: Proposal): Routine {
  const { site } = context.agreement
  const findVm = (): SiteVm | undefined => Object.values(site.state.vms).find((vm) => vm.name === name)
  if (findVm()?.origin?.id !== origin) {
    yield* proposeSite(context, { kind: 'origin-withdraw', id: origin })
    yield* catchUp(context, 'site')
  }
  const vm = findVm()
  if (kind === 'drill' && vm !== undefined)
    yield* askHere(context, 'vm.delete', { name: vm.id, force: false, purge: true })
}
