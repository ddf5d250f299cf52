/**
 * Reconciles the VMs of this host: whenever something has changed, plan.ts compares each VM with what is wanted of it, and actions.ts
 * performs the result. What is wanted comes from the site's records. A host that boots cut off from its group uses its grants alone.
 *
 *     wanted-state.ts   what is wanted: grants and the input of the plan, from replicated records
 *     local-vm.ts       what is here: the state of one VM on this host
 *     plan.ts           the difference, as one operation
 *     actions.ts        performs it; grants.ts keeps its records on disk
 *     steps.ts          the deadline of each step; guest-search.ts that of the first one
 *     moving-guests.ts  what moves do to guests
 */
import type { Clock, Timer } from '../../protocols/clock.ts'
import { compareEpochs, type Epoch, printEpoch } from '../../protocols/epoch.ts'
import { describeFailure, type Failure } from '../../protocols/errors.ts'
import type { VmId } from '../../protocols/ids.ts'
import type { Outcome } from '../../protocols/outcome.ts'
import type { Events } from '../events/event-log.ts'
import type { Grant, HolderPromise } from '../../storage/records.ts'
import type { Store } from '../../storage/store.ts'
import type { VmMarks } from '../vm/vm-marks.ts'
import type { SiteVm } from '../state/site.ts'
import { agreedSpec } from '../state/vm-spec.ts'
import type { Disks } from '../drivers/disks.ts'
import type { GuestTransfer } from '../drivers/guest-transfer.ts'
import type { Hypervisor, Machine, MachineEvent } from '../drivers/hypervisor.ts'
import { specOf } from '../vm/stored-spec.ts'
import type { UserDataFiles } from '../vm/user-data-files.ts'
import { type ActionPorts, guestBegan, guestStarted, makeDisks, perform } from './actions.ts'
import { Grants, recover } from './grants.ts'
import { GuestSearch } from './guest-search.ts'
import {
  hasGivenUp,
  type LocalState,
  type LocalVm,
  newLocalVm,
  NO_FAILURES,
  pauseOf,
  promisedTo,
  setFailure,
  setFound,
  stateOf,
} from './local-vm.ts'
import { MovingGuests } from './moving-guests.ts'
import { type Operation, plan } from './plan.ts'
import { Power } from './power.ts'
import { type StepName, Steps } from './steps.ts'
import { awaitsOperator, grantFrom, type Dependencies, waitingSince, wantedOf } from './wanted-state.ts'

type Ports = {
  readonly clock: Clock
  readonly store: Store
  readonly hypervisor: Hypervisor
  readonly disks: Disks
  readonly userData: UserDataFiles
  readonly events: Events
  readonly guestTransfer?: GuestTransfer | undefined
}

/** For what changes without an event: back-offs that end, dependencies that start. */
const RECONCILE_MS = 1_000

/** With `slow`, `why` names the step. */
type LocalView = VmMarks & {
  readonly state: LocalState | 'unknown'
  readonly why: string
  readonly epoch: Epoch | undefined
}

export class Vms {
  readonly power: Power
  readonly moving: MovingGuests
  readonly #deps: Dependencies
  readonly #ports: Ports
  readonly #grants: Grants
  readonly #steps: Steps
  readonly #search: GuestSearch
  readonly #actionPorts: ActionPorts
  readonly #vms = new Map<VmId, LocalVm>()
  #timer: Timer | undefined
  #isStarted = false
  #stopped = false

