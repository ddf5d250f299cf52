/**
 * Manages the containers of this host, with a promise-based form of `Guests` (node/drivers/guests.ts). Like a QEMU
 * guest, each container has a keeper and a machine folder. Invariant: `exited` is sent only when no process is left in
 * the container's control groups, and the keeper's lock allows no second start before.
 */
import { readdir, rm } from 'node:fs/promises'
import { setImmediate as nextTurn } from 'node:timers/promises'
import type { VmId } from '../../../protocols/ids.ts'
import { isAlive } from '../../base/processes.ts'
import { WHY_CHARS_MAX, wrongState } from '../common/failures.ts'
import { messages } from '../common/keeper.ts'
import {
  isVmId,
  type MachineFolder,
  machineFolder,
  type MachineRecord,
  type Processes,
  readExit,
  readProcesses,
  readRecord,
  revokePermit,
} from '../common/machine-folder.ts'
import { turnsByKey, waitFor } from '../common/waits.ts'
import type { Machine, MachineEvent, MachineUsage } from '../guests.ts'
import { LOCK_SECONDS, READY_MS } from '../qemu/guest-start.ts'
import type { QemuMachine } from '../qemu/machine.ts'
import { Container } from './container.ts'
import { clearAway, FAILED, type Host, startContainer } from './start.ts'

type ContainerDriverOptions = Host & {
  readonly folder: string
  readonly disksFolderOf: (vm: VmId) => string
  readonly send: (event: MachineEvent) => void
}

export class Containers {
  readonly #terms: ContainerDriverOptions
  readonly #running = new Map<VmId, { readonly container: Container; readonly reported: Promise<void> }>()
  readonly #starting = new Set<VmId>()
  /** The stopped containers whose disks are mounted for `vm cp`. They are never reported as running. */
  readonly #idle = new Map<VmId, Container>()
  readonly #inTurn = turnsByKey<VmId>()
  #isClosed = false

