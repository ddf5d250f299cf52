/** The parts of a VM that both state machines keep: its spec as text, and the images of its disks. */
import { diskState } from '../../protocols/disk-state.ts'
import { GodwitError } from '../../protocols/errors.ts'
import { DISKS_MAX, SPEC_BYTES_MAX } from '../../protocols/limits.ts'
import {
  boolean,
  matching,
  dictionary,
  integer,
  list,
  type Of,
  optional,
  record,
  type Shape,
  text,
} from '../../protocols/shape.ts'
import { VM_RECORD } from '../../protocols/vm-record.ts'

/**
 * The fields that the state machines read. The whole spec was checked where it was written (node/vm/spec/spec.ts); these
 * fields are checked again, so that no log entry can make a state machine throw.
 */
const specFields = record({
  cpus: integer(1, 65_536),
  memoryMiB: integer(1, 2 ** 30),
  disks: list(record({ sizeMiB: optional(integer(1, 2 ** 40)) }), DISKS_MAX),
  labels: dictionary(text(256, 0), 64),
})

type Stored = { readonly spec: string }
type Agreed = Of<typeof specFields>

const parsed = new WeakMap<Stored, { readonly text: string; readonly agreed: Agreed }>()

/**
 * Parses a spec for the state machines. It adds no defaults, because members of all releases must read the same values.
 * The result is cached for each record, because placement reads the specs of all VMs. A record stays the same object
 * when its spec changes, so the cache compares the text.
 */
export function agreedSpec(vm: Stored): Agreed {
  const last = parsed.get(vm)
  if (last?.text === vm.spec) return last.agreed
  const agreed = JSON.parse(vm.spec) as Agreed
  parsed.set(vm, { text: vm.spec, agreed })
  return agreed
}

export const specText: Shape<string> = (value, at) => {
  const checked = text(SPEC_BYTES_MAX)(value, at)
  let fields: unknown
  try {
    fields = JSON.parse(checked)
  } catch {
    throw new GodwitError({ code: 'FRAME_INVALID', at, expected: 'JSON' })
  }
  specFields(fields, at)
  return checked
}

export const wanted = VM_RECORD.wanted

export const disks = diskState

/** A protection rule as JSON (node/vm/spec/spec-protection.ts). No state machine parses it, so it may get new keys. */
export const protectionText: Shape<string> = matching(/^\{.{0,4094}\}$/, 'a rule of protection')

/** The fields of an `apart` or `together` rule (ties.ts). */
export const tieTerms = {
  group: text(63),
  by: text(63),
  max: optional(integer(1, 2 ** 20)),
  weight: optional(integer(1, 2 ** 20)),
  exceptFailover: optional(boolean),
}
