/**
 * Finds the UEFI variables and the TPM's keys in the files of other programs. Each function returns undefined for data
 * that a Godwit guest cannot use.
 */
import { TPM_STATE_BYTES_MAX, UEFI_VARIABLES_BYTES_MAX } from '../../../protocols/limits.ts'

/**
 * The most bytes that are read of a volume with TPM state or UEFI variables. A TPM volume of Proxmox has 4 MiB, and
 * UEFI variables are at the start of their volume.
 */
export const STATE_BYTES_MAX = 4 * 1024 ** 2
/** The size of the variable store in OVMF's 4 MiB build. That build does not boot with the variables of the 2 MiB build. */
const OVMF_BYTES = 528 * 1024

export function uefiIn(volume: Buffer, arch: string | undefined): Buffer | undefined {
  const bytes = arch === 'arm64' ? UEFI_VARIABLES_BYTES_MAX : OVMF_BYTES
  const fits =
    volume.length >= bytes &&
    volume.toString('latin1', 40, 44) === '_FVH' &&
    volume.readUInt32LE(32) === bytes
  return fits ? volume.subarray(0, bytes) : undefined
}

/**
 * Returns the TPM's keys from a state file of swtpm. The single-file format begins with a table of parts, and the keys
 * are the first part.
 */
export function tpmIn(volume: Buffer): Buffer | undefined {
  const hasTable = volume.length > 20 && volume.toString('latin1', 0, 8) === 'nilmptws'
  const keys = hasTable
    ? volume.subarray(volume.readUInt32LE(12)).subarray(0, volume.readUInt32LE(16))
    : volume
  // The header of the TPM's keys ends with flags and the length. All flags are for encryption, so none may be set.
  const fits = keys.length > 10 && keys.readUInt16BE(4) === 0 && keys.readUInt32BE(6) === keys.length
  return fits && keys.length <= TPM_STATE_BYTES_MAX ? keys : undefined
}

export const WITHOUT_STATE = {
  uefi: 'its UEFI variables: a system that is not at the default path of its disk needs a new boot entry',
  tpm: "its TPM's keys: a disk that they unlock asks for its recovery key",
}
