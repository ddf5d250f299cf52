/**
 * Packs the state that a guest keeps outside its disks into the one value that moves, points and copies carry as its
 * `variables`:
 *
 *   a zstd frame        the UEFI variables; empty if the guest has none
 *   a skippable frame   only with a TPM: its state, then the state's length. zstd skips it, so every version reads the first frame
 */
import { zstdCompressSync, zstdDecompressSync } from 'node:zlib'
import { TPM_STATE_BYTES_MAX, UEFI_VARIABLES_BYTES_MAX } from '../../protocols/limits.ts'

/** The UEFI variables and the TPM state of a guest. A part that the guest lacks is empty. */
export type FirmwareState = { readonly uefi: Buffer; readonly tpm: Buffer }

const SKIPPABLE = 0x184d_2a50
const WORD = 4

export function packState({ tpm, uefi }: FirmwareState): Buffer | undefined {
  if (tpm.length === 0) return uefi.length === 0 ? undefined : zstdCompressSync(uefi)
  return Buffer.concat([zstdCompressSync(uefi), headerOf(tpm.length), tpm, word(tpm.length)])
}

/** @throws Error when the packed state is damaged or too large. */
export function unpackState(packed: Uint8Array): FirmwareState {
  const bytes = Buffer.from(packed)
  const uefi = zstdDecompressSync(bytes, { maxOutputLength: UEFI_VARIABLES_BYTES_MAX })
  const end = bytes.length - WORD
  const length = end < 0 ? Infinity : bytes.readUInt32LE(end)
  const start = end - length
  const hasTpm =
    length <= TPM_STATE_BYTES_MAX &&
    start > 2 * WORD &&
    headerOf(length).equals(bytes.subarray(start - 2 * WORD, start))
  return { uefi, tpm: bytes.subarray(hasTpm ? start : end, end) }
}

const headerOf = (length: number): Buffer => Buffer.concat([word(SKIPPABLE), word(length + WORD)])

function word(value: number): Buffer {
  const bytes = Buffer.alloc(WORD)
  bytes.writeUInt32LE(value)
  return bytes
}

/** Returns whether a TPM state is complete. The header that swtpm writes ends with the length of the state. */
export const isWholeTpm = (state: Buffer): boolean =>
  state.length > 10 && state.readUInt32BE(6) === state.length
