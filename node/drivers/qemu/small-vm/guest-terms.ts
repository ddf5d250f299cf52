/** What the QEMU driver does otherwise for a container with `isolation: vm`. The guest's side is init.sh. */
import { isSmallVm } from '../../../vm/runtimes.ts'
import { specOf } from '../../../vm/stored-spec.ts'
import type { GuestAgent } from '../guest-agent.ts'
import type { GuestCommand } from '../../guest-port.ts'
import { type MachineFolder, type MachineRecord, readTail, readRecord } from '../../common/machine-folder.ts'
import { waitFor } from '../../common/waits.ts'
import { GodwitError } from '../../../../protocols/errors.ts'

export const hasContainer = ({ spec }: Pick<MachineRecord, 'spec'> = {}): boolean =>
  spec !== undefined && isSmallVm(specOf({ spec }))

/** On a busy host without KVM. */
const BOOT_MS = 120_000

/** The command for the agent, which runs outside the container. Waits for a container that still boots. */
export async function forAgent(
  command: GuestCommand,
  folder: MachineFolder,
  agent: GuestAgent,
  stopping: AbortSignal,
): Promise<GuestCommand> {
  if (!hasContainer(await readRecord(folder))) return command
  await waitFor('the boot of the container', BOOT_MS, async () => {
    if (stopping.aborted || (await readRecord(folder)) === undefined) return true
    return agent.execute('guest-ping').then(
      () => true,
      () => false,
    )
  })
  if (stopping.aborted) throw new GodwitError({ code: 'CANCELLED', what: `waiting for ${command.path}` })
  return { ...command, path: '/sbin/enter', args: [JSON.stringify([command.path, ...command.args])] }
}

/** Of the last line that init.sh writes. */
const LINE_BYTES_MAX = 200

/** Why the container has ended, unless it was stopped or its status is 0. Its VM powers off either way. */
export async function failureIn(folder: MachineFolder, record: MachineRecord): Promise<string | undefined> {
  if (!hasContainer(record)) return undefined
  const tail = await readTail(folder.serialLog, LINE_BYTES_MAX)
  const [, end = 'has ended without a status'] = /godwit: the container ([ -~]+)\s*$/.exec(tail) ?? []
  return ['was stopped', 'has ended with status 0'].includes(end) ? undefined : `it ${end}`
}
