/**
 * Checks that a host has everything that a QEMU guest needs, apart from its disks. Each start runs this check first,
 * and a standby runs it to learn whether it could take a VM over (`Driver.checkStart`). It changes nothing.
 *
 * Invariant: this check covers every lasting reason for which a start refuses a host. Add any new reason here, or a
 * standby that cannot start the VM would be armed.
 */
import { archOf } from '../../vm/hardware.ts'
import type { VmSpec } from '../../vm/spec/spec.ts'
import { qemuFailure } from '../common/failures.ts'
import { identityOf, missingTools, toolMissing, TPM_TOOLS } from '../common/tools.ts'
import { checkBridges } from '../network/bridges.ts'
import { SYSTEMS } from './architectures.ts'
import type { Devices } from './devices/on-demand.ts'
import { requireFirmware } from './firmware/firmware.ts'
import type { Probed } from './probe.ts'
import { checkFolders } from '../common/host-offers.ts'
import type { Links } from '../common/links.ts'
import { findVirtiofsd } from './abilities.ts'

/** What the host's configuration offers to guests. */
export type Offered = {
  readonly devices: Pick<Devices, 'check'>
  readonly folders?: Readonly<Record<string, string>> | undefined
  readonly links?: Links | undefined
}

/**
 * Throws if this host cannot start a guest with this spec.
 * @param probed The result of the accelerator probe, or undefined while the first probe runs.
 */
export async function checkStart(
  spec: VmSpec,
  probed: Probed | undefined,
  { devices, folders = {}, links }: Offered,
): Promise<void> {
  const { program } = SYSTEMS[archOf(spec)]
  if (identityOf(program) === undefined) throw toolMissing(program)
  if (probed?.accelerator === 'none') throw qemuFailure(spec.name, probed.why)
  await checkBridges(spec)
  links?.check(spec)
  checkFolders(spec, folders)
  if (spec.mounts !== undefined && findVirtiofsd() === undefined)
    throw qemuFailure(spec.name, 'its folders need virtiofsd, and a peer that runs as root', {
      code: 'host-lacks',
    })
  if (spec.firmware === 'uefi') requireFirmware(spec)
  const [missing] = spec.tpm === true ? missingTools(TPM_TOOLS) : []
  if (missing !== undefined) throw toolMissing(missing.tool)
  await devices.check(spec)
}
