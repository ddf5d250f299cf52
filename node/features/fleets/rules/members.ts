/**
 * Plans the changes to one VM of a fleet (a member), each as one entry of the site's log. The functions are pure. The
 * diagram shows the phases of a member, where `returning` is a rollback.
 *
 *   creating ─▶ checking ─▶ baking ─▶ done ── a new revision ─▶ checking
 *                  └──────────┴─ checks fail ─▶ returning ─▶ done, or stuck if they fail again
 */
import { type DiskImage, type DiskState, hasImages, imagesOf } from '../../../../protocols/disk-state.ts'
import type { VmId } from '../../../../protocols/ids.ts'
import { SYSTEM_IMAGES_KEPT } from '../../../../protocols/limits.ts'
import { failed, ok, type Outcome } from '../../../../protocols/outcome.ts'
import { type VmChange, whyNoFit } from '../../../state/site-commands/fleets.ts'
import type { Edition, Head, Member } from '../../../state/fleets/site-fleets.ts'
import type { SiteState, SiteVm } from '../../../state/site.ts'
import { changedKeys } from '../../../vm/spec/changed-spec.ts'
import { BASE_MODEL } from '../../../vm/cpu-levels.ts'
import { diskIn, GAP, isGap, MIB, slotCount, slotted } from '../../../vm/disk-slots.ts'
import type { VmSpec } from '../../../vm/spec/spec.ts'
import { specOf, writeSpec } from '../../../vm/spec/stored-spec.ts'
import { userDataIn } from '../../../vm/user-data/withheld-user-data.ts'
import {
  baseOf,
  isSystem,
  type LocalChange,
  localChanges,
  merged,
  mergedDisks,
  specBefore,
  systemsIn,
  withValuesOf,
} from './local-changes.ts'
import type { RenderedRevision } from './revision.ts'
import { attached, type VolumeFacts, withOwnVolumes } from '../../../vm/volume-disks.ts'
import type { Placed } from '../../../state/fleets/fleet-vms.ts'

/** One change to a fleet in the site's log. `dropped` lists the local changes that it overrides, for the journal. */
export type Entry = { head?: Head; member?: Member; change?: VmChange; dropped?: readonly LocalChange[] }
export type Target = RenderedRevision & { readonly revision: number }

/** What a VM's host has found just before an update. */
export type BeforeUpdate = {
  /** The disks of a recovery point. A rollback uses them if the host's snapshot right before the replacement fails. */
  readonly disks: DiskState
  /** Whether the guest gave a sign of life. */
  readonly hasSign: boolean
}

/** The longest shutdown timeout. systemd waits 90 s for a service that hangs, and a database may need longer. */
const GRACE_MS = 300_000
/**
 * The shutdown timeout of a guest that fails its checks. It is short, because such a guest may not have booted far
 * enough to react to its power button.
 */
const FAILED_GRACE_MS = 30_000

/** A guest that is stuck in its boot cannot shut down, so waiting for it would only keep the site without its VM. */
const DEAD_END_GRACE_MS = 1_000

/** Returns the time that a guest gets to shut down. */
export const graceOf = ({ deadlineMs }: Pick<RenderedRevision, 'deadlineMs'>): number =>
  Math.min(GRACE_MS, Math.max(FAILED_GRACE_MS, deadlineMs))

/**
 * Returns the site's target revision with its rendered settings. Returns `undefined` if there is no target, or if the
 * settings belong to a fleet of hosts, which a site may still store after the mesh has deleted that fleet.
 */
export function targetOf({ target }: Head): Target | undefined {
  const terms = JSON.parse(target?.terms ?? '{}') as RenderedRevision | object
  return target && 'spec' in terms ? { ...terms, revision: target.revision } : undefined
}

export const nameOf = (fleet: string, index: number): string =>
  index === 0 ? fleet : `${fleet}-${index + 1}`

/**
 * Returns the disks of the VM with this index. Volumes are numbered like the VMs, because only one VM can hold a
 * volume.
 */
