/** The SMBIOS UUID of a guest. Pure. */
import { createHash } from 'node:crypto'
import type { VmId } from '../../protocols/ids.ts'
import type { VmSpec } from './spec.ts'

/** Derived from the VM's id so that it survives moves: version 8 of RFC 9562. */
export function uuidOf(vm: VmId): string {
  const bytes = createHash('sha256').update(`uuid ${vm}`).digest().subarray(0, 16)
  bytes[6] = (bytes.readUInt8(6) & 0x0f) | 0x80
  bytes[8] = (bytes.readUInt8(8) & 0x3f) | 0x80
  return bytes.toString('hex').replace(/^(.{8})(.{4})(.{4})(.{4})(.{12})$/, '$1-$2-$3-$4-$5')
}

/** For a VM that takes the place of `vm` under a new id. A licence of Windows may be bound to it. */
export const keptUuid = (vm: VmId, { os, uuid = uuidOf(vm) }: VmSpec): Pick<VmSpec, 'uuid'> =>
  os === 'windows' ? { uuid } : {}
