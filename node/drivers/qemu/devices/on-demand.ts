/**
 * Gives the hypervisor access to this host's named devices. The implementation (host-devices.ts) is loaded only on a
 * host that has such devices.
 */
import { existsSync } from 'node:fs'
import type { Abilities } from '../../../../protocols/telemetry/messages.ts'
import type { VmSpec } from '../../../vm/spec/spec.ts'
import type { MachineFolder } from '../../common/machine-folder.ts'
import type { QemuMachine } from '../machine.ts'
import { CLAIM_FILE, type DeviceOptions, type Passed, type Running } from './terms.ts'
import type { HostDevices } from './host-devices.ts'

export function devicesOnDemand(options: DeviceOptions) {
  let devices: HostDevices | undefined
  const load = async (): Promise<HostDevices> => {
    const { HostDevices } = await import('./host-devices.ts')
    return (devices ??= new HostDevices(options))
  }
  const hasClaim = (folder: MachineFolder): boolean => existsSync(folder.file(CLAIM_FILE))
  return {
    open: async () => void (Object.keys(options.named).length > 0 && (await (await load()).look())),
    check: async (spec: VmSpec) => void (spec.devices !== undefined && (await (await load()).check(spec))),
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
