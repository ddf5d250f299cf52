/** Holds the QEMU driver's special cases for a container with `isolation: vm`. The guest's side is init.sh. */
import { isSmallVm } from '../../../vm/runtimes.ts'
import { specOf } from '../../../vm/spec/stored-spec.ts'
import type { GuestAgent } from '../agent/guest-agent.ts'
import type { GuestCommand } from '../../guest-port.ts'
import { type MachineFolder, type MachineRecord, readTail, readRecord } from '../../common/machine-folder.ts'
import { waitFor } from '../../common/waits.ts'
import { GodwitError } from '../../../../protocols/errors.ts'

export const hasContainer = ({ spec }: Pick<MachineRecord, 'spec'> = {}): boolean =>
  spec !== undefined && isSmallVm(specOf({ spec }))

/** The time that a container's VM gets to boot, which allows for a busy host without KVM. */
const BOOT_MS = 120_000

/**
 * Wraps a command so that the guest agent, which runs outside the container, runs it inside. Waits for a container that
 * is still booting.
 */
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

/** The maximum length of the final status line that init.sh writes to the serial log. */
const LINE_BYTES_MAX = 200

/**
 * Returns why a container has failed, or undefined if it was stopped or exited with status 0. The serial log decides,
 * because the VM powers off in either case.
 */
export async function failureIn(folder: MachineFolder, record: MachineRecord): Promise<string | undefined> {
  if (!hasContainer(record)) return undefined
  const tail = await readTail(folder.serialLog, LINE_BYTES_MAX)
  const [, end = 'has ended without a status'] = /godwit: the container ([ -~]+)\s*$/.exec(tail) ?? []
  return ['was stopped', 'has ended with status 0'].includes(end) ? undefined : `it ${end}`
}
