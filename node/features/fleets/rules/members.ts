/**
 * The changes of one VM of a fleet, each as one entry of the site's log. Pure.
 *
 *   creating ─▶ checking ─▶ baking ─▶ done ── a new revision ─▶ checking
 *                  └──────────┴─ checks fail ─▶ returning ─▶ done, or stuck if they fail again
 */
import { type DiskImage, type DiskState, hasImages, imagesOf } from '../../../../protocols/disk-state.ts'
import type { VmId } from '../../../../protocols/ids.ts'
import { SYSTEM_IMAGES_KEPT } from '../../../../protocols/limits.ts'
import { ok, type Outcome } from '../../../../protocols/outcome.ts'
import { type VmChange, whyNoFit } from '../../../state/site-commands/fleets.ts'
import type { Edition, Head, Member } from '../../../state/site-fleets.ts'
import type { SiteState, SiteVm } from '../../../state/site.ts'
import { changedKeys } from '../../../vm/changed-spec.ts'
import { BASE_MODEL } from '../../../vm/cpu-levels.ts'
import { diskIn, GAP, isGap, MIB, slotCount, slotted } from '../../../vm/disk-slots.ts'
import type { VmSpec } from '../../../vm/spec.ts'
import { specOf, writeSpec } from '../../../vm/stored-spec.ts'
import { userDataIn } from '../../../vm/withheld-user-data.ts'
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
import type { Terms } from './revision.ts'
import { attached, type VolumeFacts, withOwnVolumes } from '../../../vm/volume-disks.ts'
import type { Placed } from '../../../state/fleet-vms.ts'

/** `dropped` is for the journal. */
export type Entry = { head?: Head; member?: Member; change?: VmChange; dropped?: readonly LocalChange[] }
export type Target = Terms & { readonly revision: number }

/** systemd waits 90 s for a service that does not end, and a database may need longer. */
const GRACE_MS = 300_000
/** A guest that fails its checks may not have booted far enough to see its power button. */
const FAILED_GRACE_MS = 30_000

/** For a guest to shut down. */
export const graceOf = ({ deadlineMs }: Pick<Terms, 'deadlineMs'>): number =>
  Math.min(GRACE_MS, Math.max(FAILED_GRACE_MS, deadlineMs))

/** Undefined also for the terms of a fleet of hosts, which a site may still have when the mesh has deleted it. */
export function targetOf({ target }: Head): Target | undefined {
  const terms = JSON.parse(target?.terms ?? '{}') as Terms | object
  return target && 'spec' in terms ? { ...terms, revision: target.revision } : undefined
}

export const nameOf = (fleet: string, index: number): string =>
  index === 0 ? fleet : `${fleet}-${index + 1}`

/** Volumes are numbered like the VMs, because each has one holder. */
export const disksOf = ({ disks }: Terms['spec'], index: number): VmSpec['disks'] =>
  index === 0 ? disks : withOwnVolumes(disks, String(index + 1))

export const changesOf = ({ member, vm }: Placed): LocalChange[] =>
  member.phase === 'creating' ? [] : localChanges(member, specOf(vm))

/** Also while its guest has shut itself down before it passed its checks. */
export const isToRun = (placed: Placed): boolean =>
  placed.vm.wanted === 'running' ||
  (['checking', 'returning'].includes(placed.member.phase) && !placed.member.isSpare && wasToRun(placed))

export const isStoppedByFleet = (placed: Placed): boolean =>
  placed.member.isSpare && placed.vm.wanted === 'stopped' && wasToRun(placed)

const wasToRun = ({ member: { power }, vm }: Placed): boolean =>
  power.runs && power.askedMs === (vm.askedMs ?? 0)

