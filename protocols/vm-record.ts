/**
 * A VM's record: the fields that stay with it on every host and in every site. Both logs, the offer of a move and the grant carry it.
 * Its disks (disk-state.ts), host and epoch are not part of it, because each move replaces them.
 *
 * What an operator writes belongs in the spec, which needs no change here (node/vm/spec/spec.ts). Any other field is one row below:
 * `since(LEVEL, optional(…))`, with a level in features.ts. test/node/vm/record.test.ts adds one, and follows it through moves and a
 * recovery.
 */
import { name } from './ids.ts'
import { SPEC_BYTES_MAX } from './limits.ts'
import { boolean, type Fields, oneOf, optional, type RecordOf, since, text } from './shape.ts'
import { EARLY_STARTS, FLEETS, NETWORKS, STACKS } from './features.ts'
import { issuedAddresses } from './networks.ts'
import { renewal } from './renewal.ts'

export const VM_RECORD = {
  name,
  /** The VM's spec as JSON (node/vm/spec/stored-spec.ts). */
  spec: text(SPEC_BYTES_MAX),
  wanted: oneOf('running', 'stopped'),
  /**
   * The VM's addresses on networks that span sites. They are not in the spec, so a copy of the VM gets its own
   * addresses.
   */
  addresses: since(NETWORKS, optional(issuedAddresses)),
  renewal: since(FLEETS, optional(renewal)),
  /**
   * An id that changes whenever the VM's disks are restored to a recovery point. A guest of machine layout 4 sees the
   * change as a new VM generation id.
   */
  restoredBy: since(STACKS, optional(text(64))),
  /** Whether the VM's first guest starts while the images of its disks are still being downloaded. */
  early: since(EARLY_STARTS, optional(boolean)),
}
export type VmRecord = RecordOf<typeof VM_RECORD>

/**
 * Returns the fields of a shape that carries a VM's record: first `own`, then the remaining fields of the record.
 * Released shapes list `name`, `spec` and `wanted` in `own`, because the order of fields is part of their encoding.
 */
export const withVmRecord = <F extends Fields>(own: F): Omit<typeof VM_RECORD, keyof F> & F => ({
  ...own,
  ...VM_RECORD,
  ...own,
})

/**
 * Copies a VM's record out of any value that carries it. Use this function instead of listing the fields, which would
 * drop any field that is added later.
 */
export function recordOf(vm: Readonly<VmRecord>): VmRecord {
  const record: Record<string, unknown> = {}
  for (const key in VM_RECORD) if (key in vm) record[key] = vm[key as keyof VmRecord]
  return record as VmRecord
}
