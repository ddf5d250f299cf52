/**
 * Decides what a fleet does after a restore or failover has replaced the disks of its VM
 * (node/state/site-commands/transitions.ts). The functions are pure.
 *
 *   the disks belong to     after                            the fleet
 *   the VM's revision       anything                         continues; the bake time starts again
 *   another revision        a restore, during the checks     counts the revision as failed, and leaves the disks alone
 *   another revision        a restore, at another time       counts the restore as a local change
 *   a failed revision       a failover                       rolls back again
 *   a later or unknown one  a failover, during a rollout     rolls back too
 *   another revision        a failover                       updates the VM again
 *
 * Disks whose label is not the expected one (`disk-label`) count as the disks of a failover, however they came there.
 *
 * Invariant: a revision passes its checks only with disks of that revision.
 */
import type { DiskRevision } from '../../../../protocols/fleets.ts'
import { UNKNOWN_REVISION } from '../../../state/disk-labels.ts'
import type { Head, Member } from '../../../state/site-fleets.ts'
import type { SiteState } from '../../../state/site.ts'
import { changedKeys, restoredSpec } from '../../../vm/changed-spec.ts'
import { diskIn, isGap, slotted } from '../../../vm/disk-slots.ts'
import type { VmSpec } from '../../../vm/spec.ts'
import { isUnder } from '../../../vm/spec-paths.ts'
import { specOf, writeSpec } from '../../../vm/stored-spec.ts'
import { baseOf, isLasting, localChanges, withValuesOf } from './local-changes.ts'
import { type Entry, pristineDisks, planRollback, settled, unchanged } from './members.ts'
import type { Placed } from '../../../state/fleet-vms.ts'

export function afterReplacement(site: SiteState, head: Head, placed: Placed, id: string): Entry {
  const { replaced, ...member } = placed.member
  const { isRestore = false, revision, was: text } = replaced ?? {}
  const { vm } = placed
  const { has, phase } = member
  const own = specOf(vm)
  const was = text === undefined ? assumedSpec(member, own) : specOf({ spec: text })
  if (isOfRevision(member, was, own, revision)) return { member }
  const actual = withActualRevision(member, was, own, revision ?? UNKNOWN_REVISION)
  if (phase === 'checking' || phase === 'baking') {
    const entry = withoutUpdate(site, { member: actual, vm }, id)
    // The new disks need not belong to the revision from before the update, so the next step compares them with it.
    const again = { isRestore, ...(revision && { revision }) }
    if (!isRestore) return { ...entry, ...(entry.member && { member: { ...entry.member, replaced: again } }) }
    const why = `${vm.name} was restored to an earlier state before it had passed its checks`
    return { ...entry, head: { ...head, failed: { revision: has.revision, digest: has.digest, why } } }
  }
  if (isRestore) return { member }
  const disks = pristineDisks(baseOf(member))
  const mayReturn = !head.isHeld && has.replace.every((slot) => !isGap(disks[slot]))
  // A failed revision is rolled back. It must not keep running until the next update, and no update begins while it is
  // the target.
  const hasFailed =
    head.failed !== undefined && [head.target?.revision, revision?.number].includes(head.failed.revision)
  // The VM is rolled back if its disks may never have passed their checks, because they must not become the rollback
  // target of a candidate revision.
  const isUntried = head.target?.isProven === false && (!revision?.number || revision.number > has.revision)
  if (mayReturn && (hasFailed || isUntried)) {
    const before = { had: has, spec: writeSpec(was), disks, renewal: '' }
    const back = planRollback(site, { member: { ...actual, before }, vm }, id)
    if (back.ok) return back.value
  }
  return withLocalChanges(member, { member: actual, vm }, was)
}

/**
 * Returns the spec to compare with a VM whose earlier spec is unknown, such as one that returns from another site. It
 * has the disks of the fleet's files, except those that an operator has removed.
 */