export const disksOf = ({ disks }: RenderedRevision['spec'], index: number): VmSpec['disks'] =>
  index === 0 ? disks : withOwnVolumes(disks, String(index + 1))

export const changesOf = ({ member, vm }: Placed): LocalChange[] =>
  member.phase === 'creating' ? [] : localChanges(member, specOf(vm))

/**
 * Returns whether the VM should be running. That includes a VM whose guest shut itself down before it passed its
 * checks.
 */
export const isToRun = (placed: Placed): boolean =>
  placed.vm.wanted === 'running' ||
  (['checking', 'returning'].includes(placed.member.phase) && !placed.member.isSpare && wasToRun(placed))

export const isStoppedByFleet = (placed: Placed): boolean =>
  placed.member.isSpare && placed.vm.wanted === 'stopped' && wasToRun(placed)

const wasToRun = ({ member: { power }, vm }: Placed): boolean =>
  power.runs && power.askedMs === (vm.askedMs ?? 0)

/** Returns a log entry that sets the update phase of a fleet's VM and drops its rollback target. */
export function settled(member: Member, phase: Member['phase']): Entry {
  const { before: _, ...rest } = member
  return { member: { ...rest, phase } }
}

export function withoutSign(member: Member): Member {
  const { sign: _, ...rest } = member
  return rest
}

/** Ends the trial of a VM that has not failed. `isSeen` says whether its guest has given a sign of life. */
export function passed(member: Member, isSeen: boolean): Entry {
  // A new VM has no way back.
  const hasNewGuest = member.sign !== undefined || member.before === undefined
  const isUnseen = !isSeen && hasNewGuest && member.phase === 'baking'
  return { member: { ...withoutSign(member), phase: 'done', ...(isUnseen && { sign: 'unseen' }) } }
}

export const unchanged = ({ askedMs = 0, id, renewal, spec, wanted }: SiteVm): VmChange => ({
  id,
  seen: { spec, wanted, askedMs },
  ...(renewal && { renewal }),
})

export function newMember(target: Target, index: number, vm: VmId, isSpare: boolean): Member {
  const has = editionOf(target, specFrom(target, index))
  const systems = systemsIn(target.spec, target.replace)
  return {
    index,
    vm,
    phase: 'creating',
    has,
    systems,
    noted: '[]',
    power: { runs: true, askedMs: 0 },
    isSpare,
  }
}

/**
 * Starts the checks of a VM that has just been created. The keys that the site chose, such as the machine layout, become
 * part of the base spec, so that they do not count as local changes.
 */
export function created({ member, vm }: Placed): Entry {
  const { cpuModel, machine, pinnedBy, reserve } = specOf(vm)
  const base = writeSpec({ ...baseOf(member), cpuModel, machine, pinnedBy, reserve })
  return { member: { ...member, phase: 'checking', has: { ...member.has, base } } }
}

/**
 * Makes an existing VM a member of the fleet. Its differences from the fleet's files count as local changes. The next
 * update replaces its system disks.
 */
export function adopted(target: Target, index: number, vm: SiteVm): Entry {
  const own = specOf(vm)
  const { cloudInit: _, ...base } = specFrom(target, index, own)
  const disks = slotted(own).filter(({ slot }) => diskIn(base, slot))
  const has = {
    ...editionOf(target, { ...base, disks }),
    revision: 0,
    digest: '',
    userDataDigest: '',
    checks: [],
  }
  const member = newMember(target, index, vm.id, false)
  return { member: { ...member, phase: 'done', has, systems: systemsIn(own, target.replace) } }
}

/**
 * Makes a VM that was restored from its backup a member again. If its system disks are from the revision's images, it
 * counts as up to date, and so keeps them.
 */
export function takenBack(target: Target, index: number, vm: SiteVm): Entry {
  const own = specOf(vm)
  const isSame = target.replace.every(
    (slot) =>
      (diskIn(own, slot)?.source?.image ?? diskIn(own, slot)?.image) === target.spec.disks[slot]?.image,
  )
  const { member } = adopted(target, index, vm) as { member: Member }
  return {
    member: isSame
      ? {
          ...member,
          has: editionOf(target, { ...baseOf(member), ...(own.cloudInit && { cloudInit: own.cloudInit }) }),
        }
      : member,
  }
}

