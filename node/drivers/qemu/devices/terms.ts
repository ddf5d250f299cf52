/** Defines the types that the hypervisor and the device passthrough (host-devices.ts) share. */
import type { NamedDevices } from '../../../base/config/device-address.ts'
import type { MachineFolder, MachineRecord } from '../../common/machine-folder.ts'
import type { PciSpace } from '../machine.ts'
import type { Qmp } from '../qmp.ts'

export const CLAIM_FILE = 'devices.json'

/**
 * The additions to QEMU's start for passthrough: its arguments, a command prefix that runs as root, the files in /dev
 * that QEMU opens, and the address space for PCI devices.
 */
export type Passed = Readonly<Record<'args' | 'launcher' | 'nodes', readonly string[]>> & {
  readonly pci?: PciSpace
}

export type Running = {
  readonly folder: MachineFolder
  readonly record: MachineRecord
  readonly process: { readonly qmp: Qmp | undefined }
}

export type DeviceOptions = {
  readonly named: NamedDevices
  /** The folder that contains the machine folders. */
  readonly root: string
  readonly note: (text: string) => void
}
