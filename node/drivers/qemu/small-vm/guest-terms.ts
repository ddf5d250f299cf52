/** What the QEMU driver does otherwise for a container with `isolation: vm`. The guest's side is init.sh. */
import { isSmallVm } from '../../../vm/runtimes.ts'
import { specOf } from '../../../vm/stored-spec.ts'
import type { GuestCommand } from '../../guest-port.ts'
import { type MachineFolder, type MachineRecord, readTail } from '../../common/machine-folder.ts'

export const hasContainer = ({ spec }: Pick<MachineRecord, 'spec'> = {}): boolean =>
  spec !== undefined && isSmallVm(specOf({ spec }))

/** The agent runs outside the container. */
export const inContainer = (command: GuestCommand): GuestCommand => ({
  ...command,
  path: '/sbin/enter',
  args: [command.path, ...command.args],
})

/** Whether the container has ended by itself, and not with 0. Its VM powers off either way. */
export const hasFailed = async (folder: MachineFolder, record: MachineRecord): Promise<boolean> =>
  hasContainer(record) &&
  !/container (was stopped|has ended with status 0)\s*$/.test(await readTail(folder.serialLog, 64))