  constructor(deps: Dependencies, given: Ports) {
    const steps = new Steps(given.clock, (vm, name, outcome) =>
      this.#returned(this.#local(vm), name, outcome),
    )
    const ports = {
      ...given,
      hypervisor: steps.timed('hypervisor', given.hypervisor),
      disks: steps.timed('disks', given.disks),
      userData: steps.timed('userData', given.userData),
    }
    this.#steps = steps
    this.#search = new GuestSearch(given.clock, given.hypervisor)
    this.#deps = deps
    this.#ports = ports
    this.#grants = new Grants({
      store: ports.store,
      write: (vm, ops, done) =>
        steps.run(vm, 'grants.write', (own) => ports.store.write(ops, true, own), done),
      events: ports.events,
      written: (local, outcome) => {
        if (outcome.ok) this.#advance(local)
        else this.#setFailure(local, outcome.failure)
      },
    })
    this.#actionPorts = { ...ports, deps, steps, grants: this.#grants, plan: (local) => this.#plan(local) }
    this.power = new Power({
      clock: ports.clock,
      hypervisor: ports.hypervisor,
      vms: () => [...this.#vms.values()],
      busyWith: (local) => this.#busyWith(local),
      search: () => this.#search.awaited,
      reconcile: () => this.reconcile(),
    })
    this.moving = new MovingGuests({
      ...ports,
      grants: this.#grants,
      local: (vm) => this.#local(vm),
      busyWith: (local) => this.#busyWith(local),
      awaitsOperator: (local) => awaitsOperator(local, deps),
      makeDisks: (local, done) => makeDisks(local, this.#actionPorts, this.#isOutdated(local), done),
    })
    recover(ports.store, (vm) => this.#local(vm))
    ports.hypervisor.onEvent((event) => {
      if (event.kind === 'exited') this.#guestEnded(event)
      else this.#guestChanged(event.machine)
    })
  }

  /** `done` once running guests are found and reconciled, or their search is overdue. `started` only once they are. */
  start(started: () => void, done: () => void): void {
    this.find(done, () => {
      this.#isStarted = true
      const repeat = (): void => {
        if (this.#stopped) return
        this.reconcile()
        this.#timer = this.#ports.clock.after(RECONCILE_MS, repeat)
      }
      repeat()
      started()
    })
  }

  /** Finds the guests that run already, without doing anything to them. `done` after `found`, or when the search is overdue. */
  find(done: () => void, found = (): void => {}): void {
    let isOverdue = false
    this.#search.start({
      overdue: (why) => {
        isOverdue = true
        this.#ports.events.record('guests-unknown', { peer: this.#deps.self, why })
        done()
      },
      found: (machines) => {
        for (const machine of machines) {
          setFound(this.#local(machine.vm), machine)
          const { vm, state, epoch } = machine
          this.#ports.events.record('vm-found', { ...this.#named(vm), state, epoch: printEpoch(epoch) })
        }
        found()
        if (isOverdue) this.#deps.changed()
        else done()
      },
    })
  }

  /** Guests go on. */
  stop(): void {
    this.#stopped = true
    this.#grants.stop()
    this.#steps.stop()
    this.#search.stop()
    this.#timer?.cancel()
  }

  reconcile(): void {
    if (!this.#isStarted || this.#stopped || this.#deps.blocked() !== undefined) return
    for (const record of this.#deps.placedHere()) {
      this.#updateGrant(record)
      this.#report(record)
    }
    for (const local of this.#vms.values()) {
      this.#checkPromise(local)
      if (local.operation === undefined) this.#grants.update(local)
    }
    for (const vm of [...this.#vms.keys()].toSorted()) this.#advance(this.#local(vm))
  }

  /** The next operation of each VM, for `vm plan`. */
  plans(): { vm: VmId; name: string; operation: Operation }[] {
    return [...this.#vms.values()].map((local) => ({
      vm: local.vm,
      name: local.grant?.name ?? local.vm,
      operation: this.#plan(local),
    }))
  }

  view(vm: VmId): LocalView | undefined {
    const local = this.#vms.get(vm)
    const { whyOverdue } = this.#search
    if (whyOverdue !== undefined)
      return { state: 'unknown', why: whyOverdue, epoch: local?.grant?.epoch, slow: true }
    const slow = this.#steps.slowOf(vm)
    if (local !== undefined && slow !== undefined) return this.#viewSlow(local, slow)
    if (local === undefined || (local.grant === undefined && local.machine === undefined))
      return this.#viewUnproven(vm)
    const why = this.#deps.blocked() ?? (this.#plan(local).why || pauseOf(local))
    return {
      state: stateOf(local),
      why: local.failure === undefined ? why : reasonOf(local.failure),
      epoch: local.grant?.epoch ?? local.machine?.epoch,
      ...marksOfGuest(local),
    }
  }

  /** While a late start may still bring a guest, the VM does not count as stopped. */
  #viewSlow(local: LocalVm, why: string): LocalView {
    const state = stateOf(local)
    const mayStart = state === 'stopped' && this.#steps.isLate(local.vm, 'hypervisor.start')
    const epoch = local.grant?.epoch ?? local.machine?.epoch
    return { state: mayStart ? 'failed' : state, why, epoch, slow: true, ...marksOfGuest(local) }
  }

  /** A VM that the site's log places here, though this host may not take a grant for it. */
  #viewUnproven(vm: VmId): LocalView | undefined {
    const record = this.#deps.recordOf(vm)
    if (record?.host !== this.#deps.self) return undefined
    const isPassedOn = !record.deleting && this.hasGivenUp(vm, record.epoch)
    if (isPassedOn && compareEpochs(this.#deps.endedUnder(vm) ?? record.epoch, record.epoch) > 0)
      return { state: 'stopped', why: 'it has left this site', epoch: undefined }
    const why = isPassedOn
      ? 'this host has passed it on, and the host that has it has not reported since a recovery'
      : this.#deps.unproven('site', record.epoch)
    return why ? { state: 'stopped', why, epoch: undefined } : undefined
  }

  grants(): Grant[] {
    return [...this.#vms.values()].flatMap(({ grant }) => (grant === undefined ? [] : [grant]))
  }

  /** Whether the guests that ran before this peer's start are known. */
  get isStarted(): boolean {
    return this.#isStarted
  }

  /** Whether `grants` is complete: none is being written. */
  get isSettled(): boolean {
    return this.#isStarted && this.#grants.isSettled
  }

  grantOf(vm: VmId): Grant | undefined {
    return this.#vms.get(vm)?.grant
  }

  /** The spec with which the guest that runs here was started. */
  startedSpec(vm: VmId): string | undefined {
    return this.#vms.get(vm)?.machine?.spec
  }

  /** VMs whose QEMU runs as root. */
  rootGuests(): { name: string; why: string }[] {
    return [...this.#vms.values()].flatMap(({ machine, vm }) =>
      machine?.whyRoot === undefined ? [] : [{ name: this.#named(vm).name, why: machine.whyRoot }],
    )
  }

  runs(vm: VmId): boolean {
    return this.#vms.get(vm)?.machine?.state === 'running'
  }

  /** Whether this host has given up an epoch of the VM for good. */
  hasGivenUp(vm: VmId, epoch: Epoch): boolean {
    const local = this.#vms.get(vm)
    return local !== undefined && hasGivenUp(local, epoch)
  }

  /** The move to which the VM is promised under its current grant. */
  promisedTo(vm: VmId): string | undefined {
    const local = this.#vms.get(vm)
    return local && promisedTo(local)
  }

  promiseOf(vm: VmId): HolderPromise | undefined {
    return this.#vms.get(vm)?.promise
  }

  /** All promises of this host, also for VMs that left it long ago. */
  promises(): HolderPromise[] {
    return [...this.#vms.values()].flatMap(({ promise }) => (promise === undefined ? [] : [promise]))
  }

  /** Moves that have made something here, and have not brought the VM. */
  arrivals(): { readonly vm: VmId; readonly m: string }[] {
    return [...this.#vms.values()].flatMap(({ vm, arrival, grant }) =>
      arrival === undefined || grant !== undefined ? [] : [{ vm, m: arrival.m }],
    )
  }

  /** An operator asked to start or stop the VM: earlier failures, and a shutdown by the guest, no longer delay it. */
  resetFailures(vm: VmId): void {
    const local = this.#vms.get(vm)
    if (local === undefined) return
    Object.assign(local, {
      ...NO_FAILURES,
      hasPoweredOff: false,
      broughtAs: undefined,
      isStartRequested: true,
    })
    this.reconcile()
  }

  /** Takes a grant from the mesh's log. It is on disk before anything is done under it. */
  take(grant: Grant): void {
    const local = this.#local(grant.vm)
    const held = local.grant
    if (held !== undefined && compareEpochs(held.epoch, grant.epoch) > 0) return
    if (hasGivenUp(local, grant.epoch) || this.#deps.unproven('mesh', grant.epoch) !== undefined) return
    this.#grants.save(local, grant)
  }

  /** Takes a grant from the site's record without further proof: an operator is sure that the VM runs on no other host. */
  claim(record: SiteVm): void {
    const local = this.#local(record.id)
    const grant = grantFrom(record, local, this.#deps.position())
    this.#ports.events.record('vm-claimed', { vm: record.id, name: record.name })
    if (grant !== undefined) this.#grants.save(local, grant)
  }

  /** What a move has to wait for. A promise covers the epoch of the grant alone, so the grant has to be the newest. */
  #busyWith(local: LocalVm): string | undefined {
    const busy = this.#search.awaited ?? local.operation ?? this.#steps.lateOf(local.vm)
    return busy ?? (this.#isBehind(local) ? 'its next grant' : undefined)
  }

  // Reconciliation -------------------------------------------------------------------------------------------------

  #local(vm: VmId): LocalVm {
    const known = this.#vms.get(vm)
    if (known !== undefined) return known
    const local = newLocalVm(vm)
    this.#vms.set(vm, local)
    return local
  }

  #plan(local: LocalVm): Operation {
    const wanted = wantedOf(local, this.#deps, this.#ports.clock.nowMs())
    const { machine, hasImages: images } = local
    const disks = this.#ports.disks.has(local.vm)
    return plan(wanted, { machine, disks, outdated: this.#isOutdated(local), images })
  }

  /** Whether the site's log places the VM here under a newer epoch than that of the grant. */
  #isBehind({ vm, grant }: LocalVm): boolean {
    const record = this.#deps.recordOf(vm)
    if (grant === undefined || record?.host !== this.#deps.self) return false
    return compareEpochs(grant.epoch, record.epoch) < 0
  }

  /**
   * Whether the disks were made from other images than the grant names, as after a restore of the host from a backup. An unproven record
   * may itself be older than the disks.
   */
  #isOutdated(local: LocalVm): boolean {
    const { vm, grant } = local
    const bases = this.#ports.disks.basesOf(vm)
    if (bases === undefined || grant === undefined || this.#isBehind(local)) return false
    const isSame =
      bases.length === grant.disks.length && grant.disks.every(({ image }, n) => image === bases[n])
    return !isSame && this.#deps.unproven('site', grant.epoch) === undefined
  }

  #updateGrant(record: SiteVm): void {
    const local = this.#local(record.id)
    const grant = grantFrom(record, local, this.#deps.position())
    if (grant === undefined) return
    const isHeld = local.grant !== undefined && compareEpochs(local.grant.epoch, grant.epoch) === 0
    if (isHeld || this.#deps.unproven('site', grant.epoch) === undefined) this.#grants.save(local, grant)
  }

  /** Proposes what the site's log does not have yet: that a deleted VM is gone, or that a guest has shut itself down. */
  #report(record: SiteVm): void {
    const { id, epoch } = record
    const local = this.#local(id)
    const isGone = record.deleting && local.grant === undefined && local.machine === undefined
    if (isGone && hasGivenUp(local, epoch) && !this.#ports.disks.has(id)) this.#deps.proposeGone(id, epoch)
    // The record says it now. When it changes to `running` again, an operator wants the VM started.
    if (record.wanted === 'stopped') local.hasPoweredOff = false
    if (local.hasPoweredOff && record.move === undefined) this.#deps.proposeStopped(id)
  }

  /** A promise is void once its move is cancelled. */
  #checkPromise(local: LocalVm): void {
    const m = local.promise?.m
    if (m !== undefined && this.#deps.moveOutcome(local.vm, m) === 'cancelled')
      this.#grants.deletePromise(local)
  }

  /** Performs the next operation of a VM, then the one after it. */
  #advance(local: LocalVm): void {
    const isBusy = this.#grants.isWriting(local.vm) || this.power.isHostEnding
    if (!this.#isStarted || this.#stopped || isBusy || this.#deps.blocked() !== undefined) return
    if (local.operation === 'power-off') return this.#killIfPlanned(local)
    if (local.operation === 'fetch' && local.grant?.wanted === 'stopped') return this.#steps.cancel(local.vm)
    if (local.operation !== undefined) return
    const nowMs = this.#ports.clock.nowMs()
    local.waitingSinceMs = waitingSince(local, this.#deps, nowMs)
    const { kind, why } = this.#plan(local)
    if (kind === 'none' || nowMs < local.retryAtMs) return
    local.operation = kind
    const named = this.#named(local.vm)
    if (kind !== 'fetch') this.#ports.events.record('vm-operation', { ...named, operation: kind, why })
    this.#deps.changed()
    perform(kind, local, this.#actionPorts, (outcome) => {
      local.operation = undefined
      if (outcome.ok) Object.assign(local, NO_FAILURES)
      else if (kind !== 'fetch' || local.grant?.wanted !== 'stopped') this.#setFailure(local, outcome.failure)
      if (outcome.ok && kind === 'start') this.#ports.events.record('vm-started', { ...named, why })
      this.#deps.changed()
      if (outcome.ok) this.#advance(local)
    })
  }

  /** A step has ended after its deadline. A guest that it has started is treated like any other: the plan ends it if it is not wanted. */
  #returned(local: LocalVm, name: StepName, outcome: Outcome<unknown>): void {
    if (this.#stopped) return
    if (outcome.ok) Object.assign(local, NO_FAILURES)
    if (outcome.ok && name === 'hypervisor.wake')
      guestBegan(local, this.#actionPorts, outcome.value as Machine, local.machine?.arrived !== undefined)
    if (outcome.ok && name === 'hypervisor.start') {
      guestStarted(local, this.#actionPorts, outcome.value as Machine, () => this.#deps.changed())
      this.#ports.events.record('vm-started', { ...this.#named(local.vm), why: 'a late start has ended' })
    }
    this.#deps.changed()
    this.reconcile()
  }

  /** A kill does not wait for a guest that ignores its power button. The shutdown in progress ends with the guest. */
  #killIfPlanned(local: LocalVm): void {
    const { kind, why } = this.#plan(local)
    if (kind !== 'kill') return
    local.operation = kind
    this.#ports.events.record('vm-operation', { ...this.#named(local.vm), operation: kind, why })
    // If it fails, the shutdown times out, and the plan is followed again.
    this.#ports.hypervisor.kill(local.vm, () => {})
  }

  #guestChanged(machine: Machine): void {
    if (this.#stopped) return
    if (machine.state === 'held') return this.#guestHeld(machine)
    const local = this.#vms.get(machine.vm)
    if (local?.machine === undefined) return
    if (compareEpochs(local.machine.epoch, machine.epoch) !== 0) return
    local.machine = machine
    const named = this.#named(machine.vm)
    if (machine.state === 'paused') this.#ports.events.record('vm-paused', { ...named, why: pauseOf(local) })
    else this.#ports.events.record('vm-resumed', named)
    this.#deps.changed()
  }

  /** The guest's memory is here and at the other end of its move. One that has arrived is new to this host. */
  #guestHeld(machine: Machine): void {
    this.#local(machine.vm).machine = machine
    this.#ports.events.record('vm-held', this.#named(machine.vm))
    this.#deps.changed()
  }

  #guestEnded(event: Extract<MachineEvent, { kind: 'exited' }>): void {
    const local = this.#vms.get(event.vm)
    if (local === undefined || this.#stopped) return
    const { machine } = local
    const order = machine === undefined ? 0 : compareEpochs(event.epoch, machine.epoch)
    // One that ended while it was woken had its new epoch already.
    if (order !== 0 && !(machine?.state === 'held' && order > 0)) return
    local.machine = undefined
    // A copy of the guest's memory that its move has left is not the end of the guest.
    if (machine?.state !== 'held' || local.operation === undefined)
      this.#ports.events.record('vm-ended', { ...this.#named(event.vm), why: event.why })
    // A guest that shuts itself down stays off, like a physical machine. Before this peer has started it cannot tell that from the end of
    // a move, which only the replicated records show, so the guest is started again.
    const isOwnWish =
      event.why === 'shutdown' && local.operation === undefined && !local.isPoweringOff && this.#isStarted
    if (isOwnWish && local.grant?.wanted === 'running') local.hasPoweredOff = true
    // Also the host's out-of-memory killer ends guests. What ended before this peer's start may be long gone.
    const isKilledFromOutside =
      event.why === 'killed' && local.operation === undefined && this.#isStarted && !this.power.isHostEnding
    if (event.why === 'crashed' || isKilledFromOutside) {
      const why = isKilledFromOutside ? 'a signal from outside ended the guest' : 'the guest crashed'
      this.#setFailure(local, { code: 'HYPERVISOR', vm: local.grant?.name ?? event.vm, why })
    }
    this.#deps.changed()
    this.reconcile()
  }

  #setFailure(local: LocalVm, failure: Failure): void {
    setFailure(local, failure, this.#ports.clock.nowMs())
    this.#ports.events.record('vm-failed', { ...this.#named(local.vm), why: describeFailure(failure) })
  }

  #named(vm: VmId): { vm: VmId; name: string } {
    const { grant, machine } = this.#vms.get(vm) ?? {}
    // A guest that has arrived has no grant until it is taken.
    return {
      vm,
      name: grant?.name ?? (machine?.spec === undefined ? vm : specOf({ spec: machine.spec }).name),
    }
  }
}

function marksOfGuest({ grant, machine }: LocalVm): VmMarks {
  const marks = machine?.whyRoot === undefined ? {} : { asRoot: true }
  if (grant === undefined || !hasSpec(machine) || machine.spec === grant.spec) return marks
  const [{ cpus, memoryMiB }, next] = [agreedSpec(machine), agreedSpec(grant)]
  return cpus === next.cpus && memoryMiB === next.memoryMiB
    ? marks
    : { ...marks, runsWith: { cpus, memoryMiB } }
}

const hasSpec = (machine: Machine | undefined): machine is Machine & { spec: string } =>
  machine?.spec !== undefined

/** Beside the name of the VM, which most sentences begin with. */
const reasonOf = (failure: Failure): string =>
  failure.code === 'HYPERVISOR' ? failure.why : describeFailure(failure)
