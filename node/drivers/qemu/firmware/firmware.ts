/** Finds the UEFI firmware that is installed on this host. */
import { existsSync } from 'node:fs'
import { GodwitError } from '../../../../protocols/errors.ts'
import type { VmSpec } from '../../../vm/spec/spec.ts'

/** The file with a VM's UEFI variables, which lies beside its disks. */
export const VARIABLES_FILE = 'uefi-variables.fd'

/** The paths of a firmware's code and of the template for its variables. */
type Firmware = { readonly code: string; readonly variables: string }

const inFolder = (folder: string, code: string, variables: string): Firmware => ({
  code: `/usr/share/${folder}/${code}.fd`,
  variables: `/usr/share/${folder}/${variables}.fd`,
})

/**
 * The paths at which Debian and Ubuntu install each kind of firmware, newest layout first. Proxmox uses a folder of its
 * own.
 */
const KINDS = {
  plain: [inFolder('OVMF', 'OVMF_CODE_4M', 'OVMF_VARS_4M'), inFolder('OVMF', 'OVMF_CODE', 'OVMF_VARS')],
  secure: ['OVMF', 'pve-edk2-firmware'].map((folder) =>
    inFolder(folder, 'OVMF_CODE_4M.secboot', 'OVMF_VARS_4M.ms'),
  ),
  arm64: [inFolder('AAVMF', 'AAVMF_CODE', 'AAVMF_VARS')],
}

export const installedFirmware = ({ arch, secureBoot }: Pick<VmSpec, 'arch' | 'secureBoot'> = {}):
  | Firmware
  | undefined =>
  KINDS[arch === 'arm64' ? arch : secureBoot === true ? 'secure' : 'plain'].find(
    ({ code, variables }) => existsSync(code) && existsSync(variables),
  )

/**
 * Returns the firmware that a spec needs.
 * @throws GodwitError TOOL_MISSING, which names the package to install.
 */
export function requireFirmware(spec: Pick<VmSpec, 'arch' | 'secureBoot'>): Firmware {
  const installed = installedFirmware(spec)
  const isArm = spec.arch === 'arm64'
  if (installed !== undefined) return installed
  throw new GodwitError({
    code: 'TOOL_MISSING',
    tool: `${isArm ? 'AAVMF' : 'OVMF'}, the UEFI firmware`,
    package: isArm ? 'qemu-efi-aarch64' : 'ovmf',
  })
}
