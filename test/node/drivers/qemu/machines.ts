/** VM ids and configurations for tests. */
import { randomBytes } from 'node:crypto'
import { firstEpoch, type Epoch } from '../../../../protocols/epoch.ts'
import { vmSpec } from '../../../../node/vm/spec/spec-checks.ts'
import type { DiskFile, QemuMachine } from '../../../../node/drivers/qemu/machine.ts'

/** The id of a VM of site `harbour1`. */
export const vmNumber = (number: number): string =>
  `harbour1-01ARZ3NDEKTSV4RRFFQ6${String(number).padStart(6, '0')}`

/**
 * Ids for guests that really run. They differ in each test process, because a host refuses to start a VM that runs from
 * another data folder.
 */
export function freshVms(): (number: number) => string {
  const run = randomBytes(8).toString('hex').toUpperCase().slice(0, 15)
  return (number) => `harbour1-01ARZ${run}${String(number).padStart(6, '0')}`
}

type Config = { vm?: string; disks?: DiskFile[]; epoch?: Epoch; spec?: Record<string, unknown> }

export function machineConfig({ vm = vmNumber(1), disks, epoch, spec }: Config = {}): QemuMachine {
  const parsed = vmSpec.parse({ name: 'web', memoryMiB: 16, disks: [{ image: 'guest' }], ...spec })
  return {
    vm,
    name: parsed.name,
    epoch: epoch ?? firstEpoch(0),
    spec: parsed,
    disks: disks ?? [{ path: '/vms/disk0.qcow2', format: 'qcow2' }],
  }
}
