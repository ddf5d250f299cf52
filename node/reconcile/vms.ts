/**
 * Reconciles the VMs of this host. Whenever something has changed, plan.ts compares each VM with its desired state, and
 * actions.ts performs the resulting operation. The desired state comes from the site's records. A host that boots cut
 * off from its group uses its grants alone.
 *
 *     wanted-state.ts   the desired state: grants and the input of the plan, from replicated records
 *     wishes.ts         starts and stops that were requested of this host while its site had no majority
 *     local-vm.ts       the actual state of one VM on this host
 *     plan.ts           the difference, as one operation
 *     actions.ts        performs the operation; grants.ts keeps the records on disk
 *     steps.ts          the deadline of each step; guest-search.ts has that of the initial search for guests
 *     guest-events.ts   a driver's reports about a guest; vm-view.ts has this host's report about a VM
 *     pending-work.ts   the records of unfinished work, such as a requested shutdown
 *     moving-guests.ts  the operations of moves on guests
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
import type { BootSource, Machine, MachineEvent } from '../drivers/guests.ts'
import { type CapturedDisk, lookUpDisks } from '../drivers/disks.ts'
import { areDisksOf, areOutOfReach, compareDisks, type DiskMatch } from '../vm/disk-state.ts'
import type { UserDataFiles } from '../vm/user-data/user-data-files.ts'
import {
  type ActionPorts,
  ACTIONS,
  guestBegan,
  guestStarted,
  makeDisks,
  POWER_OFF_MS,
  prepareCopy,
  purge,
} from './actions.ts'
import { Grants, recover } from './grants.ts'
import { noteChange, noteExit, noteFailure, noteFound, noteLoopback } from './guest-events.ts'
import { GuestSearch } from './guest-search.ts'
import {
  hasGivenUp,
  keptGrant,
  type LocalVm,
  named,
  newLocalVm,
  NO_FAILURES,
  promisedTo,
  storedSpecOf,
} from './local-vm.ts'
import { MovingGuests } from './moving-guests.ts'
import { PendingWork } from './pending-work.ts'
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

/**
 * The interval of periodic reconciliation, for changes that have no event: backoffs that end, and dependencies that
 * start.
 */
const RECONCILE_MS = 1_000
/** The timeout for storing an offline start or stop (wishes.ts): enough for two synced writes on a busy disk. */
const WISH_MS = 10_000

export class Vms {
  readonly power: Power
  readonly moving: MovingGuests
  readonly pendingWork: PendingWork
  readonly #deps: Dependencies
  readonly #ports: Ports & Pick<ActionPorts, 'disks' | 'guests'>
  readonly #tasks: Tasks
  /** This runner is never stopped, so a move that waits for disks or a machine gets its answer. */
  readonly #runner: Runner
  readonly #grants: Grants
  readonly #steps: Steps
  readonly #search: GuestSearch
  readonly #actionPorts: ActionPorts
  readonly #vms = new Map<VmId, LocalVm>()
  #isStarted = false