/** Gives a fleet's VM the number and the checks of a revision that produces the same VM, without changing the VM. */
export const relabelled = (member: Member, target: Target): Entry => ({
  member: {
    ...member,
    has: editionOf(target, baseOf(member)),
    phase: member.phase === 'stuck' ? 'checking' : member.phase,
  },
})

/** Plans the update of a VM to the target revision. */
export function updated(
  placed: Placed,
  target: Target,
  id: string,
  { disks, hasSign }: BeforeUpdate,
  volume?: VolumeFacts['volume'],
): Outcome<Entry & { change: VmChange }> {
  const { member, vm } = placed
  const own = specOf(vm)
  const next = specFrom(target, member.index, baseOf(member), volume)
  const outcome = merged(member, own, next, target.replace, target.locked)
  if (!outcome.ok) return outcome
  const { base, dropped, noted, spec } = outcome.value
  // A new disk of the revision would inherit the data of a disk that the site has removed from its slot, and that is not
  // gone yet.
  const leaving = slotted({ disks: own.removedDisks ?? [] }).find(
    ({ slot, volume: name }) => diskIn(spec, slot) && (name !== undefined || !isGap(disks[slot])),
  )
  if (leaving !== undefined)
    return failed({
      code: 'USAGE',
      why: `${vm.name} keeps its removed disk ${leaving.slot} until its next start, and the revision needs that slot`,
      next: `godwit vm restart ${vm.name}`,
    })
  const systems = slotted(spec).filter(({ slot }) => target.replace.includes(slot) && diskIn(own, slot))
  const hardware = changedKeys(own, specOf({ spec: writeSpec(spec) })).atNextStart
  // cloud-init reads its seed only at the first boot of a disk, so a changed seed needs new system disks too.
  const isRenewed =
    member.has.userDataDigest !== target.userDataDigest ||
    seedOf(baseOf(member)) !== seedOf(next) ||
    systems.some(({ image, slot }) => image !== diskIn(own, slot)?.image) ||
    vm.renewal !== undefined
  const fresh = systems.map(({ sizeMiB = 0, slot }) => {
    const { bytes, image } = diskIn(next, slot)?.source ?? GAP
    return { slot, image, bytes: Math.max(bytes, sizeMiB * MIB) }
  })
  const renewal = (isRenewed || hardware.length > 0) && {
    id,
    description: `before revision ${target.revision}`,
    was: vm.spec,
    disks: isRenewed ? fresh : [],
    ...withUserData(next),
    graceMs: member.phase === 'stuck' ? FAILED_GRACE_MS : graceOf(target),
  }
  const isInDoubt = member.phase !== 'done' && member.before?.had.digest !== target.digest
  const wayBack = member.before && {
    ...member.before,
    spec: writeSpec(specBefore(member, own, member.before)),
  }
  const earlier = (isInDoubt ? wayBack : undefined) ?? {
    had: member.has,
    spec: vm.spec,
    disks: [],
    renewal: '',
  }
  const before =
    isRenewed && earlier.disks.length === 0 ? { ...earlier, disks: [...disks], renewal: id } : earlier
  const known = new Set([...systemsIn(next, target.replace), ...member.systems])
  // A guest that is in doubt may be broken, so the sign that it should have given still counts.
  const isExpected = hasSign || (member.phase !== 'done' && member.sign === 'expected')
  const sign = isExpected ? 'expected' : 'unknown'
  return ok({
    member: {
      ...member,
      phase: 'checking',
      has: editionOf(target, base),
      before,
      ...(renewal && { sign }),
      noted,
      systems: [...known].slice(0, SYSTEM_IMAGES_KEPT),
      ...(!member.isSpare && { power: { runs: isToRun(placed), askedMs: vm.askedMs ?? 0 } }),
    },
    change: { ...unchanged(vm), spec: writeSpec(spec), ...(renewal && { renewal }) },
    dropped,
  })
}

