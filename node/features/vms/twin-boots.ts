/**
 * Takes back the start of a VM that a booting host has started beside its twin, such as the original of a fork. A host
 * starts its VMs before it has heard from any peer, because it may be cut off. So it asks afterwards, for TWIN_BOOT_MS:
 *
 *   the twin                                     this host's VM
 *   is on no host that answers                   runs on
 *   runs, or was started by a command            is stopped, as by `vm stop --kill`
 *   was also just started by its booting host    is stopped if it is the older VM, which the other was made to replace
 *
 * Invariant: of two such twins exactly one is stopped. A guest that already ran when its peer started is never stopped.
 */
import type { VmId } from '../../../protocols/ids.ts'
import { type Routine, sleep } from '../../base/routine.ts'
import type { Answer } from '../../rpc/operations.ts'
import { memory } from '../../toolkit/feature.ts'
import type { Loop } from '../../toolkit/loops.ts'
import { askHosts, hasTwin, justBooted } from '../../toolkit/machine-claims.ts'
import { isCreatedAfter, isSameMachine } from '../../vm/twins.ts'
import { wantedNow } from './list.ts'
import { recordWanted } from './without-majority.ts'
import type { Context } from './context.ts'

/** The VMs whose check is in progress. Such a VM may still be stopped, even if TWIN_BOOT_MS has just passed. */
const checkedAt = memory(() => new Set<VmId>())
const ASK_AGAIN_MS = 1_000

export const TWIN_BOOTS: Loop<Context> = {
  name: 'twin-boots',
  on: 'every-peer',
  due: (context) => justBooted(context).filter((vm) => hasTwin(context, vm)),
  delayMs: 0,
  retryMs: ASK_AGAIN_MS,
  *run(context, vm) {
    checkedAt(context).add(vm)
    try {
      yield* stopBesideTwin(context, vm)
    } finally {
      checkedAt(context).delete(vm)
    }
    yield* sleep(ASK_AGAIN_MS)
  },
}

function* stopBesideTwin(context: Context, id: VmId): Routine {
  const twins = (yield* askHosts(context, id)).flatMap((answer) => answer.twins ?? [])
  const twin = twins.find((each) => !each.mayYield || isCreatedAfter(each.id, id))
  const vm = context.agreement.site.state.vms[id]
  if (twin === undefined || vm === undefined || !context.vms.autostarted().includes(id)) return
  yield* recordWanted(context, vm, { wanted: 'stopped', kill: true })
  context.vms.resetFailures(id)
  context.ports.events.record('vm-twin-runs', { vm: id, name: vm.name, twin: twin.name })
}

/** Returns the twins of a VM that run on this host, and are meant to. */
export function twinsHere(context: Context, of: VmId): NonNullable<Answer<'vm.claimed'>['twins']> {
  const { agreement, config, vms } = context
  return Object.values(agreement.site.state.vms)
    .filter(({ id }) => id !== of && isSameMachine(id, of) && vms.hasGuest(id))
    .filter((vm) => vm.host === config.identity.peer && wantedNow(context, vm) === 'running')
    .map(({ id, name }) => ({
      id,
      name: `${config.identity.siteName}/${name}`,
      mayYield: justBooted(context).includes(id) || checkedAt(context).has(id),
    }))
}
