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
 * A failover to another revision keeps the site's local changes, as far as the VM's new host has room for them. A change
 * that was made between the failover and this comparison is such a local change.
 *
 * Disks whose label is not the expected one (`disk-label`) count as the disks of a failover, however they came there.
 *
 * Invariant: a revision passes its checks only with disks of that revision.
 */
import type { DiskRevision } from '../../../../protocols/fleets.ts'
import { UNKNOWN_REVISION } from '../../../state/disk-labels.ts'
import { whyNoFit } from '../../../state/site-commands/fleets.ts'
import type { Head, Member } from '../../../state/fleets/site-fleets.ts'
import type { SiteState, SiteVm } from '../../../state/site.ts'
import { changedKeys, restoredSpec } from '../../../vm/spec/changed-spec.ts'
import { diskIn, isGap, slotted, type SlottedDisk } from '../../../vm/disk-slots.ts'
import type { VmSpec } from '../../../vm/spec/spec.ts'
import { flat, isUnder, keysBetween } from '../../../vm/spec/spec-paths.ts'
import { specOf, writeSpec } from '../../../vm/spec/stored-spec.ts'
import { baseOf, isLasting, isSystem, type LocalChange, localChanges, withValuesOf } from './local-changes.ts'
import { type Entry, pristineDisks, planRollback, settled, unchanged } from './members.ts'
import type { Placed } from '../../../state/fleets/fleet-vms.ts'

export function afterReplacement(site: SiteState, head: Head, placed: Placed, id: string): Entry {
  const { replaced, ...member } = placed.member
  const { got, isRestore = false, revision, was: text } = replaced ?? {}
  const { vm } = placed
  const own = specOf(vm)
  const brought = got === undefined ? own : specOf({ spec: got })
  const earlierSpec = text === undefined ? assumedSpec(member, brought) : specOf({ spec: text })
  const was = withLaterChanges(earlierSpec, brought, own)
  if (isOfRevision(member, was, own, revision)) return { member }
  const actual = { member: withActualRevision(member, was, own, revision ?? UNKNOWN_REVISION), vm }
  if (isRestore) {
    if (!isChecked(member)) return { member }
    const { digest, revision: number } = member.has
    const why = `${vm.name} was restored to an earlier state before it had passed its checks`
    return {
      ...withoutUpdate(site, actual, id),
      head: { ...head, failed: { revision: number, digest, why } },
    }
  }
  const earlier = { member, was, revision }
  const { dropped, ...next } = withLocalChanges(site, earlier, actual)
  const entry = afterFailover(site, head, earlier, next, id)
  if (next.vm.spec === vm.spec && dropped.length === 0) return entry
  // The entry was planned for the VM with its local changes, but the log compares it with the VM as it is.
  const { seen } = unchanged(vm)
  return { ...entry, change: { ...unchanged(vm), spec: next.vm.spec, ...entry.change, seen }, dropped }
}

/** The fleet's record and the spec of a VM before its disks were replaced, and the revision of its new disks. */
type Earlier = { readonly member: Member; readonly was: VmSpec; readonly revision: DiskRevision | undefined }

const isChecked = ({ phase }: Member): boolean => phase === 'checking' || phase === 'baking'

function afterFailover(site: SiteState, head: Head, earlier: Earlier, actual: Placed, id: string): Entry {
  const { member, revision, was } = earlier
  const { has } = member
  if (isChecked(member)) {
    const entry = withoutUpdate(site, actual, id)
    // The new disks need not belong to the revision from before the update, so the next step compares them with it.
    const replaced = { isRestore: false, ...(revision && { revision }) }
    return { ...entry, ...(entry.member && { member: { ...entry.member, replaced } }) }
  }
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
    const back = planRollback(site, { ...actual, member: { ...actual.member, before } }, id)
    if (back.ok) return back.value
  }
  return settled(actual.member, 'done')
}

/**
 * Returns the spec to compare with a VM whose earlier spec is unknown, such as one that returns from another site. It
 * has the disks of the fleet's files, except those that an operator has removed.
 */
function assumedSpec(member: Member, own: VmSpec): VmSpec {
  const base = baseOf(member)
  const removed = slotted({ disks: own.removedDisks ?? [] })
  const kept = slotted(base).filter((disk) => !removed.some((gone) => isSameDisk(member, disk, gone)))
  return { ...own, disks: kept.length < base.disks.length ? kept : base.disks }
}

/**
 * Returns whether a removed disk is this disk of the fleet's files. The slot does not tell, because the site may have
 * removed a disk of its own there before a revision took that slot. A disk keeps its image and its kind, and never shrinks.
 * Only the images of system disks and discs change with revisions.
 */
function isSameDisk(member: Member, disk: SlottedDisk, gone: SlottedDisk): boolean {
  if (disk.slot !== gone.slot || (disk.media ?? 'disk') !== (gone.media ?? 'disk')) return false
  if (disk.media === 'cdrom' || isSystem(member, { disks: [gone] }, gone.slot)) return true
  return disk.image === gone.image && (disk.image !== undefined || (gone.sizeMiB ?? 0) >= (disk.sizeMiB ?? 0))
}

/**
 * Returns the VM's earlier spec with what an operator has changed since the VM got the spec `brought` with its disks.
 * Those changes then count as local changes, and not as the values of another revision.
 */
function withLaterChanges(was: VmSpec, brought: VmSpec, own: VmSpec): VmSpec {
  const keys = keysBetween(brought, own)
  const spec = withValuesOf(
    own,
    keys.map((key) => ({ key })),
    was,
  )
  // A disk that the failover has replaced still has to be compared, even if an operator has changed it since.
  const isChanged = ({ slot }: SlottedDisk): boolean =>
    keys.includes(`disks.${slot}`) && diskIn(was, slot)?.image === diskIn(brought, slot)?.image
  if (![...slotted(was), ...slotted(own)].some(isChanged)) return spec
  const disks = [...slotted(was).filter((disk) => !isChanged(disk)), ...slotted(own).filter(isChanged)]
  return { ...spec, disks: disks.toSorted((a, b) => a.slot - b.slot) }
}

/**
 * Applies the site's own changes again where a failover has replaced them by the values of its recovery point. If the
 * site had set `cpus: 2` and the point has 1, the 1 would otherwise pass for the value of the point's revision. A change
 * for which the VM's new host or its quota has no room is dropped, because the log would refuse the whole entry.
 */
function withLocalChanges(
  site: SiteState,
  { member: before, was }: Earlier,
  { member, vm }: Placed,
): Placed & { readonly dropped: LocalChange[] } {
  const own = specOf(vm)
  const { atNextStart } = changedKeys(was, own)
  const lost = localChanges(before, was).filter(({ key }) => isUnder(atNextStart, key) && !isLasting(key))
  const changed = (changes: LocalChange[]): SiteVm =>
    changes.length === 0 ? vm : { ...vm, spec: writeSpec(withValuesOf(was, changes, own)) }
  const kept = lost.filter((each) => whyNoFit(site, changed([each])) === undefined)
  const base = writeSpec(withValuesOf(baseOf(before), kept, baseOf(member)))
  return {
    member: { ...member, has: { ...member.has, base } },
    vm: changed(kept),
    dropped: lost.flatMap((each) =>
      kept.includes(each) ? [] : { ...each, files: flat(own).get(each.key) ?? null },
    ),
  }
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
