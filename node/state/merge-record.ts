/**
 * Merges the record that a VM's host has applied with the record in a recovered log. Both kinds of recovery use it: the
 * host's report (node/reconcile/host-report.ts) and the repair of a lone host's log (repair-from-grants.ts). It is pure.
 *
 *   a part of the record was changed      the merged record has
 *   only in entries that the log lacks    the host's value
 *   only in the recovered log             the log's value
 *   in both                               the log's value, but the host's disks, because the host has their data
 *
 * Invariants: the result's version has all changes of both records. Only an undelete takes a deletion back.
 */
import { compareEpochs, compareHomes, type Epoch } from '../../protocols/epoch.ts'
import { SPEC_BYTES_MAX } from '../../protocols/limits.ts'
import { joinVersions, partsAhead, type RecordVersion } from '../../protocols/record-version.ts'
import { recordOf, type VmRecord } from '../../protocols/vm-record.ts'
import type { Grant } from '../../storage/records.ts'
import { vmSpec } from '../vm/spec/spec-checks.ts'
import { type Membership, membershipIn, membershipOf } from './fleets/site-fleets.ts'
import type { SiteState, SiteVm } from './site.ts'
import { partOf } from './vm-changes.ts'

/**
 * All fields that the version of a VM's record covers, with the epoch. A grant from below feature level OWNED_FACTS has
 * no version.
 */
export type WholeRecord = VmRecord & {
  readonly epoch: Epoch
  readonly deleting: boolean
  readonly askedMs?: number
  readonly version?: RecordVersion
  readonly membership?: Membership
}

export function mergeRecords(held: WholeRecord, logged: WholeRecord | undefined): WholeRecord {
  if (logged === undefined) return held
  if (compareEpochs(logged.epoch, held.epoch) > 0) return logged
  // The host's record of the VM wins if the log's record has no version. A host's record with a version has every
  // change from before there were versions, which the log's record may lack.
  if (!held.version || !logged.version || compareHomes(held.epoch, logged.epoch) !== 0) return held
  const lost = partsAhead(held.version, logged.version)
  for (const part of partsAhead(logged.version, held.version)) if (part !== 'disks') lost.delete(part)
  // A fleet's record of the VM describes its disks, so it goes with them.
  if (lost.has('disks') && held.membership && logged.membership) lost.add('membership')
  const isDeleting = held.deleting || (logged.deleting && !lost.has('deleting'))
  return {
    ...withParts(logged, held, lost),
    spec: mergeSpecs(held.spec, logged.spec, lost),
    epoch: held.epoch,
    version: joinVersions(held.version, logged.version),
    ...(isDeleting && { deleting: true, wanted: 'stopped' }),
  }
}

/**
 * Merges the VM spec that the host has with the spec in the recovered log. Two changes may each be valid, but not
 * together. The VM then keeps the spec that its host has, except for the key `barred`, which forbids it to start.
 */
function mergeSpecs(held: string, logged: string, lost: ReadonlySet<string>): string {
  const own = JSON.parse(held) as object
  const merged = withParts(JSON.parse(logged) as object, own, lost)
  const valid =
    lost.size === 0 || vmSpec.safeParse(merged).success ? merged : withParts(own, merged, new Set(['barred']))
  const spec = JSON.stringify(valid)
  return Buffer.byteLength(spec) > SPEC_BYTES_MAX ? held : spec
}

/** Merges a grant with the record of that VM in the site's state, if there is one. */
export function mergeGrant(state: SiteState, grant: Grant): WholeRecord {
  const logged = state.vms[grant.vm]
  return mergeRecords(wholeRecord(grant, membershipOf(grant)), logged && loggedRecord(state, logged))
}

export const loggedRecord = (state: SiteState, vm: SiteVm): WholeRecord =>
  wholeRecord(vm, membershipIn(state, vm.id))

const wholeRecord = (vm: Grant | SiteVm, membership: Membership | undefined): WholeRecord => ({
  ...recordOf(vm),
  epoch: vm.epoch,
  deleting: vm.deleting,
  ...(vm.askedMs !== undefined && { askedMs: vm.askedMs }),
  ...(vm.version && { version: vm.version }),
  ...(membership && { membership }),
})

/**
 * Returns `base` with the values of `source` for the keys that belong to the given parts of a VM's record. The keys are
 * in the order of `source`, if it gives any.
 */
function withParts<T extends object>(base: T, source: T, parts: ReadonlySet<string>): T {
  if (parts.size === 0) return base
  const entries = Object.keys({ ...source, ...base }).map((key): [string, unknown] => [
    key,
    Reflect.get(parts.has(partOf(key)) ? source : base, key),
  ])
  return Object.fromEntries(entries.filter(([, value]) => value !== undefined)) as T
}
