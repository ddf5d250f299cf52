/**
 * QEMU's guests (node/drivers/guests.ts). Each guest has a keeper process (keeper.sh), so it survives the
 * end or crash of this process; `inspect` finds it again:
 *
 *   not running ──start (guest-start.ts)──▶ running ──its process ends──▶ `exited` is sent ──▶ not running
 *                                            ▲   │
 *                                     inspect │   ▼ this process ends
 *                                          not watched ──its process ends──▶ the next `inspect` sends `exited`
 *
 * A guest that comes from another host while it runs there is not reported before all of it is here:
 *
 *   not running ──receive──▶ waiting ──arrived──▶ held ──wake──▶ running or paused
 *        ▲──── failure, kill ────┘
 *
 * Invariant: a VM never has two guests on this host. The keeper and its guest hold a lock in the VM's folder while they
 * live.
 */
import { mkdir, readdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Epoch } from '../../../protocols/epoch.ts'
import { GodwitError } from '../../../protocols/errors.ts'
import type { VmId } from '../../../protocols/ids.ts'
import type { Engine, Platform } from '../../../protocols/move/messages.ts'
import {
  type Guests,
  type KeptPause,
  type Machine,
  type MachineEvent,
  type MachineUsage,
  PROBING,
} from '../guests.ts'
import { removeGroup } from './control-group.ts'
import type { RunningGuest } from './frozen-disks.ts'
import { Guest } from './guest.ts'
import { wasTerminated } from './keeper.ts'
import { LOCK_SECONDS, READY_MS, startGuest, stillRunning } from './guest-start.ts'
import {
  closeRecord,
  isVmId,
  machineFolder,
  readExit,
  readProcesses,
  readRecord,
  readTail,
  revokePermit,
  type MachineFolder,
  type MachineRecord,
} from './machine-folder.ts'
import { GuestEngines } from './guest-engines.ts'
import { HostQemu } from './host-qemu.ts'
import { GuestTraffic } from './guest-traffic.ts'
import type { Accelerator, DiskFile, QemuMachine } from './machine.ts'
import { answer, POLL_MS, waitFor } from './waits.ts'
import { isAlive, usageOf } from '../../base/processes.ts'

/** A running guest answers at once. One whose QEMU hangs must not delay the others. */
const ADOPT_MS = 3_000
/** As the port promises. */
const LOG_BYTES_MAX = 64 * 1024
/** For the refusal of each command. */
const WANTED = { pause: 'paused', resume: 'resumed', reset: 'reset' }

export type HypervisorOptions = {
  /** Contains the machine folders (machine-folder.ts); created when it does not exist. */
  readonly folder: string
  /** 'auto' probes the host. Another value is used without a test; 'none' starts no guests. */
  readonly accelerator?: 'auto' | Accelerator | 'none'
  /** Receives reasons why guests run slowly or without isolation, for the journal. */
  readonly note?: (text: string) => void
}

export type QemuHypervisor = Guests<DiskFile> & {
  /** The QEMU of a VM, for reading its disks; undefined when no guest runs. */
  readonly runningGuest: (vm: VmId) => Promise<RunningGuest | undefined>
  /** The guest of a VM, for its move; undefined when none runs. */
  readonly guestOf: (vm: VmId) => Promise<Guest | undefined>
  /** Starts a machine that waits for the memory of a guest, which comes with move `m`. Ends an earlier one that was never woken. */
  readonly receive: (machine: QemuMachine, m: string) => Promise<WaitingGuest>
  /** As in the port GuestTransfer. */
  readonly engineOf: (vm: VmId) => Engine | undefined
  readonly platform: () => Platform | undefined
  /** Settles when accelerator and platform are known, or after a few seconds. */
  opened(): Promise<void>
  /** Stops watching the guests, which keep running. */
  close(): Promise<void>
}

type WaitingGuest = {
  readonly guest: Guest
  /** Everything is here: from now on the guest is reported, as held. */
  readonly arrived: () => Promise<void>
}

