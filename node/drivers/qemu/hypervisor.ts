/**
 * Implements the guest interface (node/drivers/guests.ts) for QEMU. Each guest has a keeper process (keeper.sh), so it
 * survives the end or crash of this process; `inspect` finds it again:
 *
 *   not running ──start (guest-start.ts)──▶ running ──its process ends──▶ `exited` is sent ──▶ not running
 *                                            ▲   │
 *                                     inspect │   ▼ this process ends
 *                                          not watched ──its process ends──▶ the next `inspect` sends `exited`
 *
 * A guest that arrives by a live move is not reported until its memory and disks are complete:
 *
 *   not running ──receive──▶ waiting ──arrived──▶ held ──wake──▶ running or paused
 *        ▲──── failure, kill ────┘
 *
 * Invariant: a VM never has two guests on this host. The keeper and its guest hold a lock in the VM's folder while they
 * live.
 */
import { mkdir, readdir, rm } from 'node:fs/promises'
import { availableParallelism } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Epoch } from '../../../protocols/epoch.ts'
import { GodwitError } from '../../../protocols/errors.ts'
import type { VmId } from '../../../protocols/ids.ts'
import type { Engine } from '../../../protocols/move/messages.ts'
import type { Done } from '../../../protocols/outcome.ts'
import {
  type Guests,
  type KeptPause,
  type Machine,
  type MachineEvent,
  type MachineUsage,
  PROBING,
} from '../guests.ts'
import type { Taps } from '../network/taps.ts'
import { removeGroup } from '../common/control-group.ts'
import type { LoopbackGuard } from '../common/loopback-guard.ts'
import { withReachableBits } from './engine.ts'
import { aboutGuest, qemuFailure, wrongState } from '../common/failures.ts'
import type { RunningGuest } from './disks/captures/frozen-disks.ts'
import { watchTpm } from './firmware/firmware-files.ts'
import { Guest } from './guest.ts'
import { wasTerminated } from '../common/keeper.ts'
import { LOCK_SECONDS, READY_MS, refuseForeignGuest, startGuest } from './guest-start.ts'
import {
  closeRecord,
  isVmId,
  machineFolder,
  readExit,
  readProcesses,
  readRecord,
  revokePermit,
  type MachineFolder,
  type MachineRecord,
} from '../common/machine-folder.ts'
import type { Stores } from '../../../storage/files/import/ingest.ts'
import { expectedMemory, resumeGuest } from './saved-memory.ts'
import { WorkInProgress } from '../common/work.ts'
import { oomKillIn } from './out-of-memory.ts'
import { HostQemu } from './host-qemu.ts'
import { trafficOf } from './guest-traffic.ts'
import type { Accelerator, DiskFile, QemuMachine } from './machine.ts'
import { answer, pacedTurns, POLL_MS, type Starts, waitFor, withDone } from '../common/waits.ts'
import { textOf } from '../../base/files.ts'
import { isAlive, usageOf } from '../../base/processes.ts'
import { archOfMachine, mainArch } from './architectures.ts'
import { failureIn } from './small-vm/guest-terms.ts'
import { devicesOnDemand, type Devices } from './devices/on-demand.ts'
import type { NamedDevices } from '../../base/config/device-address.ts'
import { specOf } from '../../vm/spec/stored-spec.ts'
import type { Links } from '../common/links.ts'

/**
 * The time that QEMU gets to answer when its guest is adopted. A healthy QEMU answers at once, and a hung QEMU must not
 * delay the other guests.
 */
const ADOPT_MS = 3_000
/**
 * Limits how many guests boot at once, because a hundred QEMUs that start together starve each other and the peer. A
 * start takes a third of a second of CPU time. A start that exceeds `turnMs` is waiting for something else, such as a
 * mount, and stops counting against the limit.
 */
const STARTS = { atOnce: Math.max(2, availableParallelism()), turnMs: 1_000 }