function assumedSpec(member: Member, own: VmSpec): VmSpec {
  const base = baseOf(member)
  const kept = slotted(base).filter(({ slot }) => !own.removedDisks?.some((disk) => disk.slot === slot))
  return { ...own, disks: kept.length < base.disks.length ? kept : base.disks }
}

/**
 * Applies the site's own changes again where a failover has replaced them by the values of its recovery point. They
 * would otherwise pass for values of that point's revision, and the next update would overwrite them.
 */
function withLocalChanges(before: Member, { member, vm }: Placed, was: VmSpec): Entry {
  const own = specOf(vm)
  const { atNextStart } = changedKeys(was, own)
  const lost = localChanges(before, was).filter(({ key }) => isUnder(atNextStart, key) && !isLasting(key))
  if (lost.length === 0) return settled(member, 'done')
  const base = writeSpec(withValuesOf(baseOf(before), lost, baseOf(member)))
  const entry = settled({ ...member, has: { ...member.has, base } }, 'done')
  // Memory from a snapshot fits only the hardware that the VM had at the snapshot, so that hardware is kept.
  if (vm.origin?.memory) return entry
  return { ...entry, change: { ...unchanged(vm), spec: writeSpec(withValuesOf(was, lost, own)) } }
}

/**
 * Returns whether the VM's new disks match the fleet revision that is recorded for the VM. Revision numbers alone do
 * not decide, because a revision may leave disks and hardware unchanged. Recovery points made by older releases record
 * no revision.
 */
function isOfRevision({ before, has }: Member, was: VmSpec, own: VmSpec, revision?: DiskRevision): boolean {
  return (
    has.replace.every((slot) => diskIn(was, slot)?.image === diskIn(own, slot)?.image) &&
    (revision ?? before?.had ?? has).userDataDigest === has.userDataDigest &&
    (revision?.number === has.revision || changedKeys(was, own).atNextStart.length === 0)
  )
}

/**
 * Returns the fleet's record of a VM (`member`) with `has` set to the revision and disks that the VM actually has. The
 * effects of a restore or failover thus do not count as local changes.
 */
function withActualRevision(member: Member, was: VmSpec, own: VmSpec, revision: DiskRevision): Member {
  const { before, has } = member
  const base = baseOf(member)
  const changed = changedKeys(was, own).atNextStart.map((key) => [key, own[key as keyof VmSpec]] as const)
  const disks = slotted(base).flatMap((disk) => {
    const earlier = diskIn(was, disk.slot)
    const present = diskIn(own, disk.slot)
    if (present === undefined) return earlier === undefined ? disk : []
    if (present.image === earlier?.image) return disk
    // The spec lacks the source of a disk with which the VM was created. It is copied from the rollback target, because
    // a later rollback may need it.
    const former = before && diskIn(baseOf({ has: before.had }), disk.slot)
    return former?.source && former.image === present.image ? { source: former.source, ...present } : present
  })
  return {
    ...member,
    has: {
      ...has,
      revision: revision.number,
      digest: '',
      userDataDigest: revision.userDataDigest,
      base: writeSpec({ ...base, ...Object.fromEntries(changed), disks }),
    },
  }
}

/** Reverts the remaining effects of an update whose disks are gone, such as its health checks. The guest keeps running. */
function withoutUpdate(site: SiteState, placed: Placed, id: string): Entry {
  const back = planRollback(site, placed, id)
  const { change, member } = back.ok ? back.value : {}
  if (member === undefined || change?.spec === undefined) return settled(placed.member, 'done')
  const own = specOf(placed.vm)
  const { disks, removedDisks } = own
  const earlier = { ...specOf({ spec: change.spec }), disks, removedDisks }
  // Memory from a snapshot fits only the hardware that the VM had at the snapshot, so that hardware is kept.
  const spec = placed.vm.origin?.memory ? restoredSpec(earlier, own) : earlier
  return { ...settled(member, 'done'), change: { ...unchanged(placed.vm), spec: writeSpec(spec) } }
}
