/**
 * Answers whether a standby could start its VM now, without any other peer. It runs the checks of a start
 * (../moves/start-here.ts), and gets the inputs of a start while the VM's host still answers: the user data with its
 * secrets, the UEFI variables, and the images of pending changes. It checks these inputs and the files of its copy
 * repeatedly, because each can be lost later.
 */
import { type DiskState, imagesOf } from '../../../protocols/disk-state.ts'
import type { VmId } from '../../../protocols/ids.ts'
import { UNPROTECTED_WHY_MAX } from '../../../protocols/limits.ts'
import { type Outcome, refuse } from '../../../protocols/outcome.ts'
import { spelled, type Words } from '../../../protocols/wording/phrases.ts'
import { shortened } from '../../base/text.ts'
import { attempt, cancellable, poll, type Routine, waitFor } from '../../base/routine.ts'
import { ask } from '../../toolkit/ask.ts'
import { memory } from '../../toolkit/feature.ts'
import { networkOf } from './pairing/readiness.ts'
import { imagesToStart } from '../../placement/start-needs.ts'
import { whyPortTaken } from '../../placement/taken-ports.ts'
import { heldBy } from '../../state/inventory.ts'
import { standbyOf } from '../../state/pair-status.ts'
import type { SiteVm } from '../../state/site.ts'
import { specOf } from '../../vm/spec/stored-spec.ts'
import { whyNoStartHere } from '../moves/start-here.ts'
import type { Context, Handlers } from './context.ts'
import type { Reason } from '../../../protocols/causes.ts'
import { reasonOf } from '../../base/reasons.ts'

/**
 * The time that a request waits for the user data and images that a standby needs to start a VM, well within the
 * request's timeout. A download that is faster than this does not disarm the VM.
 */
const ANSWER_MS = 1_000
/**
 * How long a standby without a copy watches for the end of its role, at which it deletes the VM's user data. Data that
 * is left after this is deleted at the peer's next start.
 */
const FIRST_COPY_MS = 24 * 3_600_000
const LOOK_MS = 250
/** The pause before a standby checks again that it still has the user data and images that a VM's start needs. */
const RECHECK_MS = 5_000

/**
 * The state of fetching one VM's start inputs. `of` identifies the inputs, and `outcome` is the result of the last
 * attempt.
 */
type Supply = {
  readonly of: string
  readonly cancellation: AbortController
  /** The time at which the next attempt may begin. It is Infinity during an attempt. */
  dueMs: number
  hasUserData?: boolean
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
    const isListening = params.network === networkOf(ports)
    const lacks = (yield* whyNoStartHere(context, vm, isListening)) ?? whyNotBoth(context, vm)
    const fault = outcome?.ok === false ? reasonOf(outcome.failure) : undefined
    return {
      ...(fault && { fault: sentenceFor(fault), cause: fault.cause }),
      ...(lacks && { lacks: sentenceFor(lacks), cause: lacks.cause }),
      isFetching: outcome === undefined,
    }
  },
} satisfies Handlers

/** Returns a reason's sentence at a length that all peers of the site accept in an answer. */
export const sentenceFor = ({ why }: Reason<Words>): string => shortened(spelled(why), UNPROTECTED_WHY_MAX)

/**
 * Returns a port conflict with an older VM that this standby would take over too. Two VMs of one host can share a port
 * while the change of one VM waits for its next start. The older VM keeps its automatic failover.
 */
function whyNotBoth({ agreement, config }: Context, vm: SiteVm): Reason | undefined {
  const older = heldBy(agreement.site.state, config.identity.peer).copies.filter(
    (other) => other.id < vm.id && specOf(other).failover !== 'manual',
  )
  return whyPortTaken(vm, vm.host, older)
}

function isStandby({ agreement, config, vms }: Context, id: VmId): boolean {
  const vm = agreement.site.state.vms[id]
  // This host acts as standby only once its own earlier grant has ended, because that end deletes the VM's user data.
  return vm !== undefined && standbyOf(vm) === config.identity.peer && vms.grantOf(id) === undefined
}

/**
 * Returns the state of fetching a VM's start inputs. A new attempt begins if the inputs have changed, the last attempt
 * has failed, or its result is old.
 */