export type HypervisorOptions = {
  /** The folder that contains the machine folders (machine-folder.ts). It is created if it is missing. */
  readonly folder: string
  /**
   * The accelerator to use. 'auto' probes the host, and any other value is used without a test. With 'none' no guest
   * starts.
   */
  readonly accelerator?: 'auto' | Accelerator | 'none'
  /** Receives reasons why guests run slowly or without isolation, for the journal. */
  readonly note?: (text: string) => void
  /** The chunk and manifest stores. Without them no guest can resume from a snapshot's memory. */
  readonly stores?: Stores
  /** The provider of tap devices. Without it no guest can have a NIC on a Godwit network. */
  readonly taps?: Taps
  readonly devices?: NamedDevices
  /** The host's folders that VMs may mount, by name. */
  readonly folders?: Readonly<Record<string, string>>
  /** The host's LAN and bridge ports. A hypervisor without them puts no guest on the LAN, and filters no NIC. */
  readonly links?: Links
  /** Returns whether a read of this base would fail again, because data of its image has not been downloaded. */
  readonly lacksData?: (base: string) => boolean
  readonly starts?: Starts
  /** Frees the memory for a guest, before each QEMU starts. */
  readonly beforeStart?: () => Promise<void>
  /** Keeps guests behind NAT from the host's loopback. */
  readonly loopback?: LoopbackGuard
}

type WaitingGuest = {
  readonly guest: Guest
  /** Declares that the guest's memory and disks have arrived. From then on the guest is reported, in the state `held`. */
  readonly arrived: () => Promise<void>
}

export async function openHypervisor(options: HypervisorOptions): Promise<QemuHypervisor> {
  const { folder, accelerator = 'auto', note = () => {} } = options
  await mkdir(folder, { recursive: true, mode: 0o700 })
  return new QemuHypervisor(
    folder,
    new HostQemu({ accelerator, cache: join(folder, 'probe.json'), note }),
    note,
    options,
  )
}

export class QemuHypervisor implements Guests<DiskFile> {
  readonly host: HostQemu
  readonly taps: Taps | undefined
  readonly devices: Devices
  readonly folders: HypervisorOptions['folders']
  readonly links: Links | undefined
  readonly #lacksData: HypervisorOptions['lacksData']
  readonly #loopback: LoopbackGuard | undefined
  readonly work = new WorkInProgress()
  readonly #root: string
  readonly #starts: Starts
  readonly #beforeStart: HypervisorOptions['beforeStart']
  readonly #stores: Stores | undefined
  readonly #handlers: ((event: MachineEvent) => void)[] = []
  readonly #note: (text: string) => void
  readonly #running = new Map<VmId, Guest>()
  /** The QEMU processes that wait for the memory of an incoming guest. */
  readonly #waiting = new Map<VmId, { readonly guest: Guest; readonly ended: Promise<void> }>()
  /** The operation in progress on each VM, such as a start or an adoption. */
  readonly #busy = new Map<VmId, string>()
  /** The problems that have been reported already, so that each is reported only once. */
  readonly #lacks = new Set<string>()
  readonly #paced = pacedTurns(STARTS.atOnce, STARTS.turnMs)
  #closed = false

