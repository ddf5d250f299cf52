/**
 * Manages the containers of this host, with a promise-based form of `Guests` (node/drivers/guests.ts). Like a QEMU
 * guest, each container has a keeper and a machine folder. Invariant: `exited` is sent only when no process is left in
 * the container's control groups, and the keeper's lock allows no second start before.
 */
import { hash } from 'node:crypto'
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
import { specOf } from '../../vm/spec/stored-spec.ts'
import type { VmMarks } from '../../vm/vm-marks.ts'
import { UNPLUGGED } from '../common/host-offers.ts'
import type { HeldMemory } from '../driver.ts'
import { OUT_OF_MEMORY } from './plan.ts'
import { sharedLimitMiB, SharedMemory } from './shared-memory.ts'
import { join } from 'node:path'
import { textOf } from '../../base/files.ts'

/** A container keeps its mark for this long after a process of it was killed for lack of memory. */
const OUT_OF_MEMORY_MS = 24 * 3_600_000

type ContainerDriverOptions = Omit<Host, 'shared'> & {
  /** The host's memory less what it keeps for itself, and what it has promised of that. */
  readonly memory?: { readonly allMiB: number; held(): HeldMemory } | undefined
  readonly folder: string
  readonly disksFolderOf: (vm: VmId) => string
  readonly send: (event: MachineEvent) => void
}

export class Containers {
  readonly #terms: ContainerDriverOptions & Pick<Host, 'shared'>
  /** When Linux has last killed a process of each container for lack of memory. */
  readonly #outOfMemoryMs = new Map<VmId, number>()
  readonly #running = new Map<VmId, { readonly container: Container; readonly reported: Promise<void> }>()
  readonly #starting = new Set<VmId>()
  /** The stopped containers whose disks are mounted for `vm cp`. They are never reported as running. */
  readonly #idle = new Map<VmId, Container>()
  readonly #inTurn = turnsByKey<VmId>()
  #isClosed = false

  constructor(terms: ContainerDriverOptions) {
    const { folder, memory } = terms
    const name = `godwit-containers-${hash('sha256', folder).slice(0, 8)}`
    const onKill = (group: string): void => {
      for (const [vm, { container }] of this.#running)
        if (group.includes(vm)) container.fault = `${OUT_OF_MEMORY}: a VM of its host needs the memory`
    }
    const shared =
      memory && new SharedMemory(name, () => sharedLimitMiB(memory.allMiB, memory.held()), onKill)
    this.#terms = { ...terms, ...(shared && { shared }) }
    terms.loopback?.onChange(() => {
      for (const [vm, { container }] of this.#running)
        terms.send({ kind: 'loopback', vm, open: container.describe().loopbackOpen })
    })
  }

  /** Adapts the common limit of the containers to the memory that this host has promised to others. */
  async limitMemory(): Promise<void> {
    await this.#terms.shared?.limit()
  }

  marksOf(vm: VmId): VmMarks {
    const atMs = this.#outOfMemoryMs.get(vm) ?? 0
    const [device] = this.#running.get(vm)?.container.absentDevices ?? []
    return {
      ...(Date.now() - atMs < OUT_OF_MEMORY_MS && { outOfMemoryAt: new Date(atMs).toISOString() }),
      ...(device && { deviceFault: { device, why: UNPLUGGED } }),
    }
  }

  /** Returns how often a running container's supervisor has started one of its members again after a failure. */
  restartsOf(vm: VmId): number {
    const home = this.#running.get(vm)?.container.home
    return home === undefined ? 0 : Number(textOf(join(home, 'restarts')))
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
    else {
      this.#terms.links?.adopt(vm, specOf({ spec: record.spec ?? '' }))
      this.#watch(record, processes)
    }
  }

  start(machine: QemuMachine): Promise<Machine> {
    const { name, vm } = machine
    return this.#inTurn(vm, async () => {
      if (this.#running.has(vm)) throw wrongState(name, 'running', 'started')
      this.#starting.add(vm)
      try {
        const { processes, record } = await startContainer(machine, this.folderOf(vm), this.#terms)
        return this.#watch(record, processes).describe()
      } catch (error) {
        this.#noteEnd(vm, (error as Error).message)
        throw error
      } finally {
        this.#starting.delete(vm)
        this.#removeIdleGroup()
      }
    })
  }

  #noteEnd(vm: VmId, why = ''): void {
    if (why.includes(OUT_OF_MEMORY)) this.#outOfMemoryMs.set(vm, Date.now())
  }

  #removeIdleGroup(): void {
    if (this.#running.size + this.#starting.size === 0) this.#terms.shared?.remove()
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
    const onOutOfMemory = (): void => this.#noteEnd(record.vm, OUT_OF_MEMORY)
    const { loopback } = this.#terms
    return new Container({ folder, record, processes, disksFolder, onChange, onOutOfMemory, loopback })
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
    this.#noteEnd(vm, end.detail)
    this.#removeIdleGroup()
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
      this.#outOfMemoryMs.delete(vm)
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
