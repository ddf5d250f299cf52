/** Handles `site release`, which ends the hold of the VMs that a restore into a new mesh has left off, and of their fleets. */
import type { VmId } from '../../../protocols/ids.ts'
import type { Routine } from '../../base/routine.ts'
import { stopOrder } from '../../reconcile/stop-order.ts'
import { placedIn } from '../../state/fleets/fleet-vms.ts'
import { askHere } from '../../toolkit/ask.ts'
import { catchUp, proposeSite } from '../../toolkit/logs.ts'
import { isHeldAndUnfit, wantedAtRelease } from '../../vm/restore-bars.ts'
import { specOf } from '../../vm/spec/stored-spec.ts'
import type { Context, Handlers } from './context.ts'
import { byHand, carryOut, toRestore } from './part.ts'

export const SITE_RELEASE = {
  *'site.release'(context, { params: { dryRun } }) {
    yield* catchUp(context, 'site')
    const { state } = context.agreement.site
    const held = Object.values(state.vms).flatMap((vm) => {
      const { barred, dependsOn } = specOf(vm)
      const wanted = wantedAtRelease(barred)
      return wanted === undefined ? [] : { id: vm.id, name: vm.name, dependsOn, wanted }
    })
    const fleets = Object.values(state.fleets ?? {}).filter(
      (fleet) =>
        fleet.head.isHeld && placedIn(state, fleet).some(({ vm }) => held.some(({ id }) => id === vm.id)),
    )
    const steps = [
      ...stopOrder(held)
        .toReversed()
        .flat()
        .map(({ id, name, wanted }) =>
          toRestore('vm', name, wanted === 'stopped' ? 'it was stopped, and stays so' : '', () =>
            unbar(context, id, wanted === 'running'),
          ),
        ),
      ...fleets.map(({ name }) =>
        toRestore('fleet', name, '', function* () {
          yield* askHere(context, 'fleet.order', { name, order: 'resume', dryRun: false })
        }),
      ),
    ]
    const skipped = Object.values(state.vms).flatMap((vm) => {
      const { barred } = specOf(vm)
      return isHeldAndUnfit(barred)
        ? byHand(
            'vm',
            vm.name,
            `it stays off: ${barred}; godwit site restore with the owner's key says what it lacks`,
          )
        : []
    })
    const results = dryRun ? steps.map(({ run: _run, ...step }) => step) : yield* carryOut(steps)
    return [...results, ...skipped]
  },
} satisfies Handlers

/** Lifts a VM's bar, and starts the VM if it is to run. Returns a note if the start has to wait. */
export function* unbar(context: Context, id: VmId, starts: boolean): Routine<string | undefined> {
  const { site } = context.agreement
  yield* askHere(context, 'vm.set', { name: id, changes: { barred: null }, dryRun: false })
  const vm = site.state.vms[id]
  if (!starts || vm === undefined) return undefined
  const awaited = Object.values(site.state.vms).find(
    (each) => specOf(vm).dependsOn.includes(each.name) && each.wanted !== 'running' && !specOf(each).barred,
  )
  // `vm.start` would wait in vain for a VM whose dependency is off.
  if (awaited === undefined) yield* askHere(context, 'vm.start', { name: id, force: false })
  else yield* proposeSite(context, { kind: 'vm-want', vm: id, wanted: 'running', kill: false })
  return awaited && `it starts when ${awaited.name} runs`
}
