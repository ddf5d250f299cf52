/** Says which labels the disks of a VM should have, and whether they are the disks that its fleet expects. It is pure. */
import type { DiskLabels, SystemLabel } from '../../protocols/disk-label.ts'
import type { DiskState } from '../../protocols/disk-state.ts'
import type { DiskRevision } from '../../protocols/fleets.ts'
import type { Grant } from '../../storage/records.ts'
import { changesFor, diskIn } from '../vm/disk-slots.ts'
import { specOf } from '../vm/spec/stored-spec.ts'
import { type Member, type Membership, membershipOf } from './fleets/site-fleets.ts'

/** What a host knows of its disks (node/drivers/disks.ts). */
type HostDisks = {
  labelsOf(vm: string): DiskLabels
  renewalOf(vm: string): string | undefined
  stateOf(vm: string): DiskState | undefined
}
type Label = Omit<SystemLabel, 'fleet'>

/**
 * Returns the fleet's disk update (`renewal`) and the revision that are recorded with a VM's system disks. New disks
 * have neither until they get their labels.
 */
export function systemLabelOf(disks: HostDisks, vm: string): Label | undefined {
  const label = disks.labelsOf(vm).find((each) => each !== undefined && 'fleet' in each)
  // The id of the last renewal (a replacement of disks) is read from the disks first, because it is stored together
  // with them, and their label follows a moment later.
  const renewal = disks.renewalOf(vm) ?? label?.renewal
  if (renewal === undefined) return undefined
  return { renewal, revision: label?.renewal === renewal ? label.revision : 0 }
}

/**
 * Whether a VM's disks differ from the disks that its fleet last gave it, as when their folder was restored from a
 * backup.
 */
export const isUnexpected = (
  label: Label | undefined,
  { renewal }: Pick<Grant, 'renewal'>,
  member: Member | undefined,
): label is Label =>
  label !== undefined &&
  renewal === undefined &&
  member?.renewed !== undefined &&
  member.renewed !== label.renewal

/**
 * Returns the labels that a VM's disks should have according to its grant. A disk that the next start will replace
 * keeps its label until then.
 */
export function labelsFor(disks: HostDisks, grant: Grant): DiskLabels {
  const spec = specOf(grant)
  const membership = membershipOf(grant)
  const changes = changesFor(disks.stateOf(grant.vm) ?? [], spec)
  return disks.labelsOf(grant.vm).map((present, slot) => {
    if (changes.some((each) => each.slot === slot && each.image !== undefined)) return present
    const { image, volume } = diskIn(spec, slot) ?? {}
    if (volume !== undefined) return { volume }
    if (membership?.member.has.replace.includes(slot) !== true) return undefined
    const renewal = membership.member.renewed ?? disks.renewalOf(grant.vm) ?? ''
    return { fleet: membership.fleet, revision: revisionIn(membership, slot, image), renewal }
  })
}

/** Returns the revision of a system disk. It is unknown if an operator has restored a disk of another image. */
function revisionIn(
  { member: { has, replaced } }: Membership,
  slot: number,
  image: string | undefined,
): number {
  if (replaced !== undefined) return replaced.revision?.number ?? 0
  return diskIn(specOf({ spec: has.base }), slot)?.image === image ? has.revision : 0
}

export const UNKNOWN_REVISION: DiskRevision = { number: 0, userDataDigest: '' }

/** Returns the fleet revision of a VM's disks, which a recovery point stores in place of the disks' labels. */
export function revisionOfDisks(disks: HostDisks, grant: Grant, member: Member): DiskRevision | undefined {
  const label = systemLabelOf(disks, grant.vm)
  if (isUnexpected(label, grant, member)) return { ...UNKNOWN_REVISION, number: label.revision }
  if (member.replaced !== undefined) return member.replaced.revision
  const isRenewed = grant.renewal === undefined || grant.renewal.id === disks.renewalOf(grant.vm)
  const edition = isRenewed ? member.has : member.before?.had
  return edition ? { number: edition.revision, userDataDigest: edition.userDataDigest } : UNKNOWN_REVISION
}