/** Without its way back. */
export function settled(member: Member, phase: Member['phase']): Entry {
  const { before: _, ...rest } = member
  return { member: { ...rest, phase } }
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

/** The site has chosen its layout and CPU, which are no change of its staff. */
export function created({ member, vm }: Placed): Entry {
  const { cpuModel, machine } = specOf(vm)
  const base = writeSpec({ ...baseOf(member), cpuModel, machine })
  return { member: { ...member, phase: 'checking', has: { ...member.has, base } } }
}

/** What differs from the files counts as changed at the site. The next update replaces its system disks. */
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

/** The revision makes the same VM. Its checks may be others. */
export const relabelled = (member: Member, target: Target): Entry => ({
  member: {
    ...member,
    has: editionOf(target, baseOf(member)),
    phase: member.phase === 'stuck' ? 'checking' : member.phase,
  },
})

/** @param disks Of a recovery point that was just made. It is the way back if the snapshot of the renewal fails. */
export function updated(
  placed: Placed,
  target: Target,
  id: string,
  disks: DiskState,
  volume?: VolumeFacts['volume'],
): Outcome<Entry & { change: VmChange }> {
  const { member, vm } = placed
  const [own, next] = [specOf(vm), specFrom(target, member.index, baseOf(member), volume)]
  const outcome = merged(member, own, next, target.replace, target.locked)
  if (!outcome.ok) return outcome
  const { base, dropped, noted, spec } = outcome.value
  const systems = slotted(spec).filter(({ slot }) => target.replace.includes(slot) && diskIn(own, slot))
  const hardware = changedKeys(own, specOf({ spec: writeSpec(spec) })).atNextStart
  // cloud-init reads its seed at the first boot of a disk.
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
  return ok({
    member: {
      ...member,
      phase: 'checking',
      has: editionOf(target, base),
      before,
      noted,
      systems: [...known].slice(0, SYSTEM_IMAGES_KEPT),
      ...(!member.isSpare && { power: { runs: isToRun(placed), askedMs: vm.askedMs ?? 0 } }),
    },
    change: { ...unchanged(vm), spec: writeSpec(spec), ...(renewal && { renewal }) },
    dropped,
  })
}

/** The system disks and the spec of before. Data disks stay, and so does what the site has changed since. */
export function returned(site: SiteState, placed: Placed, id: string): Outcome<Entry> {
  const { before, ...member } = placed.member
  if (before === undefined) return ok(settled(member, 'stuck'))
  const { vm } = placed
  const [own, base, oldBase] = [specOf(vm), baseOf(member), baseOf({ has: before.had })]
  const old = specBefore(member, own, before)
  const replace = member.has.replace.filter(
    (slot) => isSystem(member, own, slot) && isSystem(member, old, slot),
  )
  // No update removes a disk, so one that the VM lacks was removed at the site, and stays so.
  const remaining = slotted(old).filter(({ slot }) => diskIn(own, slot))
  // A disc is changed by its source.
  const discs = remaining.map((disk) =>
    disk.media === 'cdrom' ? { source: diskIn(oldBase, disk.slot)?.source, ...disk } : disk,
  )
  const outcome = merged(member, own, { ...old, disks: discs }, replace, [])
  if (!outcome.ok) return outcome
  const { spec } = outcome.value
  // Others may have taken the room that the revision has given up.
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
    graceMs: Math.min(FAILED_GRACE_MS, member.has.deadlineMs),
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

/** The disks as a revision ships them, by slot. It ships none for a VM that was adopted, which gives gaps. */
export const pristineDisks = (base: VmSpec): DiskImage[] =>
  Array.from({ length: slotCount(slotted(base)) }, (_, slot) => {
    const { sizeMiB = 0, source } = diskIn(base, slot) ?? {}
    if (source === undefined) return GAP
    return { image: source.image, bytes: Math.max(source.bytes, sizeMiB * MIB) }
  })

/** The way back without its snapshot, which only an earlier host has. Undefined if it needs none. */
export function returnedAfresh({ member, vm }: Placed, id: string): Entry | undefined {
  const { renewal } = vm
  if (renewal === undefined) return undefined
  const pristine = pristineDisks(baseOf(member))
  const disks = renewal.disks.map((disk) =>
    isGap(pristine[disk.slot]) ? disk : { ...disk, ...pristine[disk.slot] },
  )
  if (hasImages(disks, imagesOf(renewal.disks))) return undefined
  return { change: { ...unchanged(vm), renewal: { ...renewal, id, disks } } }
}

/** Stops a VM that the count does not need, or starts it again. One that an operator has stopped stays off. */
export function spared(placed: Placed, isSpare: boolean): Entry {
  const { member, vm } = placed
  const runs = vm.wanted === 'running' || (!isSpare && wasToRun(placed))
  return {
    member: { ...member, isSpare, power: { runs, askedMs: vm.askedMs ?? 0 } },
    change: { ...unchanged(vm), wanted: runs && !isSpare ? 'running' : 'stopped' },
  }
}

/** Whether a restore has given it the system disk of another revision, which no update is going to replace. */
export const isRestored = ({ member, vm }: Placed): boolean =>
  member.has.digest !== '' &&
  member.has.replace.some((slot) => diskIn(specOf(vm), slot)?.image !== diskIn(baseOf(member), slot)?.image)

/** Back to the files, as `vm set` would do it. A system disk that was restored is replaced by the next update. */
export function reset(placed: Placed): Outcome<Entry> {
  const { member, vm } = placed
  const [own, base] = [specOf(vm), baseOf(member)]
  const keys = changesOf(placed).map(({ key }) => key)
  const outcome = merged(member, own, { ...base, cloudInit: own.cloudInit }, [], keys)
  if (!outcome.ok) return outcome
  const { dropped, noted, spec } = outcome.value
  const has = { ...member.has, ...(isRestored(placed) && { digest: '' }) }
  // Otherwise the way back from an update in progress would bring the changes back.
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

/** @param like Gives the layout and the CPU, where the files name none. */
function specFrom(
  { images, spec }: Terms,
  index: number,
  like?: VmSpec,
  volume: VolumeFacts['volume'] = () => undefined,
): VmSpec {
  const disks = disksOf(spec, index).map((disk) => {
    const found = images.find(({ image }) => image === disk.image)
    const source = found && { image: found.image, bytes: found.bytes }
    return attached({ ...disk, ...(source && { source }) }, { image: () => source ?? GAP, volume })
  })
  const { cpuModel = like?.cpuModel ?? BASE_MODEL, machine = like?.machine, ...rest } = spec
  // Layout 1 is stored as no key.
  return { ...rest, name: nameOf(spec.name, index), cpuModel, disks, ...((machine ?? 1) > 1 && { machine }) }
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

/** What cloud-init gets besides the user data. */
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
