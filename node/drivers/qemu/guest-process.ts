/**
 * Manages the QEMU process of one guest: watches it until it is certainly gone, keeps a QMP connection to it, queries
 * its version and CPU, and kills it.
 */
import { endingOnBeat } from '../../../protocols/beat.ts'
import type { GodwitError } from '../../../protocols/errors.ts'
import type { Engine } from '../../../protocols/move/messages.ts'
import { isAlive, signalProcess } from '../../base/processes.ts'
import { sealSockets } from './confinement.ts'
import { engineOf } from './engine.ts'
import { qemuFailure } from '../common/failures.ts'
import { type MachineFolder, type MachineRecord, type Processes, readExit } from '../common/machine-folder.ts'
import { type FenceState, readFence, UNFENCED } from './pairing/fence-files.ts'
import { connectQmp, type Qmp } from './qmp.ts'
import { poll, POLL_MS, turns, waitFor, within } from '../common/waits.ts'

/** How often the guest's process is checked. Usually its QMP connection closes first, which triggers a check at once. */
const CHECK_MS = 1_000
/**
 * The most consecutive checks of the QEMU process that are skipped while QMP is connected, and neither a fence nor the
 * owner's callbacks need a check.
 */
const SKIPPED_CHECKS_MAX = 9
/**
 * The time to wait for a guest's exit status. The keeper, the guest's parent process, writes it right after the guest
 * has ended, but a killed keeper never does.
 */
const EXIT_MS = 2_000
/** The time to wait for a killed process to exit. It may still have to write out memory, or wait for a disk. */
const KILL_MS = 30_000
/**
 * The time to wait for QEMU's version and CPU, which normally takes milliseconds. A hung QEMU must not delay the
 * adoption of other guests.
 */
const ENGINE_MS = 5_000

/** The fields of the machine record that do not change while the process lives. */
type Started = Pick<MachineRecord, 'confinement' | 'name' | 'qmp'>

type Owner = {
  /**
   * Runs at each check of the process before QMP is connected, because QEMU does not answer until it can open its
   * disks. `check` runs afterwards. Neither may fail.
   */
  beforeConnecting(): Promise<void>
  check(): Promise<void>
  /**
   * Returns whether `beforeConnecting` and `check` currently have nothing to do. Without this method no check is
   * skipped.
   */
  isSettled?(): boolean
  runStateChanged(): void
  /** Is called when the process is gone, or after `close`. */
  unwatched(): void
}

export class GuestProcess {
  /**
   * Settles when the QEMU process is gone and its keeper had time to write the exit status. Never settles after
   * `close`.
   */
  readonly ended: Promise<void>
  readonly #folder: MachineFolder
  readonly #record: Started
  readonly #processes: Processes
  readonly #owner: Owner
  #qmp: Qmp | undefined
  /** The time of the guest's last reset that this process has seen, or 0. */
  resetAtMs = 0
  #closed = false
  /** Ends the pause between two checks of the QEMU process early. */
  #pause = new AbortController()
  #engine: Required<Omit<Engine, 'cards'>> | undefined
  #learning: Promise<void> | undefined
  #fence = UNFENCED
  readonly #inTurn = turns()

  constructor(folder: MachineFolder, record: Started, processes: Processes, owner: Owner) {
    this.#folder = folder
    this.#record = record
    this.#processes = processes
    this.#owner = owner
    this.ended = this.#watch()
  }

  get qmp(): Qmp | undefined {
    return this.#qmp
  }

  /**
   * The state of the fence, which freezes the guest when its lease ends, from the last `readFence`. A frozen QEMU
   * answers nothing, but executes the commands that it was sent once it is thawed.
   */
  get fence(): FenceState {
    return this.#fence
  }

