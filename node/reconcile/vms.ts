/**
 * Reconciles the VMs of this host: whenever something has changed, plan.ts compares each VM with what is wanted of it, and actions.ts
 * performs the result. What is wanted comes from the site's records. A host that boots cut off from its group uses its grants alone.
 *
 *     wanted-state.ts   what is wanted: grants and the input of the plan, from replicated records
 *     wishes.ts         what was asked of this host while its site had no majority
 *     local-vm.ts       what is here: the state of one VM on this host
 *     plan.ts           the difference, as one operation
 *     actions.ts        performs it; grants.ts keeps its records on disk
 *     steps.ts          the deadline of each step; guest-search.ts that of the first one
 *     guest-events.ts   what a driver reports of a guest; vm-view.ts what this host reports of a VM
 *     moving-guests.ts  what moves do to guests
 */
import type { Clock } from '../../protocols/clock.ts'
import { compareEpochs, type Epoch } from '../../protocols/epoch.ts'
import type { VmId } from '../../protocols/ids.ts'
import { type Done, failed, ok, type Outcome } from '../../protocols/outcome.ts'
import type { Events } from '../base/events/event-log.ts'
import type { Grant, HolderPromise } from '../../storage/records.ts'
import type { Store } from '../../storage/store.ts'
import { Runner } from '../base/routine.ts'
import type { SiteVm } from '../state/site.ts'
import type { Drivers } from '../drivers/drivers.ts'
import type { Moment } from '../drivers/moment.ts'
import type { Machine, MachineEvent } from '../drivers/guests.ts'
import type { CapturedDisk } from '../drivers/disks.ts'
import { areDisksOf, compareDisks, type DiskMatch } from '../vm/disk-state.ts'
import type { UserDataFiles } from '../vm/user-data-files.ts'
import {
  type ActionPorts,
  ACTIONS,
  guestBegan,
  guestStarted,
  makeDisks,
  POWER_OFF_MS,
  prepareCopy,
} from './actions.ts'
import { Grants, recover } from './grants.ts'
import { noteChange, noteExit, noteFailure, noteFound } from './guest-events.ts'
import { GuestSearch } from './guest-search.ts'
import {
  hasGivenUp,
  type LocalVm,
  named,
  newLocalVm,
  NO_FAILURES,
  promisedTo,
  storedSpecOf,
} from './local-vm.ts'
import { MovingGuests } from './moving-guests.ts'
import { plan, type Operation, publicName } from './plan.ts'
import { Power } from './power.ts'
import { type StepName, Steps } from './steps.ts'
import { type LocalView, viewOf } from './vm-view.ts'
import { awaitsOperator, grantFrom, type Dependencies, waitingSince, wantedOf } from './wanted-state.ts'
import { openWish, type Wish, withWish } from './wishes.ts'
import { Tasks } from '../base/tasks.ts'
import type { Renewal } from '../../protocols/renewal.ts'
import type { FileCopy, GuestSocket } from '../drivers/guest-port.ts'

type Ports = {
  readonly clock: Clock
  readonly store: Store
  readonly drivers: Drivers
  readonly userData: UserDataFiles
  readonly secrets: ActionPorts['secrets']
  readonly events: Events
}

/** For what changes without an event: back-offs that end, dependencies that start. */
const RECONCILE_MS = 1_000
/** For two synced writes on a busy disk. */
const WISH_MS = 10_000

export class Vms {
  readonly power: Power
  readonly moving: MovingGuests
  readonly #deps: Dependencies
  readonly #ports: Ports & Pick<ActionPorts, 'disks' | 'guests'>
  readonly #tasks: Tasks
  /** It is never stopped, so a move that waits for disks or a machine gets its answer. */
  readonly #runner: Runner
  readonly #grants: Grants
  readonly #steps: Steps
  readonly #search: GuestSearch
  readonly #actionPorts: ActionPorts
  readonly #vms = new Map<VmId, LocalVm>()
  #isStarted = false
  #startedMs = 0