export async function openHypervisor(options: HypervisorOptions): Promise<QemuHypervisor> {
  const { folder, accelerator = 'auto', note = () => {} } = options
  await mkdir(folder, { recursive: true, mode: 0o700 })
  const host = new HostQemu({ accelerator, cache: join(folder, 'probe.json'), note })
  const guests = new GuestTable(folder, host, note)
  return {
    get accelerator() {
      return host.accelerator
    },
    get lacksKvm() {
      return (
        host.isAutomatic &&
        host.accelerator !== PROBING &&
        (host.accelerator !== 'kvm' || guests.hasEmulated())
      )
    },
    platform: () => host.platform(),
    engineOf: (vm) => guests.engineOf(vm),
    opened: () => host.opened(),
    inspect: (done) => answer(guests.inspect(), done),
    start: (machine, done) => answer(guests.start(machine), done),
    powerOff: (vm, graceMs, done) => answer(guests.powerOff(vm, graceMs), done),
    kill: (vm, done) => answer(guests.kill(vm), done),
    pause: (vm, done) => answer(guests.command(vm, 'pause'), done),
    resume: (vm, done) => answer(guests.command(vm, 'resume'), done),
    reset: (vm, done) => answer(guests.command(vm, 'reset'), done),
    wake: (vm, epoch, done, paused) => answer(guests.wake(vm, epoch, paused), done),
    onEvent: (handler) => void guests.handlers.push(handler),
    serialLog: (vm, lines, done) => answer(guests.serialLog(vm, lines), done),
    usage: (done) => answer(guests.usage(), done),
    forget: (vm, done) => answer(guests.forget(vm), done),
    runningGuest: async (vm) => (await guests.started(vm))?.accessDisks(),
    guestOf: (vm) => guests.started(vm),
    receive: (machine, m) => guests.receive(machine, m),
    close: async () => {
      await Promise.all([host.close(), guests.close()])
    },
  }
}

class GuestTable {
  readonly handlers: ((event: MachineEvent) => void)[] = []
  readonly #root: string
  readonly #host: HostQemu
  readonly #engines = new GuestEngines()
  readonly #note: (text: string) => void
  readonly #running = new Map<VmId, Guest>()
  readonly #traffic = new GuestTraffic()
  /** Machines that wait for a guest's memory. */
  readonly #waiting = new Map<VmId, { readonly guest: Guest; readonly ended: Promise<void> }>()
  /** VMs that are being started, adopted or forgotten, with which of these it is. */
  readonly #busy = new Map<VmId, string>()
  /** What guests lack on this host is noted once. */
  readonly #lacks = new Set<string>()
  #closed = false

  constructor(root: string, host: HostQemu, note: (text: string) => void) {
    this.#root = root
    this.#host = host
    this.#note = note
  }

