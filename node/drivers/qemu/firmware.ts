/** UEFI firmware on this host. */
import { existsSync } from 'node:fs'

/** The variables of one VM, beside its disks. */
export const VARIABLES_FILE = 'uefi-variables.fd'

/** UEFI firmware and the template of its variables, as Debian and Ubuntu install them, newest layout first. */
export const FIRMWARE = [
  { code: '/usr/share/OVMF/OVMF_CODE_4M.fd', variables: '/usr/share/OVMF/OVMF_VARS_4M.fd' },
  { code: '/usr/share/OVMF/OVMF_CODE.fd', variables: '/usr/share/OVMF/OVMF_VARS.fd' },
]

export const installedFirmware = (): (typeof FIRMWARE)[number] | undefined =>
  FIRMWARE.find(({ code, variables }) => existsSync(code) && existsSync(variables))
