/**
 * One running guest: its state, and how it is paused, shut down and sent away. guest-process.ts watches its process. Until `ended`
 * settles the VM counts as running.
 *
 * Invariant: this process may die between a command to QEMU and a write of the record. So the record is written before CPUs are stopped,
 * and after they run: a guest that runs is an ordinary one whatever its record says, and any other is what its record says.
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
import { GuestAgent } from './guest-agent.ts'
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
import { hasContainer } from './small-vm/guest-terms.ts'

/** How often it is tried whether a guest with a full disk can go on. */
const FULL_DISK_MS = 3_000
const MOVE = 'its move'
/** The record of a guest that runs. */
const ORDINARY = { arrival: undefined, paused: undefined, isTakenBack: undefined }

type GuestOptions = {
  readonly folder: MachineFolder
  readonly record: MachineRecord
  readonly processes: Processes
  /** The guest was paused, or goes on. */
  readonly onChange: (machine: Machine) => void
}

export type Leaving = {
  readonly qmp: Qmp
  /** Until this an operator may pause and resume the guest. Call it before QEMU writes the last of the memory: `cont` would then succeed. */
  readonly seal: () => Promise<void>
  /** After a failure: the guest is as it was before, running or paused. Only while no other host may run it. */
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
  readonly ended: Promise<void>
  readonly #onChange: GuestOptions['onChange']
  readonly #woken = Promise.withResolvers<void>()
  #record: MachineRecord
  #state: RunState
  /** What reads or writes the disks besides the guest. */
  #user: string | undefined
  /** Ends the capture of a recovery point. */
  #preempt: Preempt | undefined
  /** A snapshot freezes or stops it for a moment. It is reported as it was before. */
  #isInSnapshot = false
  /** It is being sent to another host. */
  #isLeaving = false
  /** It is being sent, and may still be paused and resumed. */
  #isUnsealed = false
  /** Commands that pass through other states are in progress. */
  #isInTransit = false
  /** For commands that change the state or the record. */
  readonly #inTurn = turns()
  /** QEMU reports a change only once, so a state that could not be read then is read again at the next check. */
  #isStateUnread = false
  #triedAt = -Infinity
  /** Its QEMU did not answer when this process found it. */
  #isUnreleased = false
  /** Disks that read their base from a process, until its file is complete. */
  readonly #served: ServedDisks
  #found: Pick<Machine, 'wasStopped'> = {}

  constructor({ folder, record, processes, onChange }: GuestOptions) {
    this.folder = usedFolder(folder, record)
    this.#record = record
    // A guest that does not answer counts as running, so that nothing treats its disks as free.
    this.#state = record.arrival === undefined ? RUNNING : { state: 'held', arrived: record.arrival.m }
    this.processes = processes
    this.agent = new GuestAgent(folder.socket('agent'), record.name)
    this.#onChange = onChange
    this.#served = new ServedDisks(record)
    this.keyPlace = { folder: record.confinement?.lent ?? folder.path, user: record.confinement?.user }
    this.link = new GuestLink({
      name: record.name,
      keyPlace: this.keyPlace,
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
        await this.#resumeFullDisk().catch(() => {})
        await this.#switchToFiles().catch(() => {})
      },
      isSettled: () =>
        !this.#isUnreleased &&
        this.link.isFound &&
        !this.#isStateUnread &&
        this.#state.paused !== 'disk-full' &&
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

  /** Settles when a held guest has become an ordinary one. */
  get woken(): Promise<void> {
    return this.#woken.promise
  }

  /** Undefined when it has ended. @throws GodwitError HYPERVISOR when QEMU does not answer. */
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

  /** As `access`, for a caller that reads the disks or changes their bitmaps. */
  async accessDisks(): Promise<RunningGuest | undefined> {
    const access = await this.access()
    if (access !== undefined && this.record.isTakenBack === true) await this.#inTurn(() => this.#activate())
    return access
  }

  async #hold(turn: Turn, work: () => Promise<void>): Promise<Taken> {
    const { cgroup, name } = this.record
    this.#isInSnapshot = true
    try {
      // Commands that came before end first. Later ones end the hold.
      const qmp = await this.#inTurn(() => this.process.connected())
      return await hold(
        { name, qmp, agent: this.agent, cgroup, order: this.#holdOrder(), inTurn: this.#inTurn },
        turn,
        work,
      )
    } finally {
      this.#isInSnapshot = false
      await this.#refresh()
      // Its clock has stood still meanwhile.
      if (turn.moment.memory || turn.moment.meet) this.#announce()
    }
  }

  #announce(): void {
    if (this.#qmp !== undefined && this.#state.state === 'running') announce(this.#qmp, this.agent)
  }

  /** Has the guest's migration cancelled if this process dies. @returns Ends that. */
  async guardMigration(): Promise<() => void> {
    const guard = await startGuard({ ...this.#holdOrder(), isLeaving: true }, this.record)
    return () => void guard.end('.')
  }

  #holdOrder(): Order {
    const [{ pid }, { path, qmp }] = [this.processes.guest, this.folder]
    return { folder: path, token: `${pid} `, pid, qmp, agent: this.folder.socket('agent') }
  }

  readonly #use = (by: string): (() => void) => {
    if (this.#user !== undefined)
      throw new GodwitError({ code: 'BUSY', vm: this.record.name, by: this.#user })
    this.#user = by
    return () => (this.#user = undefined)
  }

  /**
   * Until `ended` its move controls the guest, which keeps the state that it has; until `free` nothing else reads its disks.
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
        // Older versions of QEMU would wake it, and newer ones could not take it back (`cancelOnSuspend`).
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
    // QEMU has ignored a `stop` that came just after its own.
    if (status === 'running' && paused !== undefined) await qmp.execute('stop')
    if (paused === undefined) announce(qmp, this.agent)
  }

  /**
   * Ends a move, a wake, a capture, a hold and a command to the agent that an earlier peer has begun. For one whose QEMU does not answer, that
   * happens when it does.
   */
  async release(): Promise<void> {
    const qmp = this.process.fence.isFrozen ? undefined : this.#qmp
    const isLate = this.#isUnreleased
    this.#isUnreleased = qmp === undefined
    if (qmp === undefined) return
    this.agent.collectAnswer()
    // First: what follows would wait for a copy that hangs.
    await this.link.find()
    await continueCpus(qmp, this.#holdOrder())
    void thaw(this.agent, this.#holdOrder()).catch(() => {})
    const wasStopped = (await statusOf(qmp).catch(() => '')) === 'finish-migrate'
    await cancelMigration(qmp)
    this.#found = wasStopped ? { wasStopped } : {}
    await releaseDisks(qmp)
    const hasArrived = this.record.arrival !== undefined
    // The state in which a guest is found is no change.
    const { state } = isLate ? await this.#readState() : await this.describe()
    await this.#inTurn(() => this.#catchUp())
    if (hasArrived && state === 'running') announce(qmp, this.agent)
    if (this.#hasDisks()) await restoreBitmaps(qmp)
  }

  /** QEMU has handed over the disks of a guest that it has sent. */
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
    // The guest is the source's until the transfer has ended.
    return state.paused === undefined ? RUNNING : { state: 'paused', paused: state.paused }
  }

  #askState(qmp: Qmp): Promise<RunState | undefined> {
    return this.link.seen(() => runStateOf(qmp, () => this.record))
  }

  /**
   * Reports the state, and makes the write that was to follow when the CPUs began to run.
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
    return {
      vm,
      epoch,
      ...this.#state,
      ...this.#found,
      pid: this.processes.guest.pid,
      ...(spec !== undefined && { spec }),
      ...(whyRoot !== undefined && { whyRoot }),
    }
  }

  /** Devices were plugged in. */
  noteSpec(spec: string): Promise<Machine> {
    return this.#inTurn(async () => {
      await this.#change({ spec })
      return this.#machine()
    })
  }

  /** Its memory and its disks are here. */
  async completeArrival(): Promise<void> {
    const { arrival } = this.record
    if (arrival !== undefined) await this.#change({ arrival: { ...arrival, isComplete: true } })
  }

  /** The record in memory never runs ahead of the file, so a write that has failed is made again. */
  async #change(change: Partial<MachineRecord>): Promise<void> {
    const record = { ...this.#record, ...change }
    if (JSON.stringify(record) === JSON.stringify(this.#record)) return
    const isSameEpoch = compareEpochs(record.epoch, this.#record.epoch) === 0
    await (isSameEpoch ? changeRecord : syncRecord)(this.folder, record)
    this.#record = record
  }

  /** Makes a held guest an ordinary one, which runs or is paused. */
  wake(epoch: Epoch, asked?: KeptPause): Promise<Machine> {
    return this.#inTurn(async () => {
      const { state, paused: before } = await this.describe()
      const { arrival, epoch: earlier, name: vm } = this.record
      const order = compareEpochs(epoch, earlier)
      // An earlier peer, or the call before, may have done it.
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
    // The guest runs also when the disk is full. The next command that stops it makes this write first.
    await this.#change(ORDINARY).catch(() => {})
    // Neither holds up the guest. Without the bitmaps the next capture of its disks reads more.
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
    // QEMU refuses to wake a guest that is not suspended.
    const passed = qmp.execute(first).catch((error: unknown) => {
      if (first === 'cont') throw error
    })
    await Promise.all([passed, qmp.execute('stop')]).finally(() => (this.#isInTransit = false))
  }

  /** QEMU neither captures nor sends a guest that was taken back, until it has taken back the disks too. */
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
      // QEMU would ignore it, and the guest would go on when there is room.
      if (paused === 'disk-full')
        throw wrongState(this.record.name, 'paused because its disk is full', 'paused')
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

  /** A paused guest starts to boot when it is resumed, one that is asleep at once. */
  reset(): Promise<void> {
    return this.#command(async () => {
      if (this.#state.paused === 'asleep') await this.#resume()
      await this.link.keepWaiting()
      await (await this.process.connected()).execute('system_reset')
    })
  }

  /** The new state is known, and was reported, when this resolves. */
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

  /** A guest that was paused by a full disk repeats the write, and is paused again if there is still no room. */
  async #resumeFullDisk(): Promise<void> {
    const qmp = this.#qmp
    const now = performance.now()
    if (qmp === undefined || this.#state.paused !== 'disk-full' || now < this.#triedAt + FULL_DISK_MS) return
    this.#triedAt = now
    if (!(await hasRoom(qmp)) || this.link.isUnsteady) return
    await qmp.execute('cont')
    announce(qmp, this.agent)
  }

  async #switchToFiles(): Promise<void> {
    // The disks of a held guest are inactive, or still written to.
    if (this.#qmp !== undefined && this.#hasDisks() && !this.#isLeaving && !this.#isInSnapshot)
      await this.#served.switch(this.#qmp)
  }

  /** Resolves when the guest has shut down. @throws GodwitError TIMEOUT when it has not after `graceMs`. */
  async powerOff(graceMs: number): Promise<void> {
    this.#refuseDuringMove()
    await this.#preempt?.('its shutdown')
    // A paused guest cannot react.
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
 * Cancels the migration of a guest that suspends itself meanwhile; the next attempt sends it as one that is asleep. QEMU 10 aborts when a
 * guest that it has sent in its state `suspended` is to go on at the source.
 *
 * @returns Ends the watch.
 */
function cancelOnSuspend(qmp: Qmp): () => void {
  let isSuspended = false
  return qmp.onEvent(({ name, data }) => {
    if (name === 'SUSPEND' || name === 'WAKEUP') isSuspended = name === 'SUSPEND'
    if (isSuspended && (name === 'SUSPEND' || (name === 'MIGRATION' && data['status'] === 'setup')))
      void qmp.execute('migrate_cancel').catch(() => {})
  })
}
