/**
 * One running guest: its processes, its QMP connection, and how it is paused, shut down or killed. `ended` settles only
 * when the guest's process is certainly gone; until then the VM counts as running.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { compareEpochs, type Epoch, printEpoch } from '../../protocols/epoch.ts'
import { GodwitError } from '../../protocols/errors.ts'
import type { Machine } from '../vm/hypervisor.ts'
import { releaseDisks, type RunningGuest } from './frozen-disks.ts'
import { GuestAgent } from './guest-agent.ts'
import {
  changeRecord,
  type MachineFolder,
  type MachineRecord,
  type Processes,
  readExit,
  syncRecord,
} from './machine-folder.ts'
import { isAlive, type ProcessId } from './processes.ts'
import { connectQmp, type Qmp } from './qmp.ts'
import { hasRoom, runStateOf, type RunState } from './run-state.ts'
import { type ServedDisks, switchToFiles } from './served-disks.ts'
import { announce } from './transfer/announcement.ts'
import { restoreBitmaps } from './transfer/changed-blocks.ts'
import { cancelMigration } from './transfer/migration.ts'

/**
 * How often the guest's process is checked. Usually its QMP connection closes first, which triggers a check at once.
 */
const CHECK_MS = 1_000
/** How often it is checked while something waits for a process to start or end. */
const POLL_MS = 5
/** The keeper writes the exit status right after the guest has ended; a killed keeper never does. */
const EXIT_MS = 2_000
/** A killed process may still have to write out memory, or wait for a disk. */
const KILL_MS = 30_000
/**
 * A guest ignores its power button until its ACPI driver runs, so the button is pressed again: soon at first, then less
 * often.
 */
const PRESS_MS = { min: 250, max: 2_000 }
/** How often it is tried whether a guest with a full disk can go on. */
const FULL_DISK_MS = 3_000
const MOVE = 'its move'

type GuestOptions = {
  readonly folder: MachineFolder
  readonly record: MachineRecord
  readonly processes: Processes
  /** The guest was paused, or goes on. */
  readonly onChange: (machine: Machine) => void
}

type Leaving = {
  readonly qmp: Qmp
  readonly ended: () => Promise<void>
  readonly free: () => void
}

export class Guest {
  readonly folder: MachineFolder
  readonly processes: Processes
  readonly agent: GuestAgent
  /**
   * Settles when the guest's process is gone and its keeper had time to write the exit status. Never settles after
   * `close`.
   */
  readonly ended: Promise<void>
  readonly #onChange: GuestOptions['onChange']
  readonly #woken = Promise.withResolvers<void>()
  #record: MachineRecord
  #qmp: Qmp | undefined
  #state: RunState
  /** What reads or writes the disks besides the guest. */
  #user: string | undefined
  /** It is being sent to another host. */
  #isLeaving = false
  #triedAt = -Infinity
  /** Disks that read their base from a process, until its file is complete. */
  #served: ServedDisks
  #closed = false
  #wake: () => void = () => {}

  constructor({ folder, record, processes, onChange }: GuestOptions) {
    this.folder = folder
    this.#record = record
    this.#state = record.arrival === undefined ? { state: 'running' } : heldBy(record.arrival)
    this.processes = processes
    this.agent = new GuestAgent(folder.socket('agent'), record.name)
    this.#onChange = onChange
    this.#served = record.served ?? []
    this.ended = this.#watch()
  }

  get record(): MachineRecord {
    return this.#record
  }

  /** Settles when a held guest runs on. */
  get woken(): Promise<void> {
    return this.#woken.promise
  }

  /** Whether QEMU answers within `timeoutMs`. */
  async isReady(timeoutMs: number): Promise<boolean> {
    const deadline = performance.now() + timeoutMs
    while (this.#qmp === undefined) {
      if (performance.now() > deadline || !(await isAlive(this.processes.guest))) return false
      await sleep(POLL_MS)
    }
    return true
  }

