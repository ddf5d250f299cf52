/**
 * A VM's record: the fields that stay with it on every host and in every site. Both logs, the offer of a move and the grant carry it.
 * Its disks (disk-state.ts), host and epoch are not part of it, because each move replaces them.
 *
 * What an operator writes belongs in the spec, which needs no change here (node/vm/spec.ts). Any other field is one row below:
 * `since(LEVEL, optional(…))`, with a level in features.ts. test/node/vm/record.test.ts adds one, and follows it through moves and a
 * recovery.
 */
import { name } from './ids.ts'
import { SPEC_BYTES_MAX } from './limits.ts'
import { type Fields, oneOf, optional, type RecordOf, since, text } from './shape.ts'
import { FLEETS, NETWORKS, STACKS } from './features.ts'
import { issuedAddresses } from './networks.ts'
import { renewal } from './renewal.ts'

export const VM_RECORD = {
  name,
  /** JSON (node/vm/stored-spec.ts). */
  spec: text(SPEC_BYTES_MAX),
  wanted: oneOf('running', 'stopped'),
  /** On networks that span sites. They are not in the spec, so a copy of the VM gets its own. */
  addresses: since(NETWORKS, optional(issuedAddresses)),
  renewal: since(FLEETS, optional(renewal)),
  /** Changes when its disks go back to a recovery point. A guest of machine layout 4 sees that. */
  restoredBy: since(STACKS, optional(text(64))),
}
export type VmRecord = RecordOf<typeof VM_RECORD>

/**
 * The fields of a shape that carries the record: `own`, then the record's others. Released shapes name the first three among their own,
 * because the position of a field is part of their bytes.
 */
export const withVmRecord = <F extends Fields>(own: F): Omit<typeof VM_RECORD, keyof F> & F => ({
  ...own,
  ...VM_RECORD,
  ...own,
})

/** Copies the record out of any shape that carries it. Never list its fields: a new one would be lost there. */
export function recordOf(vm: Readonly<VmRecord>): VmRecord {
  const record: Record<string, unknown> = {}
  for (const key in VM_RECORD) if (key in vm) record[key] = vm[key as keyof VmRecord]
  return record as VmRecord
}
