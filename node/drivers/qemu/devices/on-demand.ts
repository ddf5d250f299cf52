/** The named devices of this host as the hypervisor uses them. A host that has none does not load their code (host-devices.ts). */
import { existsSync } from 'node:fs'
import type { Abilities } from '../../../../protocols/telemetry/messages.ts'
import type { NamedDevices } from '../../../config/device-address.ts'
import type { MachineFolder, MachineRecord } from '../../common/machine-folder.ts'
import type { QemuMachine } from '../machine.ts'
import type { Qmp } from '../qmp.ts'
import type { HostDevices } from './host-devices.ts'

export const CLAIM_FILE = 'devices.json'

/** Arguments of QEMU, what runs before it as root, and the files in /dev that it opens. */
export type Passed = Readonly<Record<'args' | 'launcher' | 'nodes', readonly string[]>>

export type Running = {
  readonly folder: MachineFolder
  readonly record: MachineRecord
  readonly process: { readonly qmp: Qmp | undefined }
}

export type DeviceOptions = {
  readonly named: NamedDevices
  /** Contains the machine folders. */
  readonly root: string
  readonly note: (text: string) => void
}

export function devicesOnDemand(options: DeviceOptions) {
  let devices: HostDevices | undefined
  const load = async (): Promise<HostDevices> => {
    const { HostDevices } = await import('./host-devices.ts')
    return (devices ??= new HostDevices(options))
  }
  const hasClaim = (folder: MachineFolder): boolean => existsSync(folder.file(CLAIM_FILE))
  return {
    open: async () => void (Object.keys(options.named).length > 0 && (await (await load()).look())),
    take: async (machine: QemuMachine, folder: MachineFolder): Promise<Passed | undefined> =>
      machine.spec.devices === undefined ? undefined : (await load()).take(machine, folder),
    follow: async (guest: Running) => void (hasClaim(guest.folder) && (await (await load()).follow(guest))),
    release: async (folder: MachineFolder) =>
      void (hasClaim(folder) && (await (await load()).release(folder))),
    faults: (): Pick<Abilities, 'deviceFaults'> =>
      devices?.faults.length ? { deviceFaults: devices.faults } : {},
    close: () => devices?.close(),
  }
}

export type Devices = ReturnType<typeof devicesOnDemand>