  constructor(deps: Dependencies, given: Ports) {
    const { drivers } = given
    const tasks = new Tasks(given.clock)
    const steps = new Steps(
      given.clock,
      tasks,
      (vm, name, outcome) => this.#returned(this.#local(vm), name, outcome),
      (vm) => given.drivers.workOn(vm),
    )
    const ports = {
      ...given,
      guests: steps.timed('guests', drivers.guests),
      disks: steps.timed('disks', drivers.disks),
      userData: steps.timed('userData', given.userData),
    }
    this.#steps = steps
    this.#search = new GuestSearch(tasks, drivers.guests)
    this.#tasks = tasks
    this.#runner = new Runner(given.clock)
    this.#deps = deps
    this.#ports = ports
    this.#grants = new Grants({
      store: ports.store,
      write: (vm, ops, done) =>
        steps.run<void>(vm, 'grants.write', (own) => ports.store.write(ops, true, own), tasks.guard(done)),
      events: ports.events,
      hasDisks: (grant) => this.#hasDisks(grant),
      written: (local, outcome) => {
        // Its cards follow the grant, also where no operation does.
        if (local.grant?.addresses !== undefined) deps.changed()
        if (outcome.ok) this.#advance(local)
        else noteFailure(local, outcome.failure, this.#ports)
      },
    })
    this.#actionPorts = {
      ...ports,
      deps,
      steps,
      grants: this.#grants,
      plan: (local) => this.#plan(local),
      renewalOf: (local) => this.#openRenewal(local),
    }
    this.power = new Power({
      clock: ports.clock,
      guests: ports.guests,
      drivers,
      vms: () => [...this.#vms.values()],
      busyWith: (local) => this.#busyWith(local),
      search: (vm) => this.#search.awaitedBy(vm),
      whileAlone: (...args) => deps.whileAlone(...args),
      reconcile: () => this.reconcile(),
    })
    this.moving = new MovingGuests({
      ...ports,
      grants: this.#grants,
      local: (vm) => this.#local(vm),
      busyWith: (local) => this.#busyWith(local),
      awaitsOperator: (local) => awaitsOperator(local, deps),
      runner: this.#runner,
      tasks: this.#tasks,
      changed: () => deps.changed(),
      makeDisks: (local) => makeDisks(local, this.#actionPorts, this.#compareDisks(local)),
      whileAlone: (...args) => deps.whileAlone(...args),
      cards: deps,
      isUnknown: (vm) => this.#search.whyUnknown(vm) !== undefined,
    })
    recover(ports.store, (vm) => this.#local(vm))
    drivers.follow(this.#vms, storedSpecOf, (vm) => {
      const grant = this.grantOf(vm)
      return grant?.deleting === true || deps.endedUnder(vm) !== undefined ? undefined : grant
    })
    ports.guests.onEvent(tasks.guard((event) => this.#onEvent(event)))
  }

  /** `done` once running guests are found and reconciled, or their search is overdue. `started` only once they are. */
  start(started: () => void, done: () => void): void {
    this.find(done, () => {
      this.#isStarted = true
      this.#startedMs = this.#ports.clock.nowMs()
      this.reconcile()
      this.#tasks.every(RECONCILE_MS, () => this.reconcile())
      started()
    })
  }

  /** Finds the guests that run already, without doing anything to them. `done` after `found`, or when the search is overdue. */
  find(done: () => void, found = (): void => {}): void {
    const { events } = this.#ports
    const adopt = (machines: readonly Machine[]): void => {
      for (const machine of machines) noteFound(this.#local(machine.vm), machine, events)
    }
    let isOverdue = false
    this.#search.start({
      overdue: (why) => {
        isOverdue = true
        events.record('guests-unknown', { peer: this.#deps.self, why })
        done()
      },
      found: (machines) => {
        adopt(machines)
        found()
        if (isOverdue) this.#deps.changed()
        else done()
      },
      foundLater: adopt,
    })
  }

  /** Guests go on. */
  stop(): void {
    this.#tasks.stop()
  }

  reconcile(): void {
    if (!this.#isStarted || this.#tasks.isStopped || this.#deps.blocked() !== undefined) return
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
  plans(): { vm: string; operation: string; why: string }[] {
    return [...this.#vms.values()].map((local) => {
      const { kind, why } = this.#plan(local)
      return { vm: local.grant?.name ?? local.vm, operation: publicName(kind), why }
    })
  }

  view(vm: VmId): LocalView | undefined {
    return viewOf(vm, this.#vms.get(vm), {
      deps: this.#deps,
      steps: this.#steps,
      search: this.#search,
      plan: (local) => this.#plan(local),
    })
  }

  grants(): Grant[] {
    return [...this.#vms.values()].flatMap(({ grant }) => grant ?? [])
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

  machineOf(vm: VmId): Machine | undefined {
    return this.#vms.get(vm)?.machine
  }

  /** The spec with which the guest that runs here was started. */
  startedSpec(vm: VmId): string | undefined {
    return this.#vms.get(vm)?.machine?.spec
  }

  /** VMs whose QEMU runs as root. */
  rootGuests(): { name: string; why: string }[] {
    return [...this.#vms.values()].flatMap((local) =>
      local.machine?.whyRoot === undefined ? [] : [{ name: named(local).name, why: local.machine.whyRoot }],
    )
  }

  runs(vm: VmId): boolean {
    return this.#vms.get(vm)?.machine?.state === 'running'
  }

  /** Whether the keeper has frozen its guest. */
  isFrozen(vm: VmId): boolean {
    return this.#vms.get(vm)?.machine?.paused === 'fenced'
  }

  /** Whether its guest is held for a move. */
  isHeld(vm: VmId): boolean {
    return this.#vms.get(vm)?.machine?.state === 'held'
  }

  /** The id of the renewal whose images this host has failed to download. */
  unfetchedRenewal(vm: VmId): string | undefined {
    return this.#vms.get(vm)?.unfetched?.renewal
  }

  /** Whether a guest of the VM exists here, or may. */
  hasGuest(vm: VmId): boolean {
    const local = this.#vms.get(vm)
    return local?.machine !== undefined || local?.operation === 'start'
  }

  /** Whether this host has had the disks of the VM's grant, and does not find them. */
  lacksDisks(vm: VmId): boolean {
    const local = this.#vms.get(vm)
    return local !== undefined && this.#compareDisks(local) === 'lost'
  }

  /** Whether the VM has the disks of its grant, and its guest runs under that grant if it is wanted. */
  isAsGranted(vm: VmId): boolean {
    const local = this.#vms.get(vm)
    if (local?.grant === undefined || local.operation !== undefined) return false
    if (this.#compareDisks(local) !== 'current' || this.#openRenewal(local) !== undefined) return false
    const { grant, machine } = local
    return machine === undefined
      ? grant.wanted === 'stopped' || local.hasPoweredOff
      : compareEpochs(machine.epoch, grant.epoch) === 0
  }

  /** Stores the disks for a recovery point. BUSY while they, or the guest, are about to change. A guest that is off starts afterwards. */
  capture(
    vm: VmId,
    done: Done<{ disks: CapturedDisk[]; guest: 'off' | 'running' }>,
    moment: Moment = {},
  ): void {
    const local = this.#local(vm)
    const { machine, grant } = local
    const isLeaving =
      this.#deps.isHandedOver(vm) || promisedTo(local) !== undefined || machine?.state === 'held'
    const { kind, why } = this.#plan(local)
    const planned = !local.isRead && (kind === 'none' || local.failure !== undefined) ? undefined : why
    const busy = this.#deps.blocked() ?? this.#busyWith(local) ?? (isLeaving ? 'its move' : planned)
    if (busy !== undefined) return done(failed({ code: 'BUSY', vm: grant?.name ?? vm, by: busy }))
    local.isRead = machine === undefined
    const captured: Done<CapturedDisk[]> = (outcome) => {
      local.isRead = false
      // A guest that was ended meanwhile has taken its disks away.
      const isGone =
        !outcome.ok &&
        machine !== undefined &&
        (local.machine?.pid !== machine.pid || local.operation !== undefined)
      if (isGone) done(failed({ code: 'BUSY', vm: grant?.name ?? vm, by: 'the end of its guest' }))
      else
        done(
          outcome.ok
            ? ok({ disks: outcome.value, guest: machine === undefined ? 'off' : 'running' })
            : outcome,
        )
      this.#advance(local)
    }
    const isBesideMove = this.#deps.recordOf(vm)?.move !== undefined
    this.moving.captureRunning(vm, captured, { ...moment, isBesideMove })
  }

  /** For `vm cp`. If the guest is off, the copy is an operation: nothing else works on the disks, and a start waits for it. */
  copyFiles(order: FileCopy, done: Done<GuestSocket>): void {
    const local = this.#local(order.vm.id)
    const { copy } = this.#ports.drivers.of(local.vm)
    if (copy === undefined) return done(failed({ code: 'UNSUPPORTED', what: 'a copy of files on this host' }))
    const isMoving = this.#deps.recordOf(local.vm)?.move !== undefined
    if (local.machine !== undefined)
      return copy(order, undefined, (outcome) => {
        const isLeaving = isMoving && !outcome.ok && outcome.failure.code === 'ILLEGAL_STATE'
        done(isLeaving ? failed({ code: 'BUSY', vm: order.vm.name, by: 'its move' }) : outcome)
      })
    const { kind, why } = this.#plan(local)
    const busy =
      this.#deps.blocked() ??
      this.#busyWith(local) ??
      this.#deps.whyUnconfirmed(local.vm) ??
      (isMoving ? 'its move' : why)
    if (this.#deps.recordOf(local.vm)?.wanted === 'running' && !isMoving)
      return done(
        failed({
          code: 'USAGE',
          why: `${order.vm.name} is about to start`,
          next: `wait, or godwit vm stop ${order.vm.name}`,
        }),
      )
    if (busy !== '' || kind !== 'none' || local.grant === undefined)
      return done(failed({ code: 'BUSY', vm: order.vm.name, by: busy || 'its next grant' }))
    local.operation = 'copy'
    local.copies++
    const ended = (): void => {
      local.operation = undefined
      this.#deps.changed()
      this.reconcile()
    }
    this.#runner.run(prepareCopy(local, this.#actionPorts, this.#compareDisks(local)), (prepared) => {
      if (prepared.ok) return copy(order, { machine: prepared.value, ended }, done)
      ended()
      done(prepared)
    })
  }

  /** Rises when the disks of a guest that is off may change. */
  copiesOf(vm: VmId): number {
    return this.#vms.get(vm)?.copies ?? 0
  }

  /** Whether the VM's disks here are those that its grant names. */
  hasGrantedDisks(vm: VmId): boolean {
    const grant = this.grantOf(vm)
    return grant !== undefined && this.#hasDisks(grant)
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
    return [...this.#vms.values()].flatMap(({ promise }) => promise ?? [])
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
      crashes: undefined,
      hasPoweredOff: false,
      broughtAs: undefined,
      isStartRequested: true,
    })
    this.reconcile()
  }

  /** `done` once the wish is on disk, in a grant of that epoch. */
  wish({ epoch, name, vm }: Grant, wish: Wish, done: Done<void>): void {
    const local = this.#local(vm)
    let isWritten = false
    const look = (): boolean => {
      const { grant } = local
      if (isWritten || grant === undefined || this.#grants.isWriting(vm)) return isWritten
      if (compareEpochs(grant.epoch, epoch) === 0)
        this.#grants.save(local, withWish(grant, wish), () => (isWritten = true))
      return isWritten
    }
    const busy = failed({ code: 'BUSY', vm: name, by: 'a write of its grant' })
    this.#tasks.until(WISH_MS, look, (is) => done(is ? ok(undefined) : busy))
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
    const busy =
      this.#search.awaitedBy(local.vm) ??
      (local.operation && publicName(local.operation)) ??
      this.#steps.lateOf(local.vm)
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
    const unknown = this.#search.whyUnknown(local.vm)
    if (unknown !== undefined) return { kind: 'none', why: unknown }
    if (local.isRead) return { kind: 'none', why: 'its disks are being stored as a recovery point' }
    const wanted = wantedOf(local, this.#deps, this.#ports.clock.nowMs())
    const { machine, hasImages: images } = local
    // A download that fails does not keep the guest off: it runs on its present disks until the next attempt succeeds.
    const startsFirst =
      local.unfetched &&
      machine === undefined &&
      wanted.wanted === 'running' &&
      (!local.unfetched.isStartTried || local.operation === 'start')
    const open = startsFirst ? undefined : this.#openRenewal(local)
    const renewal = open && (open.id === local.fetchedRenewal ? 'ready' : 'unfetched')
    const isFolderUnknown = this.#ports.disks.unknownFolder?.(local.vm) !== undefined
    return plan(wanted, { machine, disks: this.#compareDisks(local), isFolderUnknown, images, renewal })
  }

  /** Of disks that are as a confirmed grant has them. */
  #openRenewal(local: LocalVm): Renewal | undefined {
    const { grant, vm } = local
    if (grant?.renewal === undefined || grant.renewal.id === this.#ports.disks.renewalOf(vm)) return undefined
    return this.#compareDisks(local) === 'current' && this.#deps.whyUnconfirmed(vm) === undefined
      ? grant.renewal
      : undefined
  }

  /** Whether the site's log places the VM here under a newer epoch than that of the grant. */
  #isBehind({ vm, grant }: LocalVm): boolean {
    const record = this.#deps.recordOf(vm)
    if (grant === undefined || record?.host !== this.#deps.self) return false
    return compareEpochs(grant.epoch, record.epoch) < 0
  }

  #hasDisks(grant: Grant): boolean {
    const [{ disks }, { vm }] = [this.#ports, grant]
    return disks.has(vm) && areDisksOf(grant, disks.madeFrom(vm) ?? [], disks.originOf(vm))
  }

  #compareDisks(local: LocalVm): DiskMatch {
    const [{ grant }, match] = [local, this.#compareFound(local)]
    return grant?.made !== true || match === 'current' || match === 'incomplete' ? match : 'lost'
  }

  /** Disks are stale after a restore of the host from a backup. An unproven record may itself be older than the disks. */
  #compareFound(local: LocalVm): DiskMatch {
    const { vm, grant } = local
    const madeFrom = this.#ports.disks.madeFrom(vm)
    if (madeFrom === undefined) return 'missing'
    if (grant === undefined || this.#isBehind(local)) return 'current'
    const isReplaced = grant.origin !== undefined && grant.origin.id !== this.#ports.disks.originOf(vm)
    const match = isReplaced ? 'replaced' : compareDisks(madeFrom, grant.disks)
    return (match === 'stale' || isReplaced) && this.#deps.unproven('site', grant.epoch) !== undefined
      ? 'current'
      : match
  }

  #updateGrant(record: SiteVm): void {
    const local = this.#local(record.id)
    const grant = grantFrom(record, local, this.#deps.position())
    if (grant === undefined || (local.grant && this.#deps.hasUnpresentedDisks?.(local.grant))) return
    const isHeld = local.grant !== undefined && compareEpochs(local.grant.epoch, grant.epoch) === 0
    if (isHeld || this.#deps.unproven('site', grant.epoch) === undefined) this.#grants.save(local, grant)
  }

  /** Proposes what the site's log does not have yet: that a deleted VM is gone, or that a guest has shut itself down. */
  #report(record: SiteVm): void {
    const { id, epoch } = record
    const local = this.#local(id)
    const isGone = record.deleting && local.grant === undefined && local.machine === undefined
    if (isGone && hasGivenUp(local, epoch) && !this.#ports.disks.has(id)) this.#deps.proposeGone(id, epoch)
    const wish = openWish(local.grant, record)
    if (wish !== undefined) return this.#deps.proposeWish(id, wish)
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
    if (!this.#isStarted || this.#tasks.isStopped || isBusy || this.#deps.blocked() !== undefined) return
    if (local.operation === 'power-off') return this.#killIfPlanned(local)
    if (local.operation === 'fetch' && needsNoImages(local)) return this.#steps.cancel(local.vm)
    if (local.operation !== undefined) return
    const nowMs = this.#ports.clock.nowMs()
    local.waitingSinceMs = waitingSince(local, this.#deps, nowMs)
    const { kind, why } = this.#plan(local)
    if (kind === 'none' || nowMs < local.retryAtMs) return
    if (kind === 'start' && this.#grants.hasUnrecordedDisks(local)) return this.#grants.update(local)
    local.operation = kind
    const origin = local.grant?.origin?.id
    if (kind !== 'fetch')
      this.#ports.events.record('vm-operation', { ...named(local), operation: publicName(kind), why })
    this.#deps.changed()
    this.#runner.run(ACTIONS[kind](local, this.#actionPorts), (outcome) => {
      local.operation = undefined
      // What has failed before a restore says nothing about the VM after it.
      if (outcome.ok || origin !== local.grant?.origin?.id) Object.assign(local, NO_FAILURES)
      else if (kind !== 'fetch' || !needsNoImages(local)) noteFailure(local, outcome.failure, this.#ports)
      if (outcome.ok && kind === 'start') this.#ports.events.record('vm-started', { ...named(local), why })
      this.#deps.changed()
      if (outcome.ok) this.#advance(local)
    })
  }

  /** A step has ended after its deadline. A guest that it has started is treated like any other: the plan ends it if it is not wanted. */
  #returned(local: LocalVm, name: StepName, outcome: Outcome<unknown>): void {
    if (this.#tasks.isStopped) return
    if (outcome.ok) Object.assign(local, NO_FAILURES)
    if (outcome.ok && name === 'guests.wake')
      guestBegan(local, this.#actionPorts, outcome.value as Machine, local.machine?.arrived !== undefined)
    if (outcome.ok && name === 'guests.start') {
      const machine = outcome.value as Machine
      this.#runner.run(guestStarted(local, this.#actionPorts, machine), () => this.#deps.changed())
      this.#ports.events.record('vm-started', { ...named(local), why: 'a late start has ended' })
    }
    this.#deps.changed()
    this.reconcile()
  }

  /** A kill does not wait for a guest that ignores its power button. The shutdown in progress ends with the guest. */
  #killIfPlanned(local: LocalVm): void {
    const { kind, why } = this.#plan(local)
    if (kind !== 'kill') return
    local.operation = kind
    this.#ports.events.record('vm-operation', { ...named(local), operation: kind, why })
    // If it fails, the shutdown times out, and the plan is followed again.
    this.#ports.guests.kill(local.vm, () => {})
  }

  #onEvent(event: MachineEvent): void {
    const { clock, events } = this.#ports
    if (event.kind === 'found') {
      noteFound(Object.assign(this.#local(event.machine.vm), NO_FAILURES), event.machine, events)
      this.#deps.changed()
    }
    if (event.kind === 'changed') {
      const { machine } = event
      // A guest that has arrived is new to this host.
      const local = machine.state === 'held' ? this.#local(machine.vm) : this.#vms.get(machine.vm)
      if (local !== undefined && noteChange(local, machine, events)) this.#deps.changed()
    }
    if (event.kind !== 'exited') return
    const local = this.#vms.get(event.vm)
    const isJustStarted = this.#ports.clock.nowMs() < this.#startedMs + POWER_OFF_MS
    const host = { isStarted: this.#isStarted, isJustStarted, isEnding: this.power.isHostEnding }
    if (local === undefined || !noteExit(local, event, host, { clock, events })) return
    this.#deps.changed()
    this.reconcile()
  }
}

const needsNoImages = ({ grant }: LocalVm): boolean =>
  grant?.wanted === 'stopped' && (grant.origin ?? grant.renewal) === undefined
