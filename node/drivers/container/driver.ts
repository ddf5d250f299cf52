/**
 * The runc driver (node/drivers/driver.ts), which uses the disks of the QEMU driver. Each container has a machine
 * folder under `containers/` in the data folder. The other modules of this folder are loaded only when the host has a
 * container, or starts one.
 */
import { randomUUID } from 'node:crypto'
import { existsSync, readdirSync } from 'node:fs'
import { mkdir } from 'node:fs/promises'
import { join } from 'node:path'
import { GodwitError } from '../../../protocols/errors.ts'
import type { VmId } from '../../../protocols/ids.ts'
import type { VmSpec } from '../../vm/spec/spec.ts'
import type { Taps } from '../network/taps.ts'
import { wrongState } from '../common/failures.ts'
import { machineFolder } from '../common/machine-folder.ts'
import { answer, type Starts, withDone } from '../common/waits.ts'
import { WorkInProgress } from '../common/work.ts'
import type { Driver, HeldMemory } from '../driver.ts'
import type { GuestPath, GuestPort, GuestSocket, GuestVm } from '../guest-port.ts'
import type { Guests, MachineEvent } from '../guests.ts'
import type { RunningGuest } from '../qemu/disks/captures/frozen-disks.ts'
import { folderAccess, openConsole } from '../qemu/agent/guest-access.ts'
import type { DiskFile, QemuMachine } from '../qemu/machine.ts'
import type { LoopbackGuard } from '../common/loopback-guard.ts'
import type { Container } from './container.ts'
import type { Containers } from './containers.ts'
import { whyNoContainers } from './needs.ts'
import type { SettingsStores } from './settings.ts'
import type { Offered } from './start-check.ts'
import type { Plugs } from '../../vm/plugging.ts'
import { writeSpec } from '../../vm/spec/stored-spec.ts'

type Options = Pick<Offered, 'devices' | 'links'> & {
  readonly memory?: { readonly allMiB: number; held(): HeldMemory }
  readonly folder: string
  /** The host's folders that containers may mount, by name. */
  readonly folders?: Readonly<Record<string, string>>
  readonly stores: SettingsStores
  readonly taps?: Taps
  readonly starts?: Starts
  readonly loopback?: LoopbackGuard
}

export type ContainerDriver = Driver<DiskFile> & {
  /** Gives the QEMU driver, which manages the disks, access to a running container for captures. */
  runningGuest(vm: VmId): Promise<RunningGuest | undefined>
  /** Resolves once the containers have left the memory that this host has promised to others. */
  leaveMemory(): Promise<void>
  close(): Promise<void>
}

