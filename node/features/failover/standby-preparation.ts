/**
 * A standby gets what a start needs while the VM's host still answers: the images of changes that wait, and the user data with its secrets.
 */
import { imagesOf } from '../../../protocols/disk-state.ts'
import { describeFailure } from '../../../protocols/errors.ts'
import type { VmId } from '../../../protocols/ids.ts'
import { UNPROTECTED_WHY_MAX } from '../../../protocols/limits.ts'
import { type Outcome, refuse } from '../../../protocols/outcome.ts'
import { spelled } from '../../../protocols/phrases.ts'
import { shortened } from '../../base/text.ts'
import { cancellable, poll, type Routine, waitFor } from '../../base/routine.ts'
import { ask } from '../../toolkit/ask.ts'
import { memory } from '../../toolkit/feature.ts'
import { networkOf } from './pairing/readiness.ts'
import { imagesToStart } from '../../placement/start-needs.ts'
import { whyPortTaken } from '../../placement/taken-ports.ts'
import { heldBy } from '../../state/inventory.ts'
import { standbyOf } from '../../state/pair-status.ts'
import type { SiteVm } from '../../state/site.ts'
import { specOf } from '../../vm/stored-spec.ts'
import { whyNoStartHere } from '../moves/start-here.ts'
import type { Context, Handlers } from './context.ts'

/** What takes less than this to fetch does not disarm the VM. Well within the timeout of a request. */
const ANSWER_MS = 1_000
/** User data that is left after this is deleted at the peer's next start. */
const FIRST_COPY_MS = 24 * 3_600_000
const LOOK_MS = 250

/** `of` names what is fetched. `outcome` is that of the last attempt. */
type Supply = {
  readonly of: string
  readonly cancellation: AbortController
  isBusy: boolean
  outcome?: Outcome<void>
}

const suppliesAt = memory(() => new Map<VmId, Supply>())

export const STANDBY_PREPARATION = {
  *'pair.prepare'(context, { params }) {
    const { agreement, ports } = context
    const vm = agreement.site.state.vms[params.vm]
    if (vm === undefined || !isStandby(context, vm.id))
      refuse({ code: 'NOT_FOUND', what: 'synchronous copy', name: params.vm })
    const supply = supplyFor(context, vm, params.userData)
    const outcome = yield* poll(ANSWER_MS, () => supply.outcome)
    const lacks =
      spelled(whyNoStartHere(context, vm, params.network === networkOf(ports))) ?? whyNotBoth(context, vm)
    const fault = outcome?.ok === false ? describeFailure(outcome.failure) : undefined
    return {
      ...(lacks && { lacks: shortened(lacks, UNPROTECTED_WHY_MAX) }),
      ...(fault && { fault: shortened(fault, UNPROTECTED_WHY_MAX) }),
      isFetching: outcome === undefined,
    }
  },
} satisfies Handlers

/** Two VMs of one host can have the same port while the change of one waits for its next start. The older one stays armed. */
function whyNotBoth({ agreement, config }: Context, vm: SiteVm): string | undefined {
  const older = heldBy(agreement.site.state, config.identity.peer).copies.filter(
    (other) => other.id < vm.id && specOf(other).failover === 'automatic',
  )
  return whyPortTaken(vm, vm.host, older)
}

function isStandby({ agreement, config, vms }: Context, id: VmId): boolean {
  const vm = agreement.site.state.vms[id]
  // The end of an earlier grant deletes the VM's user data.
  return vm !== undefined && standbyOf(vm) === config.identity.peer && vms.grantOf(id) === undefined
}

/** Begins to fetch when the needs have changed, or the last attempt has failed. */
function supplyFor(context: Context, vm: SiteVm, userData: string | undefined): Supply {
  const supplies = suppliesAt(context)
  const copy = context.pairs.copies.of(vm.id)
  // A standby copy that is still to be made brings the images of its own disks.
  const images = copy === undefined ? [] : imagesToStart(vm, copy.point.disks)
  const of = JSON.stringify([vm.epoch, copy?.id, imagesOf(images), userData, specOf(vm).project])
  for (const [id, each] of supplies)
    if (id === vm.id ? each.of !== of : !isStandby(context, id)) {
      supplies.delete(id)
      each.cancellation.abort()
    }
  const supply = supplies.get(vm.id) ?? { of, cancellation: new AbortController(), isBusy: false }
  supplies.set(vm.id, supply)
  if (supply.isBusy || supply.outcome?.ok === true) return supply
  function* fetchAll({ signal }: AbortController): Routine {
    if (userData !== undefined) yield* fetchUserData(context, vm)
    if (images.length === 0 || signal.aborted) return
    yield* cancellable(signal, (done) => context.pull({ images, holders: [vm.host] }, () => {}, done))
  }
  supply.isBusy = true
  context.bugs.runner('pair.prepare').run(fetchAll(supply.cancellation), (outcome) => {
    supply.outcome = outcome
    supply.isBusy = false
  })
  return supply
}

/** Storing it makes this host a recipient of its secrets, which the last step proves. */
function* fetchUserData(context: Context, vm: SiteVm): Routine {
  const { ports, secrets } = context
  const { userData } = yield* ask(context, vm.host, 'vm.user-data', { name: vm.id })
  if (!isStandby(context, vm.id)) return
  yield* waitFor((done) => ports.userData.put(vm.id, userData, done))
  context.bugs.runner('pair.prepare').run(deleteUnlessCopied(context, vm.id))
  yield* waitFor((done) => secrets.fill(vm.id, specOf(vm), userData, done))
}

/** The user data goes with the copy, but this host may cease to be the standby before it has one. */
function* deleteUnlessCopied(context: Context, id: VmId): Routine {
  const { agreement, config, pairs, ports, vms } = context
  const hasCopy = (): boolean => pairs.copies.of(id) !== undefined
  yield* poll(FIRST_COPY_MS, () => hasCopy() || !isStandby(context, id), LOOK_MS)
  const vm = agreement.site.state.vms[id]
  const isComing = [vm?.host, vm?.move?.host].includes(config.identity.peer)
  if (!hasCopy() && !isStandby(context, id) && !isComing && vms.grantOf(id) === undefined)
    yield* waitFor((done) => ports.userData.remove(id, done))
}
