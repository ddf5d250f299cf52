/** Finds the UEFI variables and the TPM's keys in the files of other programs. Each gives undefined for what a guest here cannot use. */
import { TPM_STATE_BYTES_MAX, UEFI_VARIABLES_BYTES_MAX } from '../../../protocols/limits.ts'

/** The volume of a TPM on Proxmox has 4 MiB, and variables are at the start of theirs. */
export const STATE_BYTES_MAX = 4 * 1024 ** 2
/** Of OVMF's build of 4 MiB. It does not boot with those of its build of 2 MiB. */
const OVMF_BYTES = 528 * 1024

export function uefiIn(volume: Buffer, arch: string | undefined): Buffer | undefined {
  const bytes = arch === 'arm64' ? UEFI_VARIABLES_BYTES_MAX : OVMF_BYTES
  const fits =
    volume.length >= bytes &&
    volume.toString('latin1', 40, 44) === '_FVH' &&
    volume.readUInt32LE(32) === bytes
  return fits ? volume.subarray(0, bytes) : undefined
}

/** In a single file swtpm has a table of its parts, of which the keys are the first. */
export function tpmIn(volume: Buffer): Buffer | undefined {
  const hasTable = volume.length > 20 && volume.toString('latin1', 0, 8) === 'nilmptws'
  const keys = hasTable
    ? volume.subarray(volume.readUInt32LE(12)).subarray(0, volume.readUInt32LE(16))
    : volume
  // Its header ends with flags, which are all for encryption, and the length.
  const fits = keys.length > 10 && keys.readUInt16BE(4) === 0 && keys.readUInt32BE(6) === keys.length
  return fits && keys.length <= TPM_STATE_BYTES_MAX ? keys : undefined
}

export const WITHOUT_STATE = {
  uefi: 'its UEFI variables: a system that is not at the default path of its disk needs a new boot entry',
  tpm: "its TPM's keys: a disk that they unlock asks for its recovery key",
}