  /** Reads the fence state again, and tells the owner if the guest was frozen or thawed. It never fails. */
  readFence(): Promise<void> {
    return this.#inTurn(async () => {
      const wasFrozen = this.#fence.isFrozen
      this.#fence = await readFence(this.#folder, this.#processes)
      if (this.#fence.isFrozen === wasFrozen) return
      this.#pause.abort()
      this.#owner.runStateChanged()
    })
  }

  get isClosed(): boolean {
    return this.#closed
  }

  /**
   * The guest's QEMU version, accelerator and CPU. If they are still unknown, QEMU is asked again. Until it answers,
   * the guest cannot move live.
   */
  get engine(): Required<Omit<Engine, 'cards'>> | undefined {
    if (this.#engine === undefined) void this.learnEngine()
    return this.#engine
  }

  /** Queries QEMU for the value of `engine`. It never fails. After ENGINE_MS the query goes on in the background. */
  learnEngine(): Promise<void> {
    const learning = (this.#learning ??= this.connected()
      .then(async (qmp) => void (this.#engine = await engineOf(qmp)))
      .catch(() => (this.#learning = undefined)))
    return within("QEMU's version and CPU", ENGINE_MS, () => learning).catch(() => {})
  }

  /** Whether QEMU answers within `timeoutMs`. */
  async isReady(timeoutMs = CHECK_MS): Promise<boolean> {
    const isKnown = (): boolean => this.#qmp !== undefined || this.#fence.isFrozen
    await poll(timeoutMs, async () => isKnown() || !(await isAlive(this.#processes.guest)))
    return this.#qmp !== undefined && !this.#fence.isFrozen
  }

  async connected(): Promise<Qmp> {
    if (this.#qmp === undefined) await this.isReady()
    if (this.#qmp === undefined || this.#fence.isFrozen) throw this.silent()
    return this.#qmp
  }

  silent(): GodwitError {
    const why = this.#fence.isFrozen
      ? 'it is frozen, because its lease has ended'
      : 'its QEMU does not answer'
    return qemuFailure(this.#record.name, why)
  }

  /** Resolves when the guest's process is gone. */
  async kill(): Promise<void> {
    const { guest } = this.#processes
    await signalProcess(guest, 'SIGKILL')
    await waitFor(`the end of ${this.#record.name}`, KILL_MS, async () => !(await isAlive(guest)))
    // The loop that watches the process is woken explicitly, because a guest that was found frozen has no QMP
    // connection whose closing would wake it.
    this.#pause.abort()
  }

  /** Stops watching the process, which keeps running. */
  close(): void {
    this.#closed = true
    this.#qmp?.close()
    this.#pause.abort()
  }

  async #watch(): Promise<void> {
    await this.readFence()
    while (!this.#closed && (await isAlive(this.#processes.guest))) {
      // The abort signal is created first, so that an exit during this check cuts the following pause short.
      const { signal } = (this.#pause = new AbortController())
      if (this.#fence.isFenced) await this.readFence()
      await this.#owner.beforeConnecting()
      if (this.#qmp === undefined && !this.#fence.isFrozen) await this.#connect()
      if (!this.#fence.isFrozen) await this.#owner.check()
      await this.#rest(this.#qmp === undefined && !this.#fence.isFrozen ? POLL_MS : CHECK_MS, signal)
    }
    this.#owner.unwatched()
    if (this.#closed) return new Promise(() => {})
    const { keeper } = this.#processes
    await poll(EXIT_MS, async () => !(await isAlive(keeper)) || (await readExit(this.#folder)) !== undefined)
  }

  /** Waits until the next check. A connected QEMU needs few checks, because its exit closes the QMP connection. */
  #rest(pauseMs: number, signal: AbortSignal): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>()
    let skipped = 0
    const look = (): void => {
      const isSettled = this.#qmp !== undefined && !this.#fence.isFenced && this.#owner.isSettled?.() === true
      if (isSettled && skipped++ < SKIPPED_CHECKS_MAX) timer = setTimeout(look, endingOnBeat(CHECK_MS))
      else resolve()
    }
    // This timer keeps Node running. Otherwise Node could exit after QEMU has closed its connection, before `ended` settles.
    let timer = setTimeout(look, endingOnBeat(pauseMs))
    if (signal.aborted) resolve()
    signal.addEventListener('abort', () => resolve())
    return promise.finally(() => clearTimeout(timer))
  }

  /** Tries to connect to QMP. Does nothing if QEMU does not listen yet, or has ended. */
  async #connect(): Promise<void> {
    const { qmp: path, name, confinement } = this.#record
    const qmp = await connectQmp(path, name, CHECK_MS).catch(() => undefined)
    if (qmp === undefined) return
    if (confinement !== undefined) await sealSockets(confinement)
    if (this.#closed) return qmp.close()
    this.#qmp = qmp
    qmp.onEvent(({ name }) => {
      if (['STOP', 'RESUME', 'SUSPEND', 'WAKEUP'].includes(name)) this.#owner.runStateChanged()
      if (name === 'RESET') this.resetAtMs = Date.now()
    })
    void qmp.closed.then(() => {
      this.#qmp = undefined
      this.#pause.abort()
    })
  }
}