function supplyFor(context: Context, vm: SiteVm, userData: string | undefined): Supply {
  const { clock } = context.ports
  const { copies } = context.pairs
  const supplies = suppliesAt(context)
  const copy = copies.of(vm.id)
  // No images are fetched before the VM's synchronous copy exists, because making the copy downloads the images of its
  // disks.
  const images =
    copy === undefined ? [] : [...imagesToStart(vm, copy.point.disks), copy.point.variables ?? []].flat()
  const of = JSON.stringify([vm.epoch, copy?.id, imagesOf(images), userData, specOf(vm).project])
  for (const [id, each] of supplies)
    if (id === vm.id ? each.of !== of : !isStandby(context, id)) {
      supplies.delete(id)
      each.cancellation.abort()
    }
  const supply = supplies.get(vm.id) ?? { of, cancellation: new AbortController(), dueMs: 0 }
  supplies.set(vm.id, supply)
  if (clock.nowMs() < supply.dueMs) return supply
  function* supplyAll(): Routine {
    const { check } = copies
    if (userData !== undefined) yield* supplyUserData(context, vm, supply)
    if (images.length > 0) yield* supplyImages(context, vm, supply, images)
    if (copy !== undefined && check !== undefined) yield* waitFor((done) => check(vm.id, done))
  }
  supply.dueMs = Infinity
  context.bugs.runner('pair.prepare').run(supplyAll(), (outcome) => {
    supply.outcome = outcome
    supply.dueMs = outcome.ok ? clock.nowMs() + RECHECK_MS : 0
  })
  return supply
}

/**
 * Fetches and stores a VM's user data, which makes this host a recipient of its secrets. It then opens the secrets with
 * the same call as a start, to prove that they work.
 */
function* supplyUserData(context: Context, vm: SiteVm, supply: Supply): Routine {
  const { ports, secrets } = context
  const read = (): Routine<string | undefined> => waitFor((done) => ports.userData.get(vm.id, done))
  const stored = yield* attempt(read())
  if (supply.hasUserData !== true || !stored.ok || stored.value === undefined) {
    const { userData } = yield* ask(context, vm.host, 'vm.user-data', { name: vm.id })
    if (!isStandby(context, vm.id)) return
    yield* waitFor((done) => ports.userData.put(vm.id, userData, done))
    supply.hasUserData = true
    context.bugs.runner('pair.prepare').run(deleteUnlessCopied(context, vm.id))
  }
  const text = (yield* read()) ?? ''
  yield* waitFor((done) => secrets.fill(vm.id, specOf(vm), text, done))
}

/** Downloads the images that are not known to be whole on this host. */
function* supplyImages(context: Context, vm: SiteVm, supply: Supply, needed: DiskState): Routine {
  const { signal } = supply.cancellation
  const held = yield* context.retention.held.list(imagesOf(needed))
  const images = needed.filter(({ image }) => held.get(image)?.missing !== 0)
  if (images.length === 0 || signal.aborted) return
  // An image that was whole and has been damaged turns off the VM's automatic takeover for as long as its download
  // takes.
  const isDamaged = images.some(({ image }) => held.has(image))
  if (isDamaged && supply.outcome?.ok === true) delete supply.outcome
  yield* cancellable(signal, (done) => context.pull({ images, holders: [vm.host] }, () => {}, done))
}

/**
 * Deletes a VM's user data if this host stops being the standby before it has a synchronous copy of the VM's disks.
 * Otherwise the user data is deleted together with the copy.
 */
function* deleteUnlessCopied(context: Context, id: VmId): Routine {
  const { agreement, config, pairs, ports, vms } = context
  const hasCopy = (): boolean => pairs.copies.of(id) !== undefined
  yield* poll(FIRST_COPY_MS, () => hasCopy() || !isStandby(context, id), LOOK_MS)
  const vm = agreement.site.state.vms[id]
  const isComing = [vm?.host, vm?.move?.host].includes(config.identity.peer)
  if (!hasCopy() && !isStandby(context, id) && !isComing && vms.grantOf(id) === undefined)
    yield* waitFor((done) => ports.userData.remove(id, done))
}
