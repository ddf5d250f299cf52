/** What the hypervisor and the host's devices (host-devices.ts) give each other. */
import type { NamedDevices } from '../../../base/config/device-address.ts'
import type { MachineFolder, MachineRecord } from '../../common/machine-folder.ts'
import type { Qmp } from '../qmp.ts'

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
