/** UEFI firmware on this host. */
import { existsSync } from 'node:fs'
import { GodwitError } from '../../../protocols/errors.ts'
import type { VmSpec } from '../../vm/spec.ts'

/** The variables of one VM, beside its disks. */
export const VARIABLES_FILE = 'uefi-variables.fd'

/** `variables`: their template. */
type Firmware = { readonly code: string; readonly variables: string }

const inFolder = (folder: string, code: string, variables: string): Firmware => ({
  code: `/usr/share/${folder}/${code}.fd`,
  variables: `/usr/share/${folder}/${variables}.fd`,
})

/** As Debian and Ubuntu install it, newest layout first. Proxmox has a folder of its own. */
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

/** @throws GodwitError TOOL_MISSING with the package that has it. */
export function requireFirmware(spec: Pick<VmSpec, 'arch' | 'secureBoot'>): Firmware {
  const [installed, isArm] = [installedFirmware(spec), spec.arch === 'arm64']
  if (installed !== undefined) return installed
  throw new GodwitError({
    code: 'TOOL_MISSING',
    tool: `${isArm ? 'AAVMF' : 'OVMF'}, the UEFI firmware`,
    package: isArm ? 'qemu-efi-aarch64' : 'ovmf',
  })
}