  constructor(terms: ContainerDriverOptions) {
    this.#terms = terms
    terms.loopback?.onChange(() => {
      for (const [vm, { container }] of this.#running)
        terms.send({ kind: 'loopback', vm, open: container.describe().loopbackOpen })
    })
  }

  folderOf(vm: VmId): MachineFolder {
    return machineFolder(this.#terms.folder, vm)
  }

  async inspect(): Promise<Machine[]> {
    const vms = (await readdir(this.#terms.folder)).filter(isVmId).sort()
    for (const vm of vms)
      if (!this.#starting.has(vm) && !this.#idle.has(vm))
        await this.#inTurn(vm, () => this.#adopt(vm)).catch((error: Error) =>
          this.#terms.send({ kind: 'unknown', vm, why: error.message }),
        )
    return vms.flatMap((vm) => this.#running.get(vm)?.container.describe() ?? [])
  }

  async #adopt(vm: VmId): Promise<void> {
    if (this.#running.has(vm)) return
    const folder = this.folderOf(vm)
    const record = await readRecord(folder)
    // This waits because a start may be in progress: the keeper takes the machine folder's lock before it records its
    // process ids.
    if (record !== undefined)
      await waitFor(
        `the start of ${record.name}`,
        READY_MS,
        async () => (await readProcesses(folder)) !== undefined || revokePermit(folder, 0),
      )
    const processes = await readProcesses(folder)
    // Disks that were mounted for `vm cp` are unmounted, because that copy ended with the peer's previous process.
    if (record?.isIdle) return this.#endIdle(record, processes && this.#open(record, processes))
    if (processes === undefined || !(await isAlive(processes.guest))) {
      if (record !== undefined && !(await this.#reportExit(record)))
        throw new Error('its processes were killed, and have not ended')
    } else if (record === undefined)
      throw new Error(
        `it runs under process ${processes.guest.pid}, but ${folder.file('machine.json')} is damaged`,
      )
    else this.#watch(record, processes)
  }

  start(machine: QemuMachine): Promise<Machine> {
    const { name, vm } = machine
    return this.#inTurn(vm, async () => {
      if (this.#running.has(vm)) throw wrongState(name, 'running', 'started')
      this.#starting.add(vm)
      const { processes, record } = await startContainer(machine, this.folderOf(vm), this.#terms).finally(
        () => this.#starting.delete(vm),
      )
      return this.#watch(record, processes).describe()
    })
  }

  /**
   * Mounts the disks of a stopped container.
   * @returns The container, and the function that unmounts its disks.
   */
  mount(machine: QemuMachine): Promise<{ container: Container; unmount: () => Promise<void> }> {
    const { vm } = machine
    return this.#inTurn(vm, async () => {
      const { processes, record } = await startContainer(machine, this.folderOf(vm), this.#terms, true)
      const container = this.#open(record, processes)
      this.#idle.set(vm, container)
      return {
        container,
        unmount: () => this.#endIdle(record, container).finally(() => this.#idle.delete(vm)),
      }
    })
  }

  async #endIdle(record: MachineRecord, container: Container | undefined): Promise<void> {
    const folder = this.folderOf(record.vm)
    await container?.kill()
    await container?.process.ended
    await revokePermit(folder, LOCK_SECONDS)
    await clearAway(folder, record)
  }

  #open(
    record: MachineRecord,
    processes: Processes,
    onChange: (machine: Machine) => void = () => {},
  ): Container {
    const folder = this.folderOf(record.vm)
    const disksFolder = this.#terms.disksFolderOf(record.vm)
    return new Container({ folder, record, processes, disksFolder, onChange, loopback: this.#terms.loopback })
  }

  #watch(record: MachineRecord, processes: Processes): Container {
    const container = this.#open(record, processes, (machine) =>
      this.#terms.send({ kind: 'changed', machine }),
    )
    const reported = container.process.ended.then(async () => {
      // Yielding here ensures that the start of a short-lived command is answered before its exit is reported.
      await nextTurn()
      // A container whose processes hang in the kernel still counts as running. Each attempt waits for those processes.
      while (!this.#isClosed) if (await this.#reportExit(record, container.fault)) return
    })
    this.#running.set(record.vm, { container, reported })
    if (this.#isClosed) container.process.close()
    return container
  }

  async #reportExit(record: MachineRecord, fault?: string): Promise<boolean> {
    const { epoch, vm } = record
    const folder = this.folderOf(vm)
    // Waiting for the machine folder's lock ensures that the exit status is there, because the keeper writes it before
    // releasing the lock.
    await revokePermit(folder, LOCK_SECONDS).catch(() => {})
    const end = endOf(await readExit(folder), await messages(folder), fault)
    if (!(await clearAway(folder, record))) return false
    this.#running.delete(vm)
    this.#terms.send({ kind: 'exited', vm, epoch, ...end })
    return true
  }

  /** Returns a VM's container, after waiting for any start in progress. */
  find(vm: VmId): Promise<Container | undefined> {
    return this.#inTurn(vm, async () => this.#running.get(vm)?.container ?? this.#idle.get(vm))
  }

  /** Shuts a container down within `graceMs`, or kills it if `graceMs` is undefined. */
  async end(vm: VmId, graceMs?: number): Promise<void> {
    const container = await this.find(vm)
    const reported = this.#running.get(vm)?.reported
    await (graceMs === undefined ? container?.kill() : container?.powerOff(graceMs))
    await reported
  }

  usage(): Promise<MachineUsage[]> {
    return Promise.all(this.#running.values().map(({ container }) => container.usage()))
  }

  forget(vm: VmId): Promise<void> {
    return this.#inTurn(vm, async () => {
      const folder = this.folderOf(vm)
      const record = await readRecord(folder)
      if (this.#running.has(vm) || (record !== undefined && !(await revokePermit(folder, LOCK_SECONDS))))
        throw wrongState(record?.name ?? vm, 'running', 'forgotten')
      await rm(folder.path, { recursive: true, force: true })
    })
  }

  /** Stops watching the containers, which keep running. */
  close(): void {
    this.#isClosed = true
    for (const { container } of this.#running.values()) container.process.close()
    for (const container of this.#idle.values()) container.process.close()
  }
}

type End = Pick<Extract<MachineEvent, { kind: 'exited' }>, 'detail' | 'why'>

/**
 * Determines why a container has ended.
 * @param status The exit status. Undefined if the keeper was killed, or could not write it.
 */
function endOf(status: number | undefined, lines: readonly string[], fault: string | undefined): End {
  const detail = fault ?? (status === FAILED ? lines.at(-1)?.slice(0, WHY_CHARS_MAX) : undefined)
  if (detail !== undefined) return { why: 'crashed', detail }
  if (status === 0) return { why: 'shutdown' }
  return { why: 'killed', detail: `its ${status === undefined ? 'keeper' : 'supervisor'} was killed` }
}