  constructor(deps: Dependencies, given: Ports) {
    const { drivers } = given
    const tasks = new Tasks(given.clock)
    const steps = new Steps(
      given.clock,
      tasks,
      (vm, name, outcome) => this.#returned(this.#local(vm), name, outcome),
      (vm) => given.drivers.workOn(vm),
    )
    this.pendingWork = new PendingWork({ ...given, changed: () => deps.changed() })
    const ports = {
      ...given,
      pendingWork: this.pendingWork,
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
        // The addresses of the VM's NICs come from this host's record of the VM (the grant), so writing that record is
        // reported as a change even if no operation results.
        if (local.grant?.addresses !== undefined) deps.changed()
        if (!outcome.ok) return noteFailure(local, outcome.failure, this.#ports)
        this.#clearFailureIfStopped(local)
        this.#advance(local)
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
      pendingWork: this.pendingWork,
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
      busyWith: (local) =>
        this.#busyWith(local) ?? (deps.whyLeased(local.vm) && 'its lease from another site'),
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
    for (const work of this.pendingWork.released())
      if (work.kind === 'shutdown') this.#local(work.vm).isPoweringOff = true
    // A grant without a version may have been written by an older release, which records only the shutdowns of moves.
    for (const local of this.#vms.values())
      if (local.grant?.version === undefined && local.moveNote === undefined)
        local.unrecordedUntilMs = given.clock.nowMs() + POWER_OFF_MS
    drivers.follow(this.#vms, storedSpecOf, (vm) => {
      const grant = this.grantOf(vm)
      return grant?.deleting === true || deps.endedUnder(vm) !== undefined ? undefined : grant
    })
    ports.guests.onEvent(tasks.guard((event) => this.#onEvent(event)))
  }

  /**
   * Starts reconciliation. Calls `started` once the running guests are found and reconciled. Calls `done` at that time
   * too, or earlier if the search is overdue.
   */
  start(started: () => void, done: () => void): void {
    this.find(done, () => {
      this.#isStarted = true
      this.reconcile()
      this.#tasks.every(RECONCILE_MS, () => this.reconcile())
      started()
    })
  }

  /**
   * Finds the guests that run already, without doing anything to them. Calls `done` after `found`, or when the search
   * is overdue.
   */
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

  /** Stops reconciliation. The guests keep running. */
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

  /** Returns the next operation of each VM, for `vm plan`. */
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

  /** Returns the last grants of the deleted VMs whose disks this host keeps for an undelete. */
  deleted(): Grant[] {
    return [...this.#vms.values()].flatMap((local) => keptGrant(local) ?? [])
  }

  /** Deletes the disks that this host keeps of a deleted VM. Nothing else works on the VM meanwhile. */
  purge(vm: VmId, done: Done<void>): void {
    const local = this.#local(vm)
    if (keptGrant(local) === undefined) return done(ok(undefined))
    const isAway = lookUpDisks(this.#ports.disks, vm) === 'unknown'
    const work = this.#grants.isWriting(vm) ? 'its next grant' : this.#busyWith(local)
    const busy = isAway ? 'a disk that is not mounted' : (this.#deps.blocked() ?? work)
    if (busy !== undefined) return done(failed({ code: 'BUSY', vm, by: busy }))
    local.operation = 'remove'
    this.#runner.run(purge(local, this.#actionPorts), (outcome) => {
      local.operation = undefined
      done(outcome)
    })
  }

  /** Returns the VMs whose guests this host has started by itself, after it had found them off at its own start. */
  autostarted(): VmId[] {
    return [...this.#vms.values()].flatMap(({ isAutostarted, vm }) =>
      isAutostarted && this.hasGuest(vm) ? vm : [],
    )
  }

  /** Whether the guests that ran before this peer's start are known. */
  get isStarted(): boolean {
    return this.#isStarted
  }

  /** Whether `grants` returns all of this host's grants: reconciliation has started, and no grant is being written. */
  get isSettled(): boolean {
    return this.#isStarted && this.#grants.isSettled
  }

  grantOf(vm: VmId): Grant | undefined {
    return this.#vms.get(vm)?.grant
  }

  machineOf(vm: VmId): Machine | undefined {
    return this.#vms.get(vm)?.machine
  }

  /** Returns the spec with which the VM's running guest was started. */
  startedSpec(vm: VmId): string | undefined {
    return this.#vms.get(vm)?.machine?.spec
  }

  /** Returns when the VM's running guest was started, if its driver tells that. */
  startedAt(vm: VmId): string | undefined {
    return this.#vms.get(vm)?.machine?.startedAt
  }

  /** Returns the VMs whose QEMU runs as root. */
  rootGuests(): { name: string; why: string }[] {
    return [...this.#vms.values()].flatMap((local) =>
      local.machine?.whyRoot === undefined ? [] : [{ name: named(local).name, why: local.machine.whyRoot }],
    )
  }

  runs(vm: VmId): boolean {
    return this.#vms.get(vm)?.machine?.state === 'running'
  }

  /**
   * Whether the keeper, the guest's parent process, has frozen the guest because its lease from the standby host has
   * ended.
   */
  isFrozen(vm: VmId): boolean {
    return this.#vms.get(vm)?.machine?.paused === 'fenced'
  }

  /** Whether the VM's guest is held, which means paused with its memory at both ends of a move. */
  isHeld(vm: VmId): boolean {
    return this.#vms.get(vm)?.machine?.state === 'held'
  }

  /** Returns the id of the fleet's disk update whose images this host has failed to download. */
  unfetchedRenewal(vm: VmId): string | undefined {
    return this.#vms.get(vm)?.unfetched?.renewal
  }

  /** Whether the VM has a guest on this host, or a guest is being started. */
  hasGuest(vm: VmId): boolean {
    const local = this.#vms.get(vm)
    return local?.machine !== undefined || local?.operation === 'start'
  }

  /** Whether this host has had the disks that are named in its grant, and does not find them. */
  lacksDisks(vm: VmId): boolean {
    const local = this.#vms.get(vm)
    return local !== undefined && areOutOfReach(this.#compareDisks(local))
  }

  /** Whether the VM has the disks of its grant and, if it is meant to run, its guest runs under that grant. */
  isAsGranted(vm: VmId): boolean {
    const local = this.#vms.get(vm)
    if (local?.grant === undefined || local.operation !== undefined) return false
    if (this.#compareDisks(local) !== 'current' || this.#openRenewal(local) !== undefined) return false
    const { grant, machine } = local
    return machine === undefined
      ? grant.wanted === 'stopped' || local.hasPoweredOff
      : compareEpochs(machine.epoch, grant.epoch) === 0
  }

  /**
   * Captures the disks for a recovery point. Fails with BUSY while the disks or the guest are about to change. The
   * start of a stopped guest waits for the capture.
   */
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
      // If the guest has ended during the capture, its disks were closed, so the failure is reported as BUSY.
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

  /**
   * Copies files for `vm cp`. If the guest is off, the copy is an operation: nothing else works on the disks, and a
   * start waits for it.
   */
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

  /** Returns a counter that rises whenever `vm cp` may change the disks of the stopped guest. */
  copiesOf(vm: VmId): number {
    return this.#vms.get(vm)?.copies ?? 0
  }

  /** Whether the VM's disks here are those named in its grant, the record that entitles this host to run it. */
  hasGrantedDisks(vm: VmId): boolean {
    const grant = this.grantOf(vm)
    return grant !== undefined && this.#hasDisks(grant)
  }

  /** Whether this host has permanently given up an epoch of the VM. */
  hasGivenUp(vm: VmId, epoch: Epoch): boolean {
    const local = this.#vms.get(vm)
    return local !== undefined && hasGivenUp(local, epoch)
  }

  /** Returns the move for which this host has promised not to run the VM again under its current grant. */
  promisedTo(vm: VmId): string | undefined {
    const local = this.#vms.get(vm)
    return local && promisedTo(local)
  }

  promiseOf(vm: VmId): HolderPromise | undefined {
    return this.#vms.get(vm)?.promise
  }

  /**
   * Returns all of this host's promises never to run a VM again under an epoch, including those for VMs that left long
   * ago.
   */
  promises(): HolderPromise[] {
    return [...this.#vms.values()].flatMap(({ promise }) => promise ?? [])
  }

  /** Returns the incoming moves that have created files here, but have not given this host a grant. */
  arrivals(): { readonly vm: VmId; readonly m: string }[] {
    return [...this.#vms.values()].flatMap(({ vm, arrival, grant }) =>
      arrival === undefined || grant !== undefined ? [] : [{ vm, m: arrival.m }],
    )
  }

  /**
   * Clears a VM's backoff and its guest's own shutdown, so that neither delays an operator's request to start or stop
   * it.
   */
  resetFailures(vm: VmId): void {
    const local = this.#vms.get(vm)
    if (local === undefined) return
    Object.assign(local, {
      ...NO_FAILURES,
      crashes: undefined,
      hasPoweredOff: false,
      broughtAs: undefined,
      isStartRequested: true,
      isAutostarted: false,
    })
    this.reconcile()
  }

  /** Lets the VM's next start boot from `source`, unless the result is disposed of before. */
  bootOnce(vm: VmId, source: BootSource): Disposable {
    const local = this.#local(vm)
    local.bootOnce = source
    return { [Symbol.dispose]: () => (local.bootOnce = undefined) }
  }

  /**
   * Stores a start or stop that was requested while the site has no majority. Calls `done` once it is on disk, in a
   * grant of the given epoch.
   */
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

  /** Accepts a grant from the mesh's log. The grant is on disk before anything is done under it. */
  take(grant: Grant): void {
    const local = this.#local(grant.vm)
    const held = local.grant
    if (held !== undefined && compareEpochs(held.epoch, grant.epoch) > 0) return
    if (hasGivenUp(local, grant.epoch) || this.#deps.unproven('mesh', grant.epoch) !== undefined) return
    this.#grants.save(local, grant)
  }

  /**
   * Gives this host a grant from the site's record without further proof: an operator is sure that the VM runs on no
   * other host.
   */
  claim(record: SiteVm): void {
    const local = this.#local(record.id)
    const grant = grantFrom(record, local, this.#deps.position(record))
    this.#ports.events.record('vm-claimed', { vm: record.id, name: record.name })
    if (grant !== undefined && !this.#isAheadOfLog(local)) this.#grants.save(local, grant)
  }

  /**
   * Names the work on the VM that a move must wait for, if any. This host's promise not to run the VM again covers only
   * the epoch of its grant, so a move also waits until the grant has the newest epoch.
   */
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
    // A failed download for a disk update does not keep the guest off. The guest runs on its present disks until a
    // later attempt succeeds.
    const startsFirst =
      local.unfetched &&
      machine === undefined &&
      wanted.wanted === 'running' &&
      (!local.unfetched.isStartTried || local.operation === 'start')
    const open = startsFirst ? undefined : this.#openRenewal(local)
    const renewal = open && (open.id === local.fetchedRenewal ? 'ready' : 'unfetched')
    return plan(wanted, { machine, disks: this.#compareDisks(local), images, renewal })
  }

  /** Returns the pending disk update in the grant, but only if the grant is confirmed and the VM's disks match it. */
  #openRenewal(local: LocalVm): Renewal | undefined {
    const { grant, vm } = local
    if (grant?.renewal === undefined || grant.renewal.id === this.#ports.disks.renewalOf(vm)) return undefined
    return this.#compareDisks(local) === 'current' && this.#deps.whyUnconfirmed(vm) === undefined
      ? grant.renewal
      : undefined
  }

  /**
   * Whether the site's log places the VM here under a newer ownership epoch than that of the grant, which is this
   * host's own record that it may run the VM.
   */
  #isBehind({ vm, grant }: LocalVm): boolean {
    const record = this.#deps.recordOf(vm)
    if (grant === undefined || record?.host !== this.#deps.self) return false
    return compareEpochs(grant.epoch, record.epoch) < 0
  }

  #isAheadOfLog({ grant }: LocalVm): boolean {
    return grant !== undefined && this.#deps.isAheadOfLog?.(grant) === true
  }

  #hasDisks(grant: Grant): boolean {
    const { disks } = this.#ports
    const { vm } = grant
    return disks.has(vm) && areDisksOf(grant, disks.madeFrom(vm) ?? [], disks.originOf(vm))
  }

  #compareDisks(local: LocalVm): DiskMatch {
    const { grant } = local
    const match = this.#compareFound(local)
    if (grant?.made !== true || match === 'current' || match === 'incomplete') return match
    switch (lookUpDisks(this.#ports.disks, local.vm)) {
      case 'present':
      case 'absent':
        return 'lost'
      case 'unknown':
        return 'unknown'
    }
  }

  /**
   * Compares the disks on this host with those that the VM's grant names. Disks are stale after the host was restored
   * from a backup. They count as current if this host may not derive a grant from the site's record, because that
   * record may itself be older than the disks.
   */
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
    const grant = grantFrom(record, local, this.#deps.position(record))
    if (grant === undefined || this.#isAheadOfLog(local)) return
    const isHeld = local.grant !== undefined && compareEpochs(local.grant.epoch, grant.epoch) === 0
    if (isHeld || this.#deps.unproven('site', grant.epoch) === undefined) this.#grants.save(local, grant)
  }

  /** Proposes what the site's log does not have yet: that a deleted VM is gone, or that a guest has shut itself down. */
  #report(record: SiteVm): void {
    const { id, epoch } = record
    const local = this.#local(id)
    const isGone = record.deleting && local.grant === undefined && local.machine === undefined
    const keepsDisks = keptGrant(local) !== undefined
    if (isGone && hasGivenUp(local, epoch) && (keepsDisks || lookUpDisks(this.#ports.disks, id) === 'absent'))
      this.#deps.proposeGone(id, epoch, keepsDisks)
    if (this.#isAheadOfLog(local)) return
    const wish = openWish(local.grant, record)
    if (wish !== undefined) return this.#deps.proposeWish(id, wish)
    // Once the site's record says `stopped`, this host need not remember that the guest shut itself down. When the
    // record changes to `running` again, an operator wants the VM started.
    if (record.wanted === 'stopped') local.hasPoweredOff = false
    if (local.hasPoweredOff && record.move === undefined) this.#deps.proposeStopped(id)
  }

  /** Deletes this host's promise not to run the VM again, if the move for which it was made was cancelled. */
  #checkPromise(local: LocalVm): void {
    const m = local.promise?.m
    if (m !== undefined && this.#deps.moveOutcome(local.vm, m) === 'cancelled')
      this.#grants.deletePromise(local)
  }

  /** Performs the next operation of a VM, and continues with the following operation after each success. */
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
    if (kind === 'start')
      local.isAutostarted = local.boot === undefined && local.grant?.boot !== '' && !local.isStartRequested
    local.operation = kind
    local.whyOperation = why
    const origin = local.grant?.origin?.id
    if (kind !== 'fetch')
      this.#ports.events.record('vm-operation', { ...named(local), operation: publicName(kind), why })
    this.#deps.changed()
    this.#runner.run(ACTIONS[kind](local, this.#actionPorts), (outcome) => {
      local.operation = undefined
      // A failure from before a restore says nothing about the restored VM, so it is not counted.
      if (outcome.ok || origin !== local.grant?.origin?.id) Object.assign(local, NO_FAILURES)
      else if (kind !== 'fetch' || !needsNoImages(local)) noteFailure(local, outcome.failure, this.#ports)
      this.#clearFailureIfStopped(local)
      if (outcome.ok && kind === 'start') this.#ports.events.record('vm-started', { ...named(local), why })
      this.#deps.changed()
      if (outcome.ok) this.#advance(local)
    })
  }

  /**
   * Clears the failure of a VM that is meant to be off, and is off. A start that was in progress when the stop arrived
   * fails after that stop. No later operation would succeed, so the VM would be shown as failed until its next start.
   */
  #clearFailureIfStopped(local: LocalVm): void {
    if (local.failure === undefined || local.machine !== undefined || local.grant?.wanted !== 'stopped')
      return
    if (this.#plan(local).kind !== 'none') return
    Object.assign(local, NO_FAILURES)
    this.#deps.changed()
  }

  /**
   * Handles a reconciliation step that has ended after its deadline. A guest that the step has started is treated like
   * any other guest: the reconciler (plan.ts) stops it if it is not wanted.
   */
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

  /**
   * Kills the guest during a shutdown if the plan asks for a kill, which must not wait for a guest that ignores its
   * power button. The shutdown in progress ends with the guest.
   */
  #killIfPlanned(local: LocalVm): void {
    const { kind, why } = this.#plan(local)
    if (kind !== 'kill') return
    local.operation = kind
    local.whyOperation = why
    this.#ports.events.record('vm-operation', { ...named(local), operation: kind, why })
    // A failure of the kill is ignored. The guest's shutdown then times out, and the VM's next operation is planned
    // again.
    this.#ports.guests.kill(local.vm, () => {})
  }

  /** Whether the VM's stored grant shows that the peer's previous process may have asked the guest to shut down. */
  #inheritsShutdown(local: LocalVm): boolean {
    const { boot, unrecordedUntilMs = 0 } = local
    if (boot !== undefined) return false
    return this.#openRenewal(local) !== undefined || this.#ports.clock.nowMs() < unrecordedUntilMs
  }

  #onEvent(event: MachineEvent): void {
    const { clock, events } = this.#ports
    if (event.kind === 'found') {
      noteFound(Object.assign(this.#local(event.machine.vm), NO_FAILURES), event.machine, events)
      this.#deps.changed()
    }
    if (event.kind === 'changed') {
      const { machine } = event
      // A guest that is paused for a move (`held`) may have just arrived on this host, so its local state is created if
      // necessary.
      const local = machine.state === 'held' ? this.#local(machine.vm) : this.#vms.get(machine.vm)
      if (local !== undefined && noteChange(local, machine, events)) this.#deps.changed()
    }
    if (event.kind === 'loopback' && noteLoopback(this.#vms.get(event.vm), event.open)) this.#deps.changed()
    if (event.kind !== 'exited') return
    const local = this.#vms.get(event.vm)
    if (local !== undefined) local.isPoweringOff ||= this.#inheritsShutdown(local)
    const host = { isStarted: this.#isStarted, isEnding: this.power.isHostEnding }
    if (local === undefined || !noteExit(local, event, host, { clock, events })) return
    this.#clearFailureIfStopped(local)
    this.#deps.changed()
    this.reconcile()
  }
}

const needsNoImages = ({ grant }: LocalVm): boolean =>
  grant?.wanted === 'stopped' && (grant.origin ?? grant.renewal) === undefined