/**
 * Plans a rollback to the system disks and the spec from before the update. Data disks are kept, and so are the local
 * changes that were made since the update.
 * @param isAtDeadEnd Whether the guest was seen to be stuck in its boot.
 */
export function planRollback(
  site: SiteState,
  placed: Placed,
  id: string,
  isAtDeadEnd = false,
): Outcome<Entry> {
  const { before, ...member } = placed.member
  if (before === undefined) return ok(settled(member, 'stuck'))
  const { vm } = placed
  const own = specOf(vm)
  const base = baseOf(member)
  const oldBase = baseOf({ has: before.had })
  const old = specBefore(member, own, before)
  const replace = member.has.replace.filter(
    (slot) => isSystem(member, own, slot) && isSystem(member, old, slot),
  )
  // Updates never remove a disk. A disk that the VM lacks was thus removed at the site, and the rollback leaves it out.
  const remaining = slotted(old).filter(({ slot }) => diskIn(own, slot))
  // The medium of a CD-ROM drive is changed through `source`, so the rollback supplies the old source.
  const discs = remaining.map((disk) =>
    disk.media === 'cdrom' ? { source: diskIn(oldBase, disk.slot)?.source, ...disk } : disk,
  )
  const outcome = merged(member, own, { ...old, disks: discs }, replace, [])
  if (!outcome.ok) return outcome
  const { spec } = outcome.value
  // Other VMs may have taken the CPUs or memory that the fleet's revision freed. The rollback then leaves the VM at the
  // smaller size.
  const smaller = whyNoFit(site, { ...vm, spec: writeSpec(spec) }) && {
    cpus: Math.min(spec.cpus, own.cpus),
    memoryMiB: Math.min(spec.memoryMiB, own.memoryMiB),
  }
  const has = {
    ...before.had,
    base: writeSpec({ ...oldBase, disks: mergedDisks(base, base, oldBase, replace) }),
  }
  const renewal = {
    id,
    description: `revision ${member.has.revision}, which has failed`,
    was: vm.spec,
    disks: before.disks.flatMap((disk, slot) => (replace.includes(slot) ? { slot, ...disk } : [])),
    ...withUserData(oldBase),
    graceMs: Math.min(isAtDeadEnd ? DEAD_END_GRACE_MS : FAILED_GRACE_MS, member.has.deadlineMs),
  }
  return ok({
    member: { ...member, phase: 'returning', has, noted: outcome.value.noted },
    change: {
      ...unchanged(vm),
      spec: writeSpec({ ...spec, ...smaller }),
      renewal,
      ...(isToRun(placed) && { wanted: 'running' }),
    },
  })
}

/** Returns the disks as a revision ships them, indexed by slot. An adopted VM has no such disks, so its slots are gaps. */
export const pristineDisks = (base: VmSpec): DiskImage[] =>
  Array.from({ length: slotCount(slotted(base)) }, (_, slot) => {
    const { sizeMiB = 0, source } = diskIn(base, slot) ?? {}
    if (source === undefined) return GAP
    return { image: source.image, bytes: Math.max(source.bytes, sizeMiB * MIB) }
  })

/**
 * Plans a rollback to the revision's original images, for the case that only an earlier host of the VM has the
 * snapshot. Returns `undefined` if the rollback does not depend on a snapshot.
 */
export function planRollbackFromImages({ member, vm }: Placed, id: string): Entry | undefined {
  const { renewal } = vm
  if (renewal === undefined) return undefined
  const pristine = pristineDisks(baseOf(member))
  const disks = renewal.disks.map((disk) =>
    isGap(pristine[disk.slot]) ? disk : { ...disk, ...pristine[disk.slot] },
  )
  if (hasImages(disks, imagesOf(renewal.disks))) return undefined
  return { change: { ...unchanged(vm), renewal: { ...renewal, id, disks } } }
}

