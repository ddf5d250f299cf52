/**
 * Tracks the state of one running guest, and pauses it, shuts it down and hands it to a move. guest-process.ts watches
 * its process. The VM counts as running until `ended` settles.
 *
 * Invariant: the peer may die between a command to QEMU and a write of the machine record. So the record is written
 * before the CPUs are stopped, and after they are resumed. A guest whose CPUs run is simply running, whatever its
 * record says. For any other guest the record is right.
 */
import { compareEpochs, type Epoch } from '../../../protocols/epoch.ts'
import { GodwitError } from '../../../protocols/errors.ts'
import type { KeptPause, Machine } from '../guests.ts'
import { lendFile } from './confinement.ts'
import { staleEpoch, wrongState } from '../common/failures.ts'
import { GuestProcess } from './guest-process.ts'
import { whyRootOf } from './launch.ts'
import { releaseDisks, type RunningGuest } from './disks/captures/frozen-disks.ts'
import type { Taken } from '../moment.ts'
import type { Preempt, Turn } from './disks/captures/capture-turns.ts'
import { hold, startGuard } from './hold.ts'
import { continueCpus, type Order, thaw } from './hold-marks.ts'
import { GuestAgent } from './agent/guest-agent.ts'
import {
  changeRecord,
  type MachineFolder,
  type MachineRecord,
  type Processes,
  syncRecord,
  usedFolder,
} from '../common/machine-folder.ts'
import { isAlive } from '../../base/processes.ts'
import type { KeyPlace } from './pairing/copy-address.ts'
import { GuestLink } from './pairing/link.ts'
import type { Qmp } from './qmp.ts'
import { hasRoom, RUNNING, runStateOf, type RunState, statusOf } from './run-state.ts'
import { ServedDisks } from './disks/files/served-disks.ts'
import { shutDown } from './shutdown.ts'
import { turns } from '../common/waits.ts'
import { announce } from './transfer/announcement.ts'
import { restoreBitmaps } from './transfer/changed-blocks.ts'
import { cancelMigration } from './transfer/migration.ts'
import type { LoopbackGuard } from '../common/loopback-guard.ts'
import { hasContainer } from './small-vm/guest-terms.ts'

/** The interval between attempts to resume a guest that a full disk or missing data has paused. */
const RESUME_MS = 3_000
const MOVE = 'its move'
/** The record fields of a normally running guest, which is neither arriving nor paused. */
const ORDINARY = { arrival: undefined, paused: undefined, isTakenBack: undefined }

type GuestOptions = {
  readonly folder: MachineFolder
  readonly record: MachineRecord
  readonly processes: Processes
  /** Is called when the guest is paused or resumed. */
  readonly onChange: (machine: Machine) => void
  /** Returns whether a read of this base would fail again, because data of its image has not been downloaded. */
  readonly lacksData?: ((base: string) => boolean) | undefined
  readonly loopback?: LoopbackGuard | undefined
}

export type Leaving = {
  readonly qmp: Qmp
  /**
   * Ends the phase in which an operator may pause and resume the moving guest. Call it before QEMU sends the last of
   * the memory, because a `cont` after that would succeed.
   */
  readonly seal: () => Promise<void>
  /**
   * Returns the guest to its earlier state, running or paused, after a failed move. Call it only while no other host
   * may run the guest.
   */
  readonly takeBack: () => Promise<void>
  readonly ended: () => Promise<void>
  readonly free: () => void
}

export class Guest {
  readonly folder: MachineFolder
  readonly processes: Processes
  readonly process: GuestProcess
  readonly agent: GuestAgent
  readonly link: GuestLink
  readonly keyPlace: KeyPlace
  readonly loopback: LoopbackGuard | undefined
  readonly ended: Promise<void>
  readonly #onChange: GuestOptions['onChange']
  readonly #lacksData: (base: string) => boolean
  readonly #woken = Promise.withResolvers<void>()
  #record: MachineRecord
  #state: RunState
  /** The operation that currently has exclusive use of the disks, such as a move or a capture. */
  #user: string | undefined
  /** Ends the capture of a recovery point. */
  #preempt: Preempt | undefined
  /** Whether a snapshot has briefly frozen or paused the guest. The guest's earlier state is reported meanwhile. */
  #isInSnapshot = false
  /** Whether the guest is being sent to another host. */
  #isLeaving = false
  /** Whether the guest is being sent to another host, but may still be paused and resumed. */
  #isUnsealed = false
  /** Whether commands are taking QEMU through intermediate run states, which must not be reported. */
  #isInTransit = false
  /** Serialises the commands that change the guest's state or record. */
  readonly #inTurn = turns()
  /**
   * Whether the last read of the run state failed. QEMU reports a change only once, so the next check reads the state
   * again.
   */
  #isStateUnread = false
  #triedAt = -Infinity
  /** Whether `release` must be retried, because QEMU did not answer when the peer adopted the guest. */
  #isUnreleased = false
  /** The disks that read their base over NBD until the base file is complete. */
  readonly #served: ServedDisks
  #found: Pick<Machine, 'wasStopped'> = {}