  constructor(
    root: string,
    host: HostQemu,
    note: (text: string) => void,
    {
      beforeStart,
      devices = {},
      folders,
      lacksData,
      links,
      loopback,
      starts = (_, work) => work(),
      stores,
      taps,
    }: Omit<HypervisorOptions, 'accelerator' | 'folder' | 'note'> = {},
  ) {
    this.taps = taps
    this.folders = folders
    this.links = links
    this.#starts = starts
    this.#beforeStart = beforeStart
    this.devices = devicesOnDemand({ named: devices, root, note })
    this.#stores = stores
    this.#lacksData = lacksData
    this.#loopback = loopback
    loopback?.onChange(() => {
      for (const [vm, { record }] of this.#running)
        this.#send({ kind: 'loopback', vm, open: loopback.whyOpen(record) })
    })
    this.#root = root
    this.host = host
    this.#note = note
  }

  get accelerator(): string {
    return this.host.accelerator
  }

  get lacksKvm(): boolean {
    const { accelerator, isAutomatic } = this.host
    const isEmulated = (vm: VmId): boolean => {
      const engine = this.engineOf(vm)
      return engine?.driver === 'tcg' && archOfMachine(engine.machine) === mainArch()
    }
    return (
      isAutomatic &&
      accelerator !== PROBING &&
      (accelerator !== 'kvm' || this.#running.keys().some(isEmulated))
    )
  }

  onEvent(handler: (event: MachineEvent) => void): void {
    this.#handlers.push(handler)
  }

  folderOf(vm: VmId): MachineFolder {
    return machineFolder(this.#root, vm)
  }

  readonly inspect = withDone(async (): Promise<Machine[]> => {
    const vms = (await readdir(this.#root)).filter(isVmId).sort()
    for (const vm of vms) {
      if (this.#running.has(vm) || this.#waiting.has(vm) || this.#busy.has(vm)) continue
      // A failed adoption must not hide the other guests. The VM's lock prevents a second start of its guest.
      await this.#exclusively(vm, 'adoption', () => this.#adopt(vm)).catch((error: unknown) => {
        const why = (error as Error).message
        this.#noteLack(`${vm} cannot be adopted`, why)
        this.#send({ kind: 'unknown', vm, why })
      })
    }
    const guests = [...this.#running.values()].sort((a, b) => (a.record.vm < b.record.vm ? -1 : 1))
    return Promise.all(guests.map((guest) => guest.describe()))
  })

  /** Watches a guest that an earlier process of this peer started, or sends `exited` when it has ended. */
  async #adopt(vm: VmId): Promise<void> {
    const folder = this.folderOf(vm)
    const record = await readRecord(folder)
    let processes = await readProcesses(folder)
    if (record === undefined) {
      if (processes === undefined || !(await isAlive(processes.guest))) return this.devices.release(folder)
      throw new Error(
        `its QEMU runs as process ${processes.guest.pid}, but ${folder.file('machine.json')} is damaged`,
      )
    }
    // The guest's start may still be in progress, because its parent process (the keeper) takes the machine folder's
    // lock before it records the process ids.
    await waitFor(`the start of ${record.name}`, READY_MS, async () => {
      processes ??= await readProcesses(folder)
      return processes !== undefined || revokePermit(folder, 0)
    })
    const hasArrived = record.arrival?.isComplete !== false
    if (processes === undefined)
      return hasArrived ? this.#reportExit(folder, record) : this.#forgetArrival(folder)
    const guest = new Guest({
      folder,
      record,
      processes,
      onChange: this.#changed,
      lacksData: this.#lacksData,
      loopback: this.#loopback,
    })
    // A guest that has arrived only partly is killed, because the rest of its memory will never come.
    if (!hasArrived) {
      await guest.process.kill()
      await guest.ended
      return this.#forgetArrival(folder)
    }
    if (!(await guest.process.isReady(ADOPT_MS)) && !(await isAlive(processes.guest))) {
      await guest.ended
      return this.#reportExit(folder, record)
    }
    await guest.release().catch((error: unknown) => this.#note(aboutGuest(record.name, error)))
    await guest.process.learnEngine()
    await this.devices.follow(guest)
    if (record.spec !== undefined) this.links?.adopt(vm, specOf({ spec: record.spec }))
    this.#watch(guest)
  }

  readonly start = withDone((machine: QemuMachine) => this.#starts(machine.vm, () => this.#startNow(machine)))

  async #startNow(machine: QemuMachine): Promise<Machine> {
    const { vm, name } = machine
    if (this.#running.has(vm)) throw wrongState(name, 'running', 'started')
    return this.#exclusively(vm, 'start', async () => {
      const guest = (await this.#resume(machine)) ?? (await this.#paced(() => this.#start(machine)))
      this.#watch(guest)
      return guest.describe()
    })
  }

  /** Resumes a guest from a snapshot's saved memory. Returns undefined if the guest should boot instead. */
  async #resume(machine: QemuMachine): Promise<Guest | undefined> {
    const image = await expectedMemory(this.folderOf(machine.vm), machine)
    if (image === undefined || this.#stores === undefined) return undefined
    await refuseForeignGuest(machine)
    const guest = await this.#start(machine, 'snapshot')
    const stores = this.#stores
    await this.work
      .track(machine.vm, 'loading', (onProgress) => resumeGuest(guest, stores, image, onProgress))
      .catch(async (error: unknown) => {
        await guest.ended
        await this.#forgetArrival(guest.folder)
        throw error
      })
    return guest
  }

  async #start(machine: QemuMachine, arrival?: string): Promise<Guest> {
    await this.#endWaiting(machine.vm)
    await this.#beforeStart?.()
    const guest = await startGuest(machine, {
      folder: this.folderOf(machine.vm),
      host: await this.host.forStart(arrival !== undefined, machine.spec.arch),
      onChange: this.#changed,
      lacksData: this.#lacksData,
      onLack: (what, why) => this.#noteLack(what, why),
      arrival,
      taps: this.taps,
      loopback: this.#loopback,
      devices: this.devices,
      folders: this.folders,
      links: this.links,
    }).catch(async (error: unknown) => {
      await this.devices.release(this.folderOf(machine.vm))
      throw error
    })
    await guest.process.learnEngine()
    await this.devices.follow(guest)
    return guest
  }

  /**
   * Implements `GuestTransfer.engine`. Returns the QEMU version, accelerator and CPU of a running guest, or only the
   * host's version and accelerator if no guest runs.
   */
  engineOf(vm: VmId): Engine | undefined {
    const guest = this.#running.get(vm)
    const engine = guest?.process.engine
    const host = this.host.platform(engine ? archOfMachine(engine.machine) : mainArch())
    if (guest === undefined) return host && { driver: host.driver, version: host.version }
    return engine && withReachableBits(engine, host)
  }

  cardsOf(vm: VmId): string[] | undefined {
    return this.#running.get(vm)?.record.cards
  }

  /**
   * Starts a QEMU that waits for the guest's memory from the move `m`. An earlier incoming guest of this VM that was
   * never woken is killed first.
   */
  async receive(machine: QemuMachine, m: string): Promise<WaitingGuest> {
    const { vm, name } = machine
    const earlier = await this.guestOf(vm)
    if (earlier !== undefined) {
      if ((await earlier.describe()).arrived === undefined) throw wrongState(name, 'running', 'received')
      await this.#kill(vm)
    }
    return this.#exclusively(vm, 'arrival', async () => {
      const guest = await this.#start(machine, m)
      const ended = guest.ended.then(async () => {
        // Once the guest has arrived, `#watch` handles its exit instead.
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
    if (this.#waiting.get(vm)?.guest !== guest) throw qemuFailure(name, 'it ended while its memory arrived')
    this.#waiting.delete(vm)
    this.#watch(guest)
    this.#changed(await guest.describe())
  }

  async #endWaiting(vm: VmId): Promise<void> {
    const waiting = this.#waiting.get(vm)
    await waiting?.guest.process.kill()
    await waiting?.ended
  }

  /** Cleans up after a guest that never arrived. No `exited` event is sent, because the guest was never reported. */
  async #forgetArrival(folder: MachineFolder): Promise<void> {
    void removeGroup((await readRecord(folder))?.cgroup ?? '')
    await this.devices.release(folder)
    await closeRecord(folder)
  }

  #noteLack(what: string, why: string): void {
    if (!this.#lacks.has(what)) this.#note(`${what}: ${why}`)
    this.#lacks.add(what)
  }

  readonly powerOff = withDone(async (vm: VmId, graceMs: number) => {
    const guest = await this.guestOf(vm)
    if (guest === undefined) return
    await guest.powerOff(graceMs)
    await this.#exitReported(vm)
  })

  async #kill(vm: VmId): Promise<void> {
    const guest = await this.guestOf(vm)
    if (guest === undefined) return this.#endWaiting(vm)
    await guest.process.kill()
    await this.#exitReported(vm)
  }

  readonly kill = withDone((vm: VmId) => this.#kill(vm))
  readonly pause = withDone(async (vm: VmId) => (await this.needed(vm, 'paused')).pause())
  readonly resume = withDone(async (vm: VmId) => (await this.needed(vm, 'resumed')).resume())
  readonly reset = withDone(async (vm: VmId) => (await this.needed(vm, 'reset')).reset())

  wake(vm: VmId, epoch: Epoch, done: Done<Machine>, paused?: KeptPause): void {
    const woken = this.needed(vm, 'woken').then((guest) => guest.wake(epoch, paused))
    answer(woken, done)
  }

  /** Returns the handle for reading a VM's disks through its QEMU, or undefined if no guest runs. */
  readonly runningGuest = async (vm: VmId): Promise<RunningGuest | undefined> =>
    (await this.guestOf(vm))?.accessDisks()

  /**
   * Returns a VM's running guest.
   * @throws GodwitError ILLEGAL_STATE when no guest runs.
   */
  async needed(vm: VmId, wanted: string): Promise<Guest> {
    const guest = await this.guestOf(vm)
    if (guest === undefined) throw wrongState(vm, 'stopped', wanted)
    return guest
  }

  readonly #changed = (machine: Machine): void => this.#send({ kind: 'changed', machine })

  #send(event: MachineEvent): void {
    for (const handler of this.#handlers) handler(event)
  }

  /** Returns a VM's running guest, if this process has started or adopted it. */
  watched(vm: VmId): Guest | undefined {
    return this.#running.get(vm)
  }

  /**
   * Returns a VM's running guest, after waiting for any start in progress. The wait is bounded, because each start has
   * a timeout.
   */
  async guestOf(vm: VmId): Promise<Guest | undefined> {
    while (this.#busy.has(vm)) await sleep(POLL_MS)
    return this.#running.get(vm)
  }

  async #exitReported(vm: VmId): Promise<void> {
    while (this.#running.has(vm) && !this.#closed) await sleep(1)
  }

  readonly usage = withDone(async (): Promise<MachineUsage[]> => {
    const counters = textOf('/proc/net/dev', 'utf8') + (this.taps?.counters() ?? '')
    const usages = [...this.#running].map(async ([vm, { processes }]) => {
      const usage = usageOf(processes.guest)
      return usage === undefined ? [] : [{ vm, ...usage, ...(await trafficOf(processes.guest, counters)) }]
    })
    return (await Promise.all(usages)).flat()
  })

  readonly forget = withDone(async (vm: VmId) => {
    const guest = this.#running.get(vm)
    if (guest !== undefined) throw wrongState(guest.record.name, 'running', 'forgotten')
    await this.#exclusively(vm, 'forgetting', async () => {
      const folder = this.folderOf(vm)
      const record = await readRecord(folder)
      if (record !== undefined && !(await revokePermit(folder, LOCK_SECONDS)))
        throw wrongState(record.name, 'running', 'forgotten')
      await rm(folder.qmp, { force: true })
      await rm(folder.path, { recursive: true, force: true })
    })
  })

  /** Stops watching the guests, which keep running. */
  async close(): Promise<void> {
    this.#closed = true
    this.devices.close()
    const probed = this.host.close()
    const close = (): void => {
      for (const guest of this.#running.values()) guest.close()
      for (const { guest } of this.#waiting.values()) guest.close()
    }
    close()
    while (this.#busy.size > 0) await sleep(POLL_MS)
    // The watching of all guests is stopped a second time, because a start that was in progress may have added its
    // guest meanwhile.
    close()
    await probed
  }

  #watch(guest: Guest): void {
    if (guest.record.tpm !== undefined) void guest.ended.then(watchTpm(guest.record.tpm))
    const { vm, name } = guest.record
    this.#running.set(vm, guest)
    void guest.ended.then(async () => {
      if (this.#closed) return
      // The machine record is read at the time of the exit, because a guest's ownership epoch rises when it is resumed
      // after a move.
      await this.#reportExit(guest.folder, guest.record).catch((error: unknown) =>
        this.#note(aboutGuest(name, error)),
      )
      this.#running.delete(vm)
    })
  }

  /** Cleans up after a guest and sends `exited`. Call it only when the guest's process is certainly gone. */
  async #reportExit(folder: MachineFolder, record: MachineRecord): Promise<void> {
    const status = await readExit(folder)
    const why = exitReason(status, status === 0 && (await wasTerminated(folder)))
    const detail =
      (why === 'killed' && (await oomKillIn(folder))) ||
      (why === 'shutdown' && (await failureIn(folder, record)))
    await this.devices.release(folder)
    await closeRecord(folder)
    void removeGroup(record.cgroup)
    const { vm, epoch } = record
    this.#send({ kind: 'exited', vm, epoch, why, ...(detail && { why: 'crashed', detail }) })
  }

  /** Runs `work` as the only operation on a VM. Fails with BUSY if another operation is in progress. */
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
 * Classifies QEMU's exit status as a shell reports it: 0 after a shutdown or SIGTERM, and 128 + 9 after SIGKILL. The
 * status is missing if QEMU's parent process (the keeper) was killed, which also kills the guest.
 */
const exitReason = (status: number | undefined, isTerminated: boolean): 'shutdown' | 'killed' | 'crashed' => {
  if (status === 0) return isTerminated ? 'killed' : 'shutdown'
  return status === undefined || status === 128 + 9 ? 'killed' : 'crashed'
}