export function containerDriver(
  { capture, disks, files, workOn }: Pick<Driver<DiskFile>, 'capture' | 'disks' | 'files' | 'workOn'>,
  {
    devices,
    folder: dataDir,
    folders = {},
    links,
    loopback,
    memory,
    starts = (_, work) => work(),
    stores,
    taps,
  }: Options,
): ContainerDriver {
  const folder = join(dataDir, 'containers')
  const work = new WorkInProgress()
  const handlers: ((event: MachineEvent) => void)[] = []
  let opened: Containers | undefined
  const leaveMemory = async (): Promise<void> => (await loaded)?.limitMemory()
  const runs = new Map<VmId, number>()
  const life = randomUUID()
  const open = async (): Promise<Containers> => {
    const { Containers } = await import('./containers.ts')
    const { settingsOf } = await import('./settings.ts')
    return (opened = new Containers({
      folder,
      folders,
      devices,
      links,
      memory,
      countRun: (vm, change) => void runs.set(vm, (runs.get(vm) ?? 0) + change),
      work,
      ...(taps && { taps }),
      loopback,
      disksFolderOf: (vm) =>
        disks.pools?.().find(({ vms }) => vms.includes(vm))?.path ?? join(dataDir, 'disks'),
      settingsOf: (machine, slot) => settingsOf(machine, slot, disks, stores),
      send: (event) => handlers.forEach((handler) => handler(event)),
    }))
  }
  let loaded = existsSync(folder) && readdirSync(folder).length > 0 ? open() : undefined
  const load = (): Promise<Containers> =>
    mkdir(folder, { recursive: true, mode: 0o700 }).then(() => (loaded ??= open()))
  const find = async (vm: VmId): Promise<Container | undefined> => (await loaded)?.find(vm)
  const needed = async (vm: VmId, wanted: string, name = vm): Promise<Container> =>
    (await find(vm)) ?? Promise.reject(wrongState(name, 'stopped', wanted))
  const guests: Guests<DiskFile> = {
    accelerator: 'none',
    onEvent: (handler) => void handlers.push(handler),
    inspect: withDone(async () => (await loaded)?.inspect() ?? []),
    usage: withDone(async () => (await loaded)?.usage() ?? []),
    start: withDone(async (machine: QemuMachine) => {
      const containers = await load()
      return starts(machine.vm, () => containers.start(machine))
    }),
    powerOff: withDone(async (vm: VmId, graceMs: number) => (await loaded)?.end(vm, graceMs)),
    kill: withDone(async (vm: VmId) => (await loaded)?.end(vm)),
    forget: withDone(async (vm: VmId) => (await loaded)?.forget(vm)),
    pause: withDone(async (vm: VmId) => (await needed(vm, 'paused')).pause()),
    resume: withDone(async (vm: VmId) => (await needed(vm, 'resumed')).resume()),
    reset: withDone(async (vm: VmId) => (await needed(vm, 'reset')).reset()),
    wake: (vm, _epoch, done) => answer(Promise.reject(wrongState(vm, 'a container', 'woken')), done),
  }
  const access = accessOf(folder, taps, ({ id, name }) => needed(id, 'reached', name))
  return {
    guests,
    disks,
    checkStart: withDone(async (spec: VmSpec) =>
      (await import('./start-check.ts')).checkStart(spec, { devices, folders, links }),
    ),
    ...(capture && { capture }),
    ...(files && { files }),
    workOn: (vm) => work.of(vm) ?? workOn?.(vm),
    console: access,
    health: access,
    folders: Object.keys(folders),
    marksOf: (vm) => opened?.marksOf(vm) ?? {},
    runsOf: (vm) => `${life} ${runs.get(vm) ?? 0} ${opened?.restartsOf(vm) ?? 0}`,
    leaveMemory,
    // A failure here is met again by the next start, which reports it.
    limitMemory: () => void leaveMemory().catch(() => {}),
    plug: withDone(async (vm: VmId, { spec }: Plugs) => {
      const container = await needed(vm, 'changed')
      await links?.filter(vm, spec, true)
      return container.noteSpec(writeSpec(spec))
    }),
    copy(order, off, done) {
      const copy = async (): Promise<GuestSocket> => {
        const { copyFiles } = await import('./file-copy.ts')
        if (off === undefined) return copyFiles(await needed(order.vm.id, 'reached', order.vm.name), order)
        let finish = (): Promise<void> => Promise.resolve(off.ended())
        try {
          const containers = await load()
          const { container, unmount } = await starts(order.vm.id, () => containers.mount(off.machine))
          finish = () => unmount().finally(() => off.ended())
          return await copyFiles(container, order, finish)
        } catch (error) {
          await finish()
          throw error
        }
      }
      answer(copy(), done)
    },
    lacks: whyNoContainers,
    runningGuest: async (vm) => (await find(vm))?.accessDisks(),
    close: async () => (await loaded)?.close(),
  }
}

const accessOf = (
  folder: string,
  taps: Taps | undefined,
  running: (vm: GuestVm) => Promise<Container>,
): GuestPort => ({
  ...folderAccess((vm) => machineFolder(folder, vm), taps),
  console: withDone((vm: GuestVm) =>
    openConsole(machineFolder(folder, vm.id), vm, (log) => log.replaceAll(/\r?\n/g, '\r\n')),
  ),
  screen: withDone(({ name }: GuestVm) =>
    Promise.reject(
      new GodwitError({ code: 'USAGE', why: 'a container has no screen', next: `godwit vm console ${name}` }),
    ),
  ),
  run(vm, command, done) {
    const stopping = new AbortController()
    answer(
      import('./access.ts').then(async ({ runIn }) => runIn(await running(vm), vm, command, stopping.signal)),
      done,
    )
    return () => stopping.abort()
  },
  addresses: withDone(async (vm: GuestVm, macs: readonly string[]) =>
    (await import('./access.ts')).addressesIn(await running(vm), macs),
  ),
  life: withDone(async (vm: GuestVm) => (await running(vm)).life()),
  dial: withDone(async (vm: GuestVm, path: GuestPath, port: number) =>
    (await import('./access.ts')).dial(await running(vm), taps, vm, path, port),
  ),
})
