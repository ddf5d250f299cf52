/** Computes the state that this host reports for one of its VMs. The functions are pure. */
import { compareEpochs, type Epoch } from '../../protocols/epoch.ts'
import type { VmId } from '../../protocols/ids.ts'
import type { Grant } from '../../storage/records.ts'
import { agreedSpec } from '../state/vm-spec.ts'
import { whyBarred } from '../vm/barred.ts'
import { isOfDrill } from '../vm/drill-vms.ts'
import { specOf } from '../vm/spec/stored-spec.ts'
import type { VmMarks } from '../vm/vm-marks.ts'
import type { GuestSearch } from './guest-search.ts'
import { hasGivenUp, hasSpec, type LocalState, type LocalVm, pauseOf, stateOf } from './local-vm.ts'
import type { Operation } from './plan.ts'
import type { Steps } from './steps.ts'
import type { Dependencies } from './wanted-state.ts'
import { type BareCode, because } from '../../protocols/causes.ts'
import { reasonBesideVm } from '../base/reasons.ts'
import { limitsOf } from '../vm/containers/container-limits.ts'
import type { VmSpec } from '../vm/spec/spec.ts'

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
  if (unknown !== undefined)
    return { state: 'unknown', ...because('other', unknown), epoch: local?.grant?.epoch, slow: true }
  const slow = steps.slowOf(vm)
  const epoch = local?.grant?.epoch ?? local?.machine?.epoch
  if (local === undefined || (epoch === undefined && slow === undefined)) return viewUnproven(vm, local, deps)
  const state = stateOf(local)
  const marks = { ...marksOfGuest(local), ...deps.marksOf(vm) }
  if (slow !== undefined) {
    // A start that is past its deadline may still produce a guest, so the VM does not count as stopped.
    const mayStart = state === 'stopped' && steps.isLate(vm, 'guests.start')
    return { state: mayStart ? 'failed' : state, ...slow, epoch, slow: true, ...marks }
  }
  const reason = reasonFor(local, sources)
  const areDisksLost = reason.cause?.code === 'disks-lost'
  // A VM that is being deleted can neither be restored nor fail over, so its recovery points and its copy are not
  // reported as remedies.
  if (areDisksLost && local.grant?.deleting === true)
    return { state, ...reason, epoch, lacksDisks: { hasPoint: false } }
  if (areDisksLost)
    return {
      state: local.grant?.wanted === 'running' ? 'failed' : state,
      ...reason,
      epoch,
      ...marks,
      lacksDisks: { hasPoint: deps.hasPoint(vm) },
    }
  return {
    // A start that keeps failing is shown as failed, because sampled reports could otherwise always catch it as
    // starting. A single failure, such as a crash, does not count.
    state: state === 'starting' && local.failures > 1 ? 'failed' : state,
    ...(local.failure === undefined ? reason : reasonBesideVm(local.failure)),
    epoch,
    ...marks,
  }
}

/** Returns the view of a VM that the site's log places here, although this host may not store a grant. */
function viewUnproven(vm: VmId, local: LocalVm | undefined, deps: Dependencies): LocalView | undefined {
  const record = deps.recordOf(vm)
  if (record?.host !== deps.self) return undefined
  const isPassedOn = !record.deleting && local !== undefined && hasGivenUp(local, record.epoch)
  const stopped = (code: BareCode, why: string): LocalView => ({
    state: 'stopped',
    ...because(code, why),
    epoch: undefined,
  })
  if (isPassedOn && compareEpochs(deps.endedUnder(vm) ?? record.epoch, record.epoch) > 0)
    return stopped('other', 'it has left this site')
  if (isPassedOn && deps.isRecoveryComplete?.() === true)
    return stopped('deletion-lost', 'no host has it: a recovery of the log has lost its deletion')
  if (isPassedOn)
    return stopped(
      'passed-on',
      'this host has passed it on, and the host that has it has not reported since a recovery',
    )
  const why = deps.unproven('site', record.epoch)
  return why ? stopped('maybe-elsewhere', why) : undefined
}

function reasonFor(local: LocalVm, sources: Sources): Pick<LocalView, 'cause' | 'why'> {
  const { grant, machine, vm } = local
  const busy = sources.deps.blocked() ?? sources.steps.workOf(vm)
  if (busy !== undefined) return because('other', busy)
  const { cause, why } = sources.plan(local)
  if (why !== '') return because(cause ?? 'other', why)
  if (machine?.paused !== undefined) return because({ code: 'paused', by: machine.paused }, pauseOf(local))
  // A VM that is in its desired state needs no advice for the operator, so its reports carry no `cause`.
  return { why: (grant && whyBarred(specOf(grant))?.why) ?? '' }
}

/** The VM of a drill is deleted within minutes, so nobody is advised to protect it. */
const isExpendable = (grant: Grant): boolean =>
  isOfDrill(grant) || (agreedSpec(grant) as { readonly expendable?: unknown }).expendable === true

function limitsMark(spec: VmSpec): VmMarks {
  const { cpus = 0, memoryMiB = 0 } = limitsOf(spec)
  return (spec.cpuLimit ?? spec.memoryLimit) === undefined ? {} : { limits: { cpus, memoryMiB } }
}

function marksOfGuest({ grant, machine }: LocalVm): VmMarks {
  const marks = {
    ...(machine?.whyRoot !== undefined && { asRoot: true }),
    ...(machine?.loopbackOpen && { loopbackOpen: machine.loopbackOpen }),
    ...(grant && isExpendable(grant) && { expendable: true }),
    ...(grant && limitsMark(specOf(hasSpec(machine) ? machine : grant))),
  }
  if (grant === undefined || !hasSpec(machine) || machine.spec === grant.spec) return marks
  const { cpus, memoryMiB } = agreedSpec(machine)
  const next = agreedSpec(grant)
  return cpus === next.cpus && memoryMiB === next.memoryMiB
    ? marks
    : { ...marks, runsWith: { cpus, memoryMiB } }
}