  async inspect(): Promise<Machine[]> {
    const vms = (await readdir(this.#root)).filter(isVmId).sort()
    for (const vm of vms) {
      if (this.#running.has(vm) || this.#waiting.has(vm) || this.#busy.has(vm)) continue
      // One failure must not hide the other guests. The lock prevents a second start of this one.
      await this.#exclusively(vm, 'adoption', () => this.#adopt(vm)).catch((error: unknown) => {
        const why = (error as Error).message
        this.#noteLack(`${vm} cannot be adopted`, why)
        this.#send({ kind: 'unknown', vm, why })
      })
    }
    const guests = [...this.#running.values()].sort((a, b) => (a.record.vm < b.record.vm ? -1 : 1))
    return Promise.all(guests.map((guest) => guest.describe()))
  }

  /** Watches a guest that an earlier process of this peer started, or sends `exited` when it has ended. */
  async #adopt(vm: VmId): Promise<void> {
    const folder = machineFolder(this.#root, vm)
    const record = await readRecord(folder)
    let processes = await readProcesses(folder)
    if (record === undefined) {
      if (processes === undefined || !(await isAlive(processes.guest))) return
      throw new Error(
        `its QEMU runs as process ${processes.guest.pid}, but ${folder.file('machine.json')} is damaged`,
      )
    }
    // The keeper holds the lock before it writes the processes down.
    await waitFor(`the start of ${record.name}`, READY_MS, async () => {
      processes ??= await readProcesses(folder)
      return processes !== undefined || revokePermit(folder, 0)
    })
    const hasArrived = record.arrival?.isComplete !== false
    if (processes === undefined)
      return hasArrived ? this.#reportExit(folder, record) : this.#forgetArrival(folder)
    const guest = new Guest({ folder, record, processes, onChange: this.#changed })
    // Nothing brings the rest of its memory.
    if (!hasArrived) {
      await guest.kill()
      await guest.ended
      return this.#forgetArrival(folder)
    }
    if (!(await guest.isReady(ADOPT_MS)) && !(await isAlive(processes.guest))) {
      await guest.ended
      return this.#reportExit(folder, record)
    }
    await guest.release().catch((error: unknown) => this.#note(`${record.name}: ${(error as Error).message}`))
    await this.#engines.learn(guest)
    this.#watch(guest)
  }

  async start(machine: QemuMachine): Promise<Machine> {
    const { vm, name } = machine
    if (this.#running.has(vm)) throw stillRunning(name, 'started')
    return this.#exclusively(vm, 'start', async () => {
      const guest = await this.#start(machine)
      this.#watch(guest)
      return guest.describe()
    })
  }

  async #start(machine: QemuMachine, arrival?: string): Promise<Guest> {
    await this.#endWaiting(machine.vm)
    const guest = await startGuest(machine, {
      folder: machineFolder(this.#root, machine.vm),
      host: await this.#host.forStart(arrival !== undefined),
      onChange: this.#changed,
      onLack: (what, why) => this.#noteLack(what, why),
      ...(arrival !== undefined && { arrival }),
    })
    await this.#engines.learn(guest)
    return guest
  }

  engineOf(vm: VmId): Engine | undefined {
    return this.#engines.of(this.#running.get(vm), this.#host.platform())
  }

  hasEmulated(): boolean {
    return [...this.#running.keys()].some((vm) => this.engineOf(vm)?.driver === 'tcg')
  }

  async receive(machine: QemuMachine, m: string): Promise<WaitingGuest> {
    const { vm, name } = machine
    const earlier = await this.started(vm)
    if (earlier !== undefined) {
      if ((await earlier.describe()).arrived === undefined) throw stillRunning(name, 'received')
      await this.kill(vm)
    }
    return this.#exclusively(vm, 'arrival', async () => {
      const guest = await this.#start(machine, m)
      const ended = guest.ended.then(async () => {
        // One that has arrived is watched like others.
        if (this.#waiting.get(vm)?.guest !== guest) return
        await this.#forgetArrival(guest.folder)
        this.#waiting.delete(vm)
      })
      this.#waiting.set(vm, { guest, ended })
      return { guest, arrived: () => this.#arrived(guest) }
    })
  }

  async #arrived(guest: Guest): Promise<void> {
    const { vm, name } = guest.record
    await guest.completeArrival()
    if (this.#waiting.get(vm)?.guest !== guest)
      throw new GodwitError({ code: 'HYPERVISOR', vm: name, why: 'it ended while its memory arrived' })
    this.#waiting.delete(vm)
    this.#watch(guest)
    this.#changed(await guest.describe())
  }

  async #endWaiting(vm: VmId): Promise<void> {
    const waiting = this.#waiting.get(vm)
    await waiting?.guest.kill()
    await waiting?.ended
  }

  /** A guest that never arrived was never reported either. */
  async #forgetArrival(folder: MachineFolder): Promise<void> {
    void removeGroup((await readRecord(folder))?.cgroup ?? '')
    await closeRecord(folder)
  }

  #noteLack(what: string, why: string): void {
    if (!this.#lacks.has(what)) this.#note(`${what}: ${why}`)
    this.#lacks.add(what)
  }

  async powerOff(vm: VmId, graceMs: number): Promise<void> {
    const guest = await this.started(vm)
    if (guest === undefined) return
    await guest.powerOff(graceMs)
    await this.#exitReported(vm)
  }

  async kill(vm: VmId): Promise<void> {
    const guest = await this.started(vm)
    if (guest === undefined) return this.#endWaiting(vm)
    await guest.kill()
    await this.#exitReported(vm)
  }

  async command(vm: VmId, name: keyof typeof WANTED): Promise<void> {
    await (await this.#needed(vm, WANTED[name]))[name]()
  }

  async wake(vm: VmId, epoch: Epoch, paused: KeptPause | undefined): Promise<Machine> {
    return (await this.#needed(vm, 'woken')).wake(epoch, paused)
  }

  async #needed(vm: VmId, wanted: string): Promise<Guest> {
    const guest = await this.started(vm)
    if (guest === undefined) throw new GodwitError({ code: 'ILLEGAL_STATE', vm, state: 'stopped', wanted })
    return guest
  }

  readonly #changed = (machine: Machine): void => this.#send({ kind: 'changed', machine })

  #send(event: MachineEvent): void {
    for (const handler of this.handlers) handler(event)
  }

  /** The running guest, after a start in progress has ended; each start has a timeout. */
  async started(vm: VmId): Promise<Guest | undefined> {
    while (this.#busy.has(vm)) await sleep(POLL_MS)
    return this.#running.get(vm)
  }

  async #exitReported(vm: VmId): Promise<void> {
    while (this.#running.has(vm) && !this.#closed) await sleep(1)
  }

  async serialLog(vm: VmId, lines: number): Promise<string[]> {
    const text = await readTail(machineFolder(this.#root, vm).serialLog, LOG_BYTES_MAX)
    const all = text.split(/\r?\n/)
    // The log is longer than what was read, so the first line is cut.
    if (Buffer.byteLength(text, 'latin1') === LOG_BYTES_MAX) all.shift()
    if (all.at(-1) === '') all.pop()
    return all.slice(-lines)
  }

  async usage(): Promise<MachineUsage[]> {
    const running = [...this.#running]
    const traffic = await this.#traffic.of(running.map(([, { processes }]) => processes.guest))
    const usages = await Promise.all(
      running.map(async ([vm, { processes }], at) => {
        const usage = await usageOf(processes.guest)
        return usage === undefined ? [] : [{ vm, ...usage, ...traffic[at] }]
      }),
    )
    return usages.flat()
  }

  async forget(vm: VmId): Promise<void> {
    const guest = this.#running.get(vm)
    if (guest !== undefined) throw stillRunning(guest.record.name, 'forgotten')
    await this.#exclusively(vm, 'forgetting', async () => {
      const folder = machineFolder(this.#root, vm)
      const record = await readRecord(folder)
      if (record !== undefined && !(await revokePermit(folder, LOCK_SECONDS)))
        throw stillRunning(record.name, 'forgotten')
      await rm(folder.qmp, { force: true })
      await rm(folder.path, { recursive: true, force: true })
    })
  }

  async close(): Promise<void> {
    this.#closed = true
    const close = (): void => {
      for (const guest of this.#running.values()) guest.close()
      for (const { guest } of this.#waiting.values()) guest.close()
    }
    close()
    while (this.#busy.size > 0) await sleep(POLL_MS)
    // A start that was in progress has added its guest meanwhile.
    close()
  }

  #watch(guest: Guest): void {
    const { vm, name } = guest.record
    this.#running.set(vm, guest)
    void guest.ended.then(async () => {
      if (this.#closed) return
      // Its epoch may have changed since: a held guest is woken under a newer one.
      await this.#reportExit(guest.folder, guest.record).catch((error: unknown) =>
        this.#note(`${name}: ${(error as Error).message}`),
      )
      this.#running.delete(vm)
    })
  }

  /** Only for a guest whose process is certainly gone. */
  async #reportExit(folder: MachineFolder, record: MachineRecord): Promise<void> {
    const status = await readExit(folder)
    const why = exitReason(status, status === 0 && (await wasTerminated(folder)))
    await closeRecord(folder)
    void removeGroup(record.cgroup)
    const { vm, epoch } = record
    this.#send({ kind: 'exited', vm, epoch, why })
  }

  /** Fails with BUSY when another operation on the VM is in progress. */
  async #exclusively<T>(vm: VmId, operation: string, work: () => Promise<T>): Promise<T> {
    const other = this.#busy.get(vm)
    if (other !== undefined) throw new GodwitError({ code: 'BUSY', vm, by: `its ${other}` })
    this.#busy.set(vm, operation)
    try {
      return await work()
    } finally {
      this.#busy.delete(vm)
    }
  }
}

/**
 * From QEMU's exit status as a shell counts it: 0 after a shutdown or SIGTERM, 128 + 9 after SIGKILL. There is none when
 * the keeper was killed, which kills the guest.
 */
const exitReason = (status: number | undefined, isTerminated: boolean): 'shutdown' | 'killed' | 'crashed' => {
  if (status === 0) return isTerminated ? 'killed' : 'shutdown'
  return status === undefined || status === 128 + 9 ? 'killed' : 'crashed'
}