  constructor({ folder, record, processes, onChange, loopback, lacksData = () => false }: GuestOptions) {
    this.folder = usedFolder(folder, record)
    this.#record = record
    // A guest that does not answer counts as running, so that nothing treats its disks as free.
    this.#state = record.arrival === undefined ? RUNNING : { state: 'held', arrived: record.arrival.m }
    this.processes = processes
    this.agent = new GuestAgent(folder.socket('agent'), record.name)
    this.loopback = loopback
    this.#onChange = onChange
    this.#lacksData = lacksData
    this.#served = new ServedDisks(record)
    this.keyPlace = { folder: record.confinement?.lent ?? folder.path, user: record.confinement?.user }
    this.link = new GuestLink({
      name: record.name,
      keyPlace: this.keyPlace,
      admit: async (address) => loopback?.admit(record.vm, 'copy', address),
      connected: () => this.process.connected(),
      withDisks: async () => {
        this.#refuseDuringMove()
        await this.accessDisks()
        return this.process.connected()
      },
      inTurn: this.#inTurn,
      refresh: () => void this.#refresh(),
    })
    this.process = new GuestProcess(this.folder, record, processes, {
      beforeConnecting: () => this.#served.serve().catch(() => {}),
      check: async () => {
        if (this.#isUnreleased) await this.release().catch(() => {})
        if (this.#qmp !== undefined) void this.link.find()
        if (this.#isStateUnread) await this.#refresh()
        await this.#resumeAfterError().catch(() => {})
        await this.#switchToFiles().catch(() => {})
      },
      isSettled: () =>
        !this.#isUnreleased &&
        this.link.isFound &&
        !this.#isStateUnread &&
        this.#state.paused !== 'disk-full' &&
        this.#state.paused !== 'no-data' &&
        this.#served.haveSwitched,
      runStateChanged: () => void this.#refresh(),
      unwatched: () => {
        this.link.close()
        this.#served.close()
      },
    })
    this.ended = this.process.ended
  }

  get #qmp(): Qmp | undefined {
    return this.process.qmp
  }

  get record(): MachineRecord {
    return this.#record
  }

  /** Settles when `wake` has ended the `held` state of a moved guest. */
  get woken(): Promise<void> {
    return this.#woken.promise
  }

  /**
   * Returns the handle through which disk operations use the guest's QEMU, or undefined if the guest has ended.
   * @throws GodwitError HYPERVISOR when QEMU does not answer.
   */
  async access(): Promise<RunningGuest | undefined> {
    const isReady = await this.process.isReady()
    if (this.#qmp !== undefined && isReady)
      return {
        qmp: this.#qmp,
        socket: this.folder.socket('nbd'),
        use: this.#use,
        lend: (...terms) => lendFile(this.record.confinement, ...terms),
        whileSteady: async (work) => {
          if (!this.#hasDisks() || this.#isLeaving)
            throw new GodwitError({ code: 'BUSY', vm: this.record.name, by: MOVE })
          return this.link.whileSteady(work)
        },
        memorySocket: this.folder.socket('memory'),
        name: this.record.name,
        engine: this.process.engine,
        yields: (preempt) => {
          this.#preempt = preempt
          return () => (this.#preempt = undefined)
        },
        hold: (turn, work) => this.#hold(turn, work),
      }
    if (!(await isAlive(this.processes.guest))) return undefined
    throw this.process.silent()
  }

  /**
   * Works like `access`, and also reactivates the disks after a failed move. Use it to read the disks or change their
   * bitmaps.
   */
  async accessDisks(): Promise<RunningGuest | undefined> {
    const access = await this.access()
    if (access !== undefined && this.record.isTakenBack === true) await this.#inTurn(() => this.#activate())
    return access
  }

  async #hold(turn: Turn, work: () => Promise<void>): Promise<Taken> {
    const { cgroup, name } = this.record
    this.#isInSnapshot = true
    try {
      // The queue lets earlier commands finish first. A later command aborts the snapshot's freeze or pause of the
      // guest.
      const qmp = await this.#inTurn(() => this.process.connected())
      return await hold(
        { name, qmp, agent: this.agent, cgroup, order: this.#holdOrder(), inTurn: this.#inTurn },
        turn,
        work,
      )
    } finally {
      this.#isInSnapshot = false
      await this.#refresh()
      // The guest's clock stood still while it was paused, so `announce` sets it again.
      if (turn.moment.memory || turn.moment.meet) this.#announce()
    }
  }

  #announce(): void {
    if (this.#qmp !== undefined && this.#state.state === 'running') announce(this.#qmp, this.agent)
  }

  /**
   * Starts a guard process that cancels the guest's migration if the peer dies. Returns the function that ends the
   * guard.
   */
  async guardMigration(): Promise<() => void> {
    const guard = await startGuard({ ...this.#holdOrder(), isLeaving: true }, this.record)
    return () => void guard.end('.')
  }

  #holdOrder(): Order {
    const { pid } = this.processes.guest
    const { path, qmp } = this.folder
    return { folder: path, token: `${pid} `, pid, qmp, agent: this.folder.socket('agent') }
  }

  readonly #use = (by: string): (() => void) => {
    if (this.#user !== undefined)
      throw new GodwitError({ code: 'BUSY', vm: this.record.name, by: this.#user })
    this.#user = by
    return () => (this.#user = undefined)
  }

  /**
   * Hands the guest to an outgoing move. Until `ended` is called, the move controls the guest, whose reported state
   * stays the same. Until `free` is called, nothing else reads the guest's disks.
   *
   * @throws GodwitError ILLEGAL_STATE, BUSY
   */
  async leave(): Promise<Leaving> {
    await this.#preempt?.(MOVE)
    return this.#inTurn(async () => {
      const access = await this.access()
      if (access === undefined) throw wrongState(this.record.name, 'stopped', 'moved')
      const { state, paused } = await this.#catchUp()
      const isKept = paused === undefined || paused === 'operator' || paused === 'asleep'
      if (state === 'held' || !isKept) throw wrongState(this.record.name, state, 'moved')
      const { qmp } = access
      const free = access.use(MOVE)
      const endWatch = cancelOnSuspend(qmp)
      try {
        await this.#activate()
        await this.#change({ paused })
        // A suspended guest is sent as a paused guest. Older versions of QEMU would wake it, and newer versions could
        // not resume it at the source (`cancelOnSuspend`).
        if (paused === 'asleep') await this.#stopCpus()
      } catch (error) {
        endWatch()
        free()
        throw error
      }
      this.#isLeaving = this.#isUnsealed = true
      const ended = async (): Promise<void> => {
        endWatch()
        this.#isLeaving = this.#isUnsealed = false
        await this.#refresh()
      }
      const seal = (): Promise<void> => this.#inTurn(async () => void (this.#isUnsealed = false))
      return { qmp, seal, takeBack: () => this.#inTurn(() => this.#takeBack(qmp)), ended, free }
    })
  }

  async #takeBack(qmp: Qmp): Promise<void> {
    const { paused } = this.record
    this.#isUnsealed = false
    await cancelMigration(qmp)
    const status = await statusOf(qmp)
    if (status === 'postmigrate')
      await (paused === undefined ? qmp.execute('cont') : this.#change({ isTakenBack: true }))
    // The guest should be paused, but QEMU ignores a `stop` that arrives just after the migration has stopped the CPUs.
    if (status === 'running' && paused !== undefined) await qmp.execute('stop')
    if (paused === undefined) announce(qmp, this.agent)
  }

  /**
   * Cleans up any move, resume after a move, disk capture, pause for a snapshot or agent command that was in progress
   * when the peer last stopped. If QEMU does not answer, the cleanup runs once it does.
   */
  async release(): Promise<void> {
    const qmp = this.process.fence.isFrozen ? undefined : this.#qmp
    const isLate = this.#isUnreleased
    this.#isUnreleased = qmp === undefined
    if (qmp === undefined) return
    this.agent.collectAnswer()
    // The link to the synchronous copy is recovered first, because the following steps would block on a copy that
    // hangs.
    await this.link.find()
    await continueCpus(qmp, this.#holdOrder())
    void thaw(this.agent, this.#holdOrder()).catch(() => {})
    const wasStopped = (await statusOf(qmp).catch(() => '')) === 'finish-migrate'
    await cancelMigration(qmp)
    this.#found = wasStopped ? { wasStopped } : {}
    await releaseDisks(qmp)
    const hasArrived = this.record.arrival !== undefined
    // At adoption `describe` stores the state without reporting a change. A retry only reads the state, so that a
    // difference is reported.
    const { state } = isLate ? await this.#readState() : await this.describe()
    await this.#inTurn(() => this.#catchUp())
    if (hasArrived && state === 'running') announce(qmp, this.agent)
    if (this.#hasDisks()) await restoreBitmaps(qmp)
  }

  /** Returns whether QEMU's disks are active. QEMU deactivates the disks of a guest that it has sent. */
  #hasDisks(): boolean {
    return this.#state.state !== 'held' && this.record.isTakenBack !== true
  }

  async describe(): Promise<Machine> {
    this.#state = await this.#readState()
    return this.#machine()
  }

  async #readState(): Promise<RunState> {
    if (this.process.fence.isFrozen && this.#state.state !== 'held')
      return { state: 'paused', paused: 'fenced' }
    if (this.process.fence.isFrozen) return this.#state
    const isHidden = this.#isInTransit || this.#isInSnapshot
    const state = this.#qmp === undefined || isHidden ? undefined : await this.#askState(this.#qmp)
    this.#isStateUnread = state === undefined
    if (state === undefined) return this.#state
    if (!this.#isLeaving || state.state !== 'held') return state
    // A guest that is still being sent to another host is not reported as `held` (paused for the handover), because it
    // belongs to the source until the transfer has ended.
    return state.paused === undefined ? RUNNING : { state: 'paused', paused: state.paused }
  }

  async #askState(qmp: Qmp): Promise<RunState | undefined> {
    const state = await this.link.seen(() => runStateOf(qmp, () => this.record))
    return state?.paused === 'disk-error' && this.#served.mayLackData
      ? { ...state, paused: 'no-data' }
      : state
  }

  /**
   * Reads and reports the run state. Also updates the record, in case the write that should follow a resume was missed.
   *
   * @throws GodwitError HYPERVISOR when QEMU does not answer.
   */
  async #catchUp(): Promise<RunState> {
    const state = await this.#askState(await this.process.connected())
    if (state === undefined) throw this.process.silent()
    if (this.#isLeaving) return this.#state
    this.#report(state)
    if (state.state !== 'held')
      await this.#change(state.state === 'running' ? ORDINARY : { arrival: undefined })
    return state
  }

  #machine(): Machine {
    const { vm, epoch, spec } = this.record
    const whyRoot = whyRootOf(this.record)
    const loopbackOpen = this.loopback?.whyOpen(this.record)
    return {
      vm,
      epoch,
      ...this.#state,
      ...this.#found,
      pid: this.processes.guest.pid,
      startedAt: this.record.startedAt,
      ...(spec !== undefined && { spec }),
      ...(whyRoot !== undefined && { whyRoot }),
      ...(loopbackOpen !== undefined && { loopbackOpen }),
    }
  }

  /** Records the guest's new spec after devices were hot-plugged. */
  noteSpec(spec: string): Promise<Machine> {
    return this.#inTurn(async () => {
      await this.#change({ spec })
      return this.#machine()
    })
  }

  /** Records that the memory and the disks of an incoming guest have arrived completely. */
  async completeArrival(): Promise<void> {
    const { arrival } = this.record
    if (arrival !== undefined) await this.#change({ arrival: { ...arrival, isComplete: true } })
  }

  /**
   * Changes the machine record. The copy in memory is updated only after the file, so the next call repeats a failed
   * write.
   */
  async #change(change: Partial<MachineRecord>): Promise<void> {
    const record = { ...this.#record, ...change }
    if (JSON.stringify(record) === JSON.stringify(this.#record)) return
    const isSameEpoch = compareEpochs(record.epoch, this.#record.epoch) === 0
    await (isSameEpoch ? changeRecord : syncRecord)(this.folder, record)
    this.#record = record
  }

  /** Ends the `held` state of a moved guest. Afterwards the guest runs or is paused. */
  wake(epoch: Epoch, asked?: KeptPause): Promise<Machine> {
    return this.#inTurn(async () => {
      const { state, paused: before } = await this.describe()
      const { arrival, epoch: earlier, name: vm } = this.record
      const order = compareEpochs(epoch, earlier)
      // A guest that is already awake under this epoch is accepted, because an earlier call may have woken it, even
      // before a restart of the peer.
      if (state !== 'held' && order !== 0) throw wrongState(vm, state, 'woken')
      if (order < 0) throw staleEpoch(vm, earlier, epoch)
      const paused = asked ?? (before === 'asleep' ? before : undefined)
      if (state === 'held' && paused !== undefined)
        await this.#change({ epoch, paused, arrival: undefined, isTakenBack: arrival === undefined })
      else if (state === 'held') {
        await this.#change({ epoch, arrival: arrival && { ...arrival, isWaking: true } })
        await this.#run('cont')
      }
      this.#woken.resolve()
      await this.#refresh()
      return this.#machine()
    })
  }

  /** Lets the CPUs run. */
  async #run(command: 'cont' | 'system_wakeup'): Promise<void> {
    const qmp = await this.process.connected()
    await qmp.execute(command)
    // A failed write of the record is ignored, so that the guest runs even on a full disk. The next command that pauses
    // the guest repeats the write first.
    await this.#change(ORDINARY).catch(() => {})
    // The guest's announcement on the network and the restoring of its dirty bitmaps run in the background. Without the
    // bitmaps, the next capture only has to read more.
    announce(qmp, this.agent)
    if (this.#user === undefined) void restoreBitmaps(qmp).catch(() => {})
  }

  /**
   * Puts QEMU into its state `paused`. From `suspended` and `postmigrate` the only way leads through `running`, so both commands are sent
   * at once: the CPUs run while QEMU reads the second one.
   */
  async #stopCpus(first: 'system_wakeup' | 'cont' = 'system_wakeup'): Promise<void> {
    const qmp = await this.process.connected()
    this.#isInTransit = true
    // An error of `system_wakeup` is ignored, because QEMU refuses to wake a guest that is not suspended.
    const passed = qmp.execute(first).catch((error: unknown) => {
      if (first === 'cont') throw error
    })
    await Promise.all([passed, qmp.execute('stop')]).finally(() => (this.#isInTransit = false))
  }

  /**
   * Reactivates the disks of a paused guest whose move was rolled back. Until then QEMU can neither capture nor send
   * the guest.
   */
  async #activate(): Promise<void> {
    if (this.record.isTakenBack !== true) return
    if ((await this.#catchUp()).state !== 'paused') return
    await this.#stopCpus('cont')
    await this.#change({ isTakenBack: undefined })
    await restoreBitmaps(await this.process.connected())
  }

  pause(): Promise<void> {
    return this.#command(async () => {
      const { paused } = await this.#catchUp()
      // QEMU would ignore the `stop` for a guest that a full disk has paused, and the guest would resume once there is
      // space.
      if (paused === 'disk-full')
        throw wrongState(this.record.name, 'paused because its disk is full', 'paused')
      if (paused === 'no-data') throw wrongState(this.record.name, 'waiting for data', 'paused')
      if (await this.link.isWaiting())
        throw new GodwitError({ code: 'BUSY', vm: this.record.name, by: 'its synchronous copy' })
      await this.#change({ paused: this.#isLeaving ? 'operator' : undefined })
      await this.#stopCpus()
    }, true)
  }

  resume(): Promise<void> {
    return this.#command(() => this.#resume(), true)
  }

  async #resume(): Promise<void> {
    const qmp = await this.process.connected()
    if (!['running', 'suspended'].includes(await statusOf(qmp))) await this.#run('cont')
    if ((await statusOf(qmp)) === 'suspended') await this.#run('system_wakeup')
  }

  /** Resets the guest. A paused guest boots when it is resumed, and a suspended guest boots at once. */
  reset(): Promise<void> {
    return this.#command(async () => {
      if (this.#state.paused === 'asleep') await this.#resume()
      await this.link.keepWaiting()
      await (await this.process.connected()).execute('system_reset')
    })
  }

  /**
   * Runs a power command in the guest's queue, and resolves once the new state has been read and reported. With
   * `isCarried`, the command is also allowed during a move until `seal`.
   */
  async #command(run: () => Promise<void>, isCarried = false): Promise<void> {
    if (this.#isInSnapshot) await this.#preempt?.('a command for its guest')
    return this.#inTurn(async () => {
      if (!isCarried || !this.#isUnsealed) this.#refuseDuringMove()
      await run()
      await this.#refresh()
    })
  }

  #refuseDuringMove(): void {
    const { name: vm } = this.record
    if (this.#state.state === 'held') throw wrongState(vm, 'held', 'changed')
    if (this.#isLeaving) throw new GodwitError({ code: 'BUSY', vm, by: MOVE })
  }

  async #refresh(): Promise<void> {
    this.#report(await this.#readState())
  }

  /** Reports a change of the state. */
  #report(state: RunState): void {
    const known = this.#state
    if (this.process.isClosed || (state.state === known.state && state.paused === known.paused)) return
    this.#state = state
    this.#onChange(this.#machine())
  }

  /**
   * Resumes a guest that a full disk or missing data has paused. The guest repeats its request, and is paused again if
   * that still fails.
   */
  async #resumeAfterError(): Promise<void> {
    const qmp = this.#qmp
    const { paused } = this.#state
    const hasData = paused === 'no-data' && !this.#served.earlyBases.some(this.#lacksData)
    const now = performance.now()
    if (qmp === undefined || (paused !== 'disk-full' && !hasData) || now < this.#triedAt + RESUME_MS) return
    this.#triedAt = now
    if (!(await hasRoom(qmp)) || this.link.isUnsteady) return
    await qmp.execute('cont')
    announce(qmp, this.agent)
  }

  async #switchToFiles(): Promise<void> {
    // A guest that is paused for the handover of a move is skipped, because its disks are inactive or are still being
    // written by the move.
    if (this.#qmp !== undefined && this.#hasDisks() && !this.#isLeaving && !this.#isInSnapshot)
      await this.#served.switch(this.#qmp)
  }

  /**
   * Resolves when the guest has shut down.
   * @throws GodwitError TIMEOUT when it has not after `graceMs`.
   */
  async powerOff(graceMs: number): Promise<void> {
    this.#refuseDuringMove()
    await this.#preempt?.('its shutdown')
    // A paused guest is resumed first, because it could not react to the shutdown request.
    if (this.#state.state === 'paused') await this.resume().catch(() => {})
    const isDown = await shutDown(graceMs, {
      process: this.processes.guest,
      agent: this.agent,
      hasButton: !hasContainer(this.record),
      qmp: () => this.#qmp,
      wakeUp: async () => (this.#state.paused === 'asleep' ? this.resume() : undefined),
    })
    const what = `the power-off of ${this.record.name}`
    if (!isDown) throw new GodwitError({ code: 'TIMEOUT', what, afterMs: graceMs })
  }

  /** Stops watching the guest, which keeps running. */
  close(): void {
    this.process.close()
    this.agent.close()
    this.link.close()
    this.#served.close()
  }
}

/**
 * Cancels the migration of a guest that suspends itself meanwhile. The next attempt treats the guest as asleep from the
 * start. QEMU 10 aborts if a guest that it has sent in the state `suspended` is resumed at the source.
 *
 * @returns The function that ends the watch.
 */
function cancelOnSuspend(qmp: Qmp): () => void {
  let isSuspended = false
  return qmp.onEvent(({ name, data }) => {
    if (name === 'SUSPEND' || name === 'WAKEUP') isSuspended = name === 'SUSPEND'
    if (isSuspended && (name === 'SUSPEND' || (name === 'MIGRATION' && data['status'] === 'setup')))
      void qmp.execute('migrate_cancel').catch(() => {})
  })
}
