/**
 * What a fleet does after a transition has given its VM other disks (node/state/site-commands/transitions.ts). Pure.
 *
 *   the disks are of     after                            the fleet
 *   its revision         anything                         goes on; a bake begins again
 *   another one          a restore, during the checks     counts the revision as failed, and leaves the disks alone
 *   another one          a restore, at another time       counts that as a change of the site
 *   one that has failed  a failover                       goes back again
 *   a later or unknown   a failover, during a rollout     goes back too
 *   another one          a failover                       updates the VM again
 *
 * A recovery of the site's log during the checks counts as a failover to unknown disks (`voidTrials`).
 *
 * Invariant: only disks of a revision pass its checks.
 */
import type { DiskRevision } from '../../../../protocols/fleets.ts'
import type { Head, Member } from '../../../state/site-fleets.ts'
import type { SiteState } from '../../../state/site.ts'
import { changedKeys, restoredSpec } from '../../../vm/changed-spec.ts'
import { diskIn, isGap, slotted } from '../../../vm/disk-slots.ts'
import type { VmSpec } from '../../../vm/spec.ts'
import { specOf, writeSpec } from '../../../vm/stored-spec.ts'
import { baseOf } from './local-changes.ts'
import { type Entry, pristineDisks, returned, settled, unchanged } from './members.ts'
import { type Placed, UNKNOWN_REVISION } from '../../../state/fleet-vms.ts'

export function afterReplacement(site: SiteState, head: Head, placed: Placed, id: string): Entry {
  const { replaced, ...member } = placed.member
  const { isRestore = false, revision, was: text } = replaced ?? {}
  const { vm } = placed
  const { has, phase } = member
  const own = specOf(vm)
  const was = text === undefined ? { ...own, disks: baseOf(member).disks } : specOf({ spec: text })
  if (isOfRevision(member, was, own, revision)) return { member }
  const actual = describing(member, was, own, revision ?? UNKNOWN_REVISION)
  if (phase === 'checking' || phase === 'baking') {
    const entry = withoutUpdate(site, { member: actual, vm }, id)
    // The disks need not be those from before the update. So the next step compares them with that revision.
    const again = { isRestore, ...(revision && { revision }) }
    if (!isRestore) return { ...entry, ...(entry.member && { member: { ...entry.member, replaced: again } }) }
    const why = `${vm.name} was restored to an earlier state before it had passed its checks`
    return { ...entry, head: { ...head, failed: { revision: has.revision, digest: has.digest, why } } }
  }
  if (isRestore) return { member }
  const disks = pristineDisks(baseOf(member))
  const mayReturn = !head.isHeld && has.replace.every((slot) => !isGap(disks[slot]))
  // A revision that has failed must not run until the next update, and none begins while it is the target.
  const hasFailed =
    head.failed !== undefined && [head.target?.revision, revision?.number].includes(head.failed.revision)
  // Disks that may never have passed their checks must not become the way back from a candidate.
  const isUntried = head.target?.isProven === false && (!revision?.number || revision.number > has.revision)
  if (mayReturn && (hasFailed || isUntried)) {
    const before = { had: has, spec: writeSpec(was), disks, renewal: '' }
    const back = returned(site, { member: { ...actual, before }, vm }, id)
    if (back.ok) return back.value
  }
  return settled(actual, 'done')
}

/** Numbers alone do not tell: a revision may leave disks and hardware as they are. Points of earlier versions have no revision. */
function isOfRevision({ before, has }: Member, was: VmSpec, own: VmSpec, revision?: DiskRevision): boolean {
  return (
    has.replace.every((slot) => diskIn(was, slot)?.image === diskIn(own, slot)?.image) &&
    (revision ?? before?.had ?? has).userDataDigest === has.userDataDigest &&
    (revision?.number === has.revision || changedKeys(was, own).atNextStart.length === 0)
  )
}

/** The member with an edition that says what the VM has. What the transition has changed is no change of the site. */
function describing(member: Member, was: VmSpec, own: VmSpec, revision: DiskRevision): Member {
  const { before, has } = member
  const base = baseOf(member)
  const changed = changedKeys(was, own).atNextStart.map((key) => [key, own[key as keyof VmSpec]] as const)
  const disks = slotted(base).flatMap((disk) => {
    const [earlier, present] = [diskIn(was, disk.slot), diskIn(own, disk.slot)]
    if (present === undefined) return earlier === undefined ? disk : []
    if (present.image === earlier?.image) return disk
    // The spec lacks the source of a disk with which the VM was created, and a later way back may need it.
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

/** Takes back the rest of an update whose disks are gone, such as its health checks. The guest keeps running. */
function withoutUpdate(site: SiteState, placed: Placed, id: string): Entry {
  const back = returned(site, placed, id)
  const { change, member } = back.ok ? back.value : {}
  if (member === undefined || change?.spec === undefined) return settled(placed.member, 'done')
  const own = specOf(placed.vm)
  const { disks, removedDisks } = own
  const earlier = { ...specOf({ spec: change.spec }), disks, removedDisks }
  // Memory from a snapshot fits only the hardware of that time.
  const spec = placed.vm.origin?.memory ? restoredSpec(earlier, own) : earlier
  return { ...settled(member, 'done'), change: { ...unchanged(placed.vm), spec: writeSpec(spec) } }
}