/**
 * Stops a VM when the fleet scales down, or starts it when the fleet scales up. A VM that an operator has stopped stays
 * off.
 */
export function planScaleChange(placed: Placed, isSpare: boolean): Entry {
  const { member, vm } = placed
  const runs = vm.wanted === 'running' || (!isSpare && wasToRun(placed))
  return {
    member: { ...member, isSpare, power: { runs, askedMs: vm.askedMs ?? 0 } },
    change: { ...unchanged(vm), wanted: runs && !isSpare ? 'running' : 'stopped' },
  }
}

/** Returns whether a restore has given the VM a system disk of another revision, with no update pending to replace it. */
export const isRestored = ({ member, vm }: Placed): boolean =>
  member.has.digest !== '' &&
  member.has.replace.some((slot) => diskIn(specOf(vm), slot)?.image !== diskIn(baseOf(member), slot)?.image)

/**
 * Reverts the VM's local changes to the values of the fleet's files, as `vm set` would. A restored system disk is
 * replaced by the next update.
 */
export function reset(placed: Placed): Outcome<Entry> {
  const { member, vm } = placed
  const own = specOf(vm)
  const base = baseOf(member)
  const keys = changesOf(placed).map(({ key }) => key)
  const outcome = merged(member, own, { ...base, cloudInit: own.cloudInit }, [], keys)
  if (!outcome.ok) return outcome
  const { dropped, noted, spec } = outcome.value
  const has = { ...member.has, ...(isRestored(placed) && { digest: '' }) }
  // The rollback target is reset too. Otherwise a rollback of the update in progress would restore the local changes.
  const before = member.before && {
    ...member.before,
    spec: writeSpec(
      withValuesOf(baseOf({ has: member.before.had }), dropped, specBefore(member, own, member.before)),
    ),
  }
  return ok({
    member: { ...member, noted, has, ...(before && { before }) },
    change: { ...unchanged(vm), spec: writeSpec(spec) },
    dropped,
  })
}

/**
 * Builds the spec of the VM with this index from the site's rendered revision.
 * @param like Supplies the machine layout and the CPU model if the fleet's files name none.
 */
function specFrom(
  { images, spec }: RenderedRevision,
  index: number,
  like?: VmSpec,
  volume: VolumeFacts['volume'] = () => undefined,
): VmSpec {
  const disks = disksOf(spec, index).map((disk) => {
    const found = images.find(({ image }) => image === disk.image)
    const source = found && { image: found.image, bytes: found.bytes }
    return attached({ ...disk, ...(source && { source }) }, { image: () => source ?? GAP, volume })
  })
  const {
    cpuModel = like?.cpuModel ?? BASE_MODEL,
    machine = like?.machine,
    reserve = like?.reserve,
    ...rest
  } = spec
  const chosen = { cpuModel, ...(reserve && { reserve }), ...(like?.pinnedBy && { pinnedBy: like.pinnedBy }) }
  // A stored spec leaves out the key `machine` for version 1 of the virtual hardware's layout.
  return { ...rest, name: nameOf(spec.name, index), ...chosen, disks, ...((machine ?? 1) > 1 && { machine }) }
}

function editionOf(
  { bakeMs, checks, deadlineMs, digest, replace, revision, userDataDigest }: Target,
  base: VmSpec,
): Edition {
  return {
    revision,
    digest,
    userDataDigest,
    base: writeSpec(base),
    replace: [...replace],
    checks: [...checks],
    deadlineMs,
    bakeMs,
  }
}

/** Serializes the parts of the cloud-init seed other than the user data, for comparison. */
const seedOf = ({ cloudInit, nics }: VmSpec): string =>
  JSON.stringify([
    cloudInit?.metaData,
    cloudInit?.networkConfig,
    nics.map((card) => [
      card.mac,
      card.address,
      card.gateway,
      card.address6,
      card.gateway6,
      card.nameServers,
    ]),
  ])

function withUserData(spec: VmSpec): { userData?: string } {
  const userData = userDataIn(spec)
  return userData === undefined ? {} : { userData }
}
