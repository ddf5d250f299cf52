/**
 * The only writer of a VM's record in a site's state. The state machine reads this file, so its results are frozen.
 *
 * Invariant: from level OWNED_FACTS on, every committed change of a record raises its version
 * (protocols/record-version.ts).
 */
import { isDeepStrictEqual } from 'node:util'
import { OWNED_FACTS } from '../../protocols/features.ts'
import { raiseVersion, type RecordVersion } from '../../protocols/record-version.ts'
import type { VmRecord } from '../../protocols/vm-record.ts'
import type { At } from './commands.ts'
import { generationOf } from './recovery.ts'
import type { SiteState, SiteVm } from './site.ts'

/** New values for fields of a record. The value `undefined` deletes its field. */
type Changes = { readonly [K in keyof VmRecord]?: VmRecord[K] | undefined } & {
  readonly deleting?: boolean
  /** The version of a merged record (merge-record.ts), which is stored instead of a raised version. */
  readonly version?: RecordVersion | undefined
  /**
   * Whether the caller has changed the fleet's record of this VM as a member, which the version of the VM's record
   * covers too.
   */
  readonly hasNewMembership?: boolean
}

/** The keys of a record or spec that make sense only together with another key, by the name of that key. */
const PARTS: Readonly<Record<string, readonly string[]>> = {
  disks: ['removedDisks', 'container', 'sidecars', 'isolation', 'renewal', 'restoredBy'],
  wanted: ['askedMs'],
  nics: ['addresses'],
  cpus: ['pluggedCpus'],
  memoryMiB: ['pluggedMiB'],
  protect: ['failover'],
}

/**
 * Returns the part (a group of related keys) to which a key of a VM's record or spec belongs. A part is versioned and
 * merged as a whole.
 */
export const partOf = (key: string): string =>
  Object.keys(PARTS).find((part) => PARTS[part]?.includes(key)) ?? /^\w{1,32}/.exec(key)?.[0] ?? 'other'

export function changeRecord(
  state: SiteState,
  vm: SiteVm,
  { hasNewMembership, ...changes }: Changes,
  at: At,
): void {
  // An uncommitted entry that a recovery applies does not raise the version of the VM's record. The lost log may have
  // committed another entry in its place, and counted that entry with the same number.
  if (at.level >= OWNED_FACTS && at.isUncommitted !== true && !('version' in changes)) {
    const keys = [...changedKeys(vm, changes), ...(hasNewMembership ? ['membership'] : [])]
    if (keys.length > 0) vm.version = raiseVersion(vm.version ?? [], keys.map(partOf), generationOf(state))
  }
  if (at.level >= OWNED_FACTS) vm.version ??= []
  for (const [key, value] of Object.entries(changes))
    if (value === undefined) Reflect.deleteProperty(vm, key)
    else Reflect.set(vm, key, value)
}

/**
 * Returns the changed keys of a VM's record and spec. A start or stop counts as a change even if the log has that state
 * already, because the VM's host may have the opposite state.
 */
function changedKeys(vm: SiteVm, { spec = vm.spec, ...fields }: Changes): string[] {
  const before = JSON.parse(vm.spec) as object
  const after = JSON.parse(spec) as object
  const differs = (a: object, b: object, key: string): boolean =>
    !isDeepStrictEqual(Reflect.get(a, key), Reflect.get(b, key))
  return [
    ...Object.keys(fields).filter((key) => key === 'wanted' || differs(vm, fields, key)),
    ...Object.keys({ ...before, ...after }).filter((key) => differs(before, after, key)),
  ]
}
