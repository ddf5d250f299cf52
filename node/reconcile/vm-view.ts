/** Computes the state that this host reports for one of its VMs. The functions are pure. */
import { compareEpochs, type Epoch } from '../../protocols/epoch.ts'
import { describeFailure, type Failure } from '../../protocols/errors.ts'
import type { VmId } from '../../protocols/ids.ts'
import { agreedSpec } from '../state/vm-spec.ts'
import { whyBarred } from '../vm/barred.ts'
import { DELETION_LOST, PASSED_ON, DISKS_LOST } from '../vm/disk-state.ts'
import { specOf } from '../vm/stored-spec.ts'
import type { VmMarks } from '../vm/vm-marks.ts'
import type { GuestSearch } from './guest-search.ts'
import { hasGivenUp, hasSpec, type LocalState, type LocalVm, pauseOf, stateOf } from './local-vm.ts'
import type { Operation } from './plan.ts'
import type { Steps } from './steps.ts'
import type { Dependencies } from './wanted-state.ts'

/** A VM as its host reports it. If `slow` is set, `why` names the slow step. */
export type LocalView = VmMarks & {
  readonly state: LocalState | 'unknown'
  readonly why: string
  readonly epoch: Epoch | undefined
}

type Sources = {
  readonly deps: Dependencies
  readonly search: Pick<GuestSearch, 'whyUnknown'>
  readonly steps: Pick<Steps, 'isLate' | 'slowOf' | 'workOf'>
  plan(local: LocalVm): Operation
}

export function viewOf(vm: VmId, local: LocalVm | undefined, sources: Sources): LocalView | undefined {
  const { deps, search, steps } = sources
  const unknown = search.whyUnknown(vm)
  if (unknown !== undefined) return { state: 'unknown', why: unknown, epoch: local?.grant?.epoch, slow: true }
  const slow = steps.slowOf(vm)
  const epoch = local?.grant?.epoch ?? local?.machine?.epoch
  if (local === undefined || (epoch === undefined && slow === undefined)) return viewUnproven(vm, local, deps)
  const state = stateOf(local)
  const marks = { ...marksOfGuest(local), ...deps.protectionOf(vm) }
  if (slow !== undefined) {
    // A start that is past its deadline may still produce a guest, so the VM does not count as stopped.
    const mayStart = state === 'stopped' && steps.isLate(vm, 'guests.start')
    return { state: mayStart ? 'failed' : state, why: slow, epoch, slow: true, ...marks }
  }
  const why =
    deps.blocked() ?? steps.workOf(vm) ?? (sources.plan(local).why || pauseOf(local) || barOf(local))
  // A VM that is being deleted can neither be restored nor fail over, so its recovery points and its copy are not
  // reported as remedies.
  if (why === DISKS_LOST && local.grant?.deleting === true)
    return { state, why, epoch, lacksDisks: { hasPoint: false } }
  if (why === DISKS_LOST)
    return {
      state: local.grant?.wanted === 'running' ? 'failed' : state,
      why,
      epoch,
      ...marks,
      lacksDisks: { hasPoint: deps.hasPoint(vm) },
    }
  return {
    // A start that keeps failing is shown as failed, because sampled reports could otherwise always catch it as
    // starting. A single failure, such as a crash, does not count.
    state: state === 'starting' && local.failures > 1 ? 'failed' : state,
    why: local.failure === undefined ? why : reasonOf(local.failure),
    epoch,
    ...marks,
  }
}

/** Returns the view of a VM that the site's log places here, although this host may not take a grant for it. */
function viewUnproven(vm: VmId, local: LocalVm | undefined, deps: Dependencies): LocalView | undefined {
  const record = deps.recordOf(vm)
  if (record?.host !== deps.self) return undefined
  const isPassedOn = !record.deleting && local !== undefined && hasGivenUp(local, record.epoch)
  if (isPassedOn && compareEpochs(deps.endedUnder(vm) ?? record.epoch, record.epoch) > 0)
    return { state: 'stopped', why: 'it has left this site', epoch: undefined }
  if (isPassedOn && deps.isRecoveryComplete?.() === true)
    return { state: 'stopped', why: DELETION_LOST, epoch: undefined }
  const why = isPassedOn ? PASSED_ON : deps.unproven('site', record.epoch)
  return why ? { state: 'stopped', why, epoch: undefined } : undefined
}

const barOf = ({ grant }: LocalVm): string => (grant && whyBarred(specOf(grant))) ?? ''

function marksOfGuest({ grant, machine }: LocalVm): VmMarks {
  const marks = machine?.whyRoot === undefined ? {} : { asRoot: true }
  if (grant === undefined || !hasSpec(machine) || machine.spec === grant.spec) return marks
  const { cpus, memoryMiB } = agreedSpec(machine)
  const next = agreedSpec(grant)
  return cpus === next.cpus && memoryMiB === next.memoryMiB
    ? marks
    : { ...marks, runsWith: { cpus, memoryMiB } }
}

/** Describes a failure for display beside the VM's name. The full text of a hypervisor failure would repeat that name. */
const reasonOf = (failure: Failure): string =>
  failure.code === 'HYPERVISOR' ? failure.why : describeFailure(failure)