  /** Undefined when it has ended. @throws GodwitError HYPERVISOR when QEMU does not answer. */
  async access(): Promise<RunningGuest | undefined> {
    const isReady = await this.isReady(CHECK_MS)
    if (this.#qmp !== undefined && isReady)
      return { qmp: this.#qmp, socket: this.folder.socket('nbd'), use: this.#use }
    if (!(await isAlive(this.processes.guest))) return undefined
    throw new GodwitError({ code: 'HYPERVISOR', vm: this.record.name, why: 'its QEMU does not answer' })
  }

  readonly #use = (by: string): (() => void) => {
    if (this.#user !== undefined)
      throw new GodwitError({ code: 'BUSY', vm: this.record.name, by: this.#user })
    this.#user = by
    return () => (this.#user = undefined)
  }

  /**
   * Until `ended` its move controls the guest, which counts as running; until `free` nothing else reads its disks.
   *
   * @throws GodwitError ILLEGAL_STATE, BUSY
   */
  async leave(): Promise<Leaving> {
    const access = await this.access()
    const { state } = access === undefined ? { state: 'stopped' as const } : await this.describe()
    if (access === undefined || state !== 'running')
      throw new GodwitError({ code: 'ILLEGAL_STATE', vm: this.record.name, state, wanted: 'moved' })
    const free = access.use(MOVE)
    this.#isLeaving = true
    const ended = async (): Promise<void> => {
      this.#isLeaving = false
      await this.#refresh()
    }
    return { qmp: access.qmp, ended, free }
  }

  /** Ends a move, a capture and a command to the agent that an earlier peer has begun. One whose QEMU does not answer is left as it is. */
  async release(): Promise<void> {
    if (this.#qmp === undefined) return
    this.agent.collectAnswer()
    await cancelMigration(this.#qmp)
    await releaseDisks(this.#qmp)
    // QEMU has handed over the disks of a held guest.
    if ((await this.describe()).state !== 'held') await restoreBitmaps(this.#qmp)
  }

  async describe(): Promise<Machine> {
    this.#state = await this.#readState()
    return this.#machine()
  }

  async #readState(): Promise<RunState> {
    const { arrival } = this.record
    const state = await runStateOf(this.#qmp, this.#state.state === 'held' ? this.#state : undefined)
    // The guest runs at the source until the transfer has ended.
    if (this.#isLeaving && state.state === 'held') return { state: 'running' }
    return arrival === undefined || state.state === 'running' ? state : heldBy(arrival)
  }

  #machine(): Machine {
    const { vm, epoch, spec } = this.record
    return { vm, epoch, ...this.#state, pid: this.processes.guest.pid, ...(spec !== undefined && { spec }) }
  }

  /** Its memory and its disks are here. */
  async completeArrival(): Promise<void> {
    const { arrival } = this.record
    if (arrival !== undefined) await this.#change({ arrival: { ...arrival, isComplete: true } })
  }

  async #change(change: Partial<MachineRecord>): Promise<void> {
    this.#record = { ...this.#record, ...change }
    await changeRecord(this.folder, this.#record)
  }

  /** Lets a held guest run. */
  async wake(epoch: Epoch): Promise<Machine> {
    const { state } = await this.describe()
    const { arrival, epoch: earlier, name: vm } = this.record
    const order = compareEpochs(epoch, earlier)
    // An earlier peer, or the call before, may have done a part of it.
    if (state !== 'held' && (state !== 'running' || order !== 0))
      throw new GodwitError({ code: 'ILLEGAL_STATE', vm, state, wanted: 'woken' })
    if (order < 0) {
      const terms = { expected: printEpoch(earlier), found: printEpoch(epoch) }
      throw new GodwitError({ code: 'STALE', what: `the epoch of ${vm}`, ...terms })
    }
    if (order > 0) {
      this.#record = { ...this.#record, epoch }
      await syncRecord(this.folder, this.#record)
    }
    if (state === 'held') await this.#execute('cont')
    this.#woken.resolve()
    if (arrival !== undefined) await this.#change({ arrival: undefined })
    await this.#refresh()
    if (state === 'held') this.#settle()
    return this.#machine()
  }

  /** What need not hold up a guest that goes on. */
  #settle(): void {
    const qmp = this.#qmp
    if (qmp === undefined) return
    announce(qmp, this.agent)
    // Without it the next capture of its disks reads more.
    if (this.#user === undefined) void restoreBitmaps(qmp).catch(() => {})
  }

  async pause(): Promise<void> {
    // QEMU would ignore it, and the guest would go on when there is room.
    if (this.#state.paused === 'disk-full') {
      const { name: vm } = this.record
      throw new GodwitError({
        code: 'ILLEGAL_STATE',
        vm,
        state: 'paused because its disk is full',
        wanted: 'paused',
      })
    }
    await this.#command('stop')
  }

  async resume(): Promise<void> {
    await this.#command('cont')
  }

  /** A paused guest starts to boot when it is resumed. */
  async reset(): Promise<void> {
    await this.#command('system_reset')
  }

  /** The new state is known, and was reported, when this resolves. */
  async #command(name: string): Promise<void> {
    this.#refuseDuringMove()
    await this.#execute(name)
    await this.#refresh()
  }

  #refuseDuringMove(): void {
    const { name: vm } = this.record
    if (this.#state.state === 'held')
      throw new GodwitError({ code: 'ILLEGAL_STATE', vm, state: 'held', wanted: 'changed' })
    if (this.#isLeaving) throw new GodwitError({ code: 'BUSY', vm, by: MOVE })
  }

  async #execute(name: string): Promise<void> {
    if (this.#qmp === undefined && !(await this.isReady(CHECK_MS))) {
      const why = 'its QEMU does not answer'
      throw new GodwitError({ code: 'HYPERVISOR', vm: this.record.name, why })
    }
    await this.#qmp?.execute(name)
  }

  /** Reports a change of the state. */
  async #refresh(): Promise<void> {
    const state = await this.#readState()
    const known = this.#state
    if (this.#closed || (state.state === known.state && state.paused === known.paused)) return
    this.#state = state
    this.#onChange(this.#machine())
  }

  /** A guest that was paused by a full disk repeats the write, and is paused again if there is still no room. */
  async #resumeFullDisk(): Promise<void> {
    const qmp = this.#qmp
    const now = performance.now()
    if (qmp === undefined || this.#state.paused !== 'disk-full' || now < this.#triedAt + FULL_DISK_MS) return
    this.#triedAt = now
    if (await hasRoom(qmp)) await qmp.execute('cont')
  }

  async #switchToFiles(): Promise<void> {
    // The disks of a held guest are inactive, or still written to.
    if (this.#qmp === undefined || this.#served.length === 0) return
    if (this.#state.state === 'held' || this.#isLeaving) return
    this.#served = await switchToFiles(this.#qmp, this.#served)
  }

  /**
   * Presses the power button until the guest has shut down. @throws GodwitError TIMEOUT when it has not after
   * `graceMs`.
   */
  async powerOff(graceMs: number): Promise<void> {
    this.#refuseDuringMove()
    // A paused guest cannot react.
    if (this.#state.state === 'paused') await this.resume().catch(() => {})
    const deadline = performance.now() + graceMs
    let pressAt = -Infinity
    let waitMs = PRESS_MS.min
    while (await isAlive(this.processes.guest)) {
      const now = performance.now()
      if (now >= deadline) {
        const what = `the power-off of ${this.record.name}`
        throw new GodwitError({ code: 'TIMEOUT', what, afterMs: graceMs })
      }
      if (now >= pressAt) {
        pressAt = now + waitMs
        waitMs = Math.min(waitMs * 2, PRESS_MS.max)
        // Fails when the guest ends at this moment, which the loop's condition notices.
        await this.#qmp?.execute('system_powerdown').catch(() => {})
      }
      await sleep(POLL_MS)
    }
  }

  /** Resolves when the guest's process is gone. */
  async kill(): Promise<void> {
    await killProcess(this.processes.guest)
    const deadline = performance.now() + KILL_MS
    while (await isAlive(this.processes.guest)) {
      if (performance.now() > deadline)
        throw new GodwitError({ code: 'TIMEOUT', what: `the end of ${this.record.name}`, afterMs: KILL_MS })
      await sleep(POLL_MS)
    }
  }

  /** Stops watching the guest, which keeps running. */
  close(): void {
    this.#closed = true
    this.#qmp?.close()
    this.agent.close()
    this.#wake()
  }

  async #watch(): Promise<void> {
    while (!this.#closed && (await isAlive(this.processes.guest))) {
      if (this.#qmp === undefined) await this.#connect()
      await this.#resumeFullDisk().catch(() => {})
      await this.#switchToFiles().catch(() => {})
      await this.#pause(this.#qmp === undefined ? POLL_MS : CHECK_MS)
    }
    if (this.#closed) return new Promise(() => {})
    const deadline = performance.now() + EXIT_MS
    while (
      performance.now() < deadline &&
      (await isAlive(this.processes.keeper)) &&
      (await readExit(this.folder)) === undefined
    )
      await sleep(POLL_MS)
  }

  /** Ends early when `close` is called or QEMU closes its connection. The timer does not keep this process alive. */
  #pause(ms: number): Promise<void> {
    return new Promise((resolve) => {
      const timer = setTimeout(resolve, ms).unref()
      this.#wake = () => {
        clearTimeout(timer)
        resolve()
      }
    })
  }

  /** Fails without effect while QEMU does not listen yet, or has ended. */
  async #connect(): Promise<void> {
    const { qmp: path, name } = this.record
    const qmp = await connectQmp(path, name, CHECK_MS).catch(() => undefined)
    if (qmp === undefined) return
    if (this.#closed) return qmp.close()
    this.#qmp = qmp
    qmp.onEvent(({ name }) => {
      if (name === 'STOP' || name === 'RESUME') void this.#refresh()
    })
    void qmp.closed.then(() => {
      this.#qmp = undefined
      this.#wake()
    })
  }
}

const heldBy = ({ m }: NonNullable<MachineRecord['arrival']>): RunState => ({ state: 'held', arrived: m })

/** Checks first that the pid still belongs to the same process. */
async function killProcess(id: ProcessId): Promise<void> {
  if (!(await isAlive(id))) return
  try {
    process.kill(id.pid, 'SIGKILL')
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ESRCH') throw error
  }
}
