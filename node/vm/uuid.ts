/** The SMBIOS UUID of a guest. Pure. */
import { createHash } from 'node:crypto'
import type { VmId } from '../../protocols/ids.ts'
import type { VmSpec } from './spec/spec.ts'

/** Returns a UUID of version 8 (RFC 9562). It is derived from the VM's id, so that it survives moves. */
export function uuidOf(vm: VmId): string {
  const bytes = createHash('sha256').update(`uuid ${vm}`).digest().subarray(0, 16)
  bytes[6] = (bytes.readUInt8(6) & 0x0f) | 0x80
  bytes[8] = (bytes.readUInt8(8) & 0x3f) | 0x80
  return bytes.toString('hex').replace(/^(.{8})(.{4})(.{4})(.{4})(.{12})$/, '$1-$2-$3-$4-$5')
}

/**
 * Returns the UUID for a Windows VM that replaces `vm` under a new id. It keeps the old UUID, to which its licence may
 * be bound.
 */
export const keptUuid = (vm: VmId, { os, uuid = uuidOf(vm) }: VmSpec): Pick<VmSpec, 'uuid'> =>
  os === 'windows' ? { uuid } : {}
