/**
 * Turns the list of disks that an operator has written for an existing VM into the disks of the VM's next spec
 * (disk-slots.ts). Pure.
 *
 * An entry with a slot is the VM's disk in that slot, and an entry without a slot is a new disk. A list that names no
 * slot is matched by position. Such a list may not be shorter than the VM's, because it would not tell which disk to
 * remove. Volumes and the images of sidecars are matched by name, wherever they stand.
 */
import type { DiskState } from '../../protocols/disk-state.ts'
import { GodwitError } from '../../protocols/errors.ts'
import { DISKS_MAX } from '../../protocols/limits.ts'
import {
  diskIn,
  isGap,
  MIB,
  plainly,
  slotCount,
  slotted,
  type SlottedDisk,
  type SpecDisk,
} from './disk-slots.ts'
import type { VmSpec } from './spec/spec.ts'
import { isImageOf } from './runtimes.ts'
import { attached, type VolumeFacts } from './volume-disks.ts'

export type DiskFacts = VolumeFacts & {
  /** The spec as `vm show` has it, in which renamed images have their new names. */
  readonly shown: VmSpec
  /** The disk state in the VM's record. */
  readonly recorded: DiskState
  /** The disks on the VM's host, or undefined if the host has not answered. */
  readonly present: DiskState | undefined
  /** Whether a container gets the newest version of its image. Otherwise an unchanged image name keeps its version. */
  readonly newestImage?: boolean | undefined
  /** The sidecar to which `newestImage` applies, or undefined for the main container. */
  readonly sidecar?: string | undefined
  readonly newestKernel?: boolean | undefined
}

/**
 * Returns the VM's next spec with its disks completed.
 * @param after The next spec with the disks as the operator wrote them.
 * @throws GodwitError USAGE; NOT_FOUND for an image
 */
export function changeDisks(before: VmSpec, after: VmSpec, facts: DiskFacts): VmSpec {
  const own = slotted(before)
  const former = slotted({ disks: before.removedDisks ?? [] })
  const isByPosition = after.disks.every(({ slot }) => slot === undefined)
  const places = own.filter(isPlain).map(({ slot }) => slot)
  if (isByPosition && after.disks.filter(isPlain).length < places.length)
    refuse('say which disks stay by their `slot`, or use --remove-disk')
  const free = freeSlots(own, former, facts)
  const disks = after.disks.map((disk) => {
    const slot = isPlain(disk) ? (isByPosition ? places.shift() : disk.slot) : slotOfVolume(own, disk)
    if (slot === undefined) return added(disk, free.shift(), facts)
    const old = diskIn(before, slot) ?? refuse(`${before.name} has no disk ${slot}: a new disk names no slot`)
    if (disk.sidecar !== old.sidecar) refuse(`disk ${slot} cannot change its sidecar`)
    if (isImageOf(before, old)) return withImage(old, disk, facts)
    return { ...withUse(kept(old, disk, facts), disk, facts), ...(disk.bus && { bus: disk.bus }) }
  })
  const isGone = ({ slot }: SlottedDisk): boolean => disks.every((disk) => disk.slot !== slot)
  const removedDisks = [...former, ...own].filter(isGone)
  const { removedDisks: _, ...rest } = after
  if (removedDisks.length > 0) return { ...rest, disks, removedDisks }
  // A spec with a new disk names its slots. A host of an older version, which would not create that disk, knows no
  // slots and so refuses the VM.
  const hasSlots = disks.length > own.length || before.disks.some(({ slot }) => slot !== undefined)
  return { ...rest, disks: hasSlots ? disks : plainly(disks) }
}

const isPlain = ({ sidecar, volume }: SpecDisk): boolean => (volume ?? sidecar) === undefined

/**
 * Returns the existing slot of a volume or a sidecar's image. A volume that names the slot of an ordinary disk turns
 * that disk into the volume. A volume that names the slot of another volume counts as new, and the other volume is
 * detached.
 */
const slotOfVolume = (own: readonly SlottedDisk[], { sidecar, slot, volume }: SpecDisk): number | undefined =>
  (
    own.find((old) => old.volume === volume && old.sidecar === sidecar) ??
    own.find((old) => isPlain(old) && old.slot === slot)
  )?.slot

/**
 * Returns the slots that new disks can get, the lowest first. The slot of a removed disk is free once the host has
 * released that disk.
 */
function freeSlots(own: SlottedDisk[], former: SlottedDisk[], { present, recorded }: DiskFacts): number[] {
  const used = Math.max(slotCount([...own, ...former]), recorded.length)
  return Array.from({ length: DISKS_MAX }, (_, slot) => slot).filter(
    (slot) =>
      own.every((disk) => disk.slot !== slot) &&
      former.every((disk) => disk.slot !== slot || disk.volume === undefined) &&
      (present === undefined ? slot >= used : isGap(present[slot])),
  )
}

function added(
  { source: _source, ...written }: SpecDisk,
  slot: number | undefined,
  facts: DiskFacts,
): SlottedDisk {
  if (slot === undefined)
    return refuse(
      `all ${DISKS_MAX} slots for disks are taken; that of a removed disk is free after the next start`,
    )
  const disk = attached(written, facts)
  if (disk.image === undefined) return { ...disk, slot }
  const source = facts.image(disk.image)
  if (disk.media === 'cdrom' || disk.sidecar !== undefined) return { ...disk, slot, source }
  // The size is written into the spec, because placement reads it there.
  const { sizeMiB = Math.ceil(source.bytes / MIB) } = disk
  if (sizeMiB * MIB < source.bytes) refuse(`${sizeMiB} MiB is less than image ${disk.image} holds`)
  return { ...disk, sizeMiB, slot, source }
}

/** Returns the image disk of a container or a sidecar, updated to the image that the operator asks for. */
function withImage(old: SlottedDisk, { image = '' }: SpecDisk, facts: DiskFacts): SlottedDisk {
  const isSameName = image === old.image || image === diskIn(facts.shown, old.slot)?.image
  if (isSameName && (facts.newestImage !== true || facts.sidecar !== old.sidecar)) return old
  const source = facts.image(image)
  if (source.image === (old.source ?? facts.recorded[old.slot])?.image) return old
  return { ...old, image, source }
}

function kept(old: SlottedDisk, disk: SpecDisk, facts: DiskFacts): SlottedDisk {
  const { slot } = old
  const instead = 'remove it and add another'
  if ((disk.media ?? 'disk') !== (old.media ?? 'disk')) refuse(`disk ${slot} keeps its media: ${instead}`)
  const isSameImage =
    !isPlain(old) || disk.image === old.image || disk.image === diskIn(facts.shown, slot)?.image
  if (old.media === 'cdrom') {
    const isSame = facts.newestKernel
      ? facts.image(disk.image ?? '').image === (old.source ?? facts.recorded[slot])?.image
      : isSameImage
    const { ejected: _, ...inserted } = old
    return isSame ? { ...inserted, ...(disk.ejected && { ejected: true }) } : added(disk, slot, facts)
  }
  if (!isSameImage) refuse(`disk ${slot} keeps its data, so it cannot get another image: ${instead}`)
  const { sizeMiB = old.sizeMiB } = disk
  if (sizeMiB === undefined || sizeMiB === old.sizeMiB) return old
  const bytes = sizeOf(old, facts)
  if (sizeMiB * MIB < bytes)
    refuse(
      `disk ${slot} has ${Math.ceil(bytes / MIB)} MiB and cannot shrink to ${sizeMiB} MiB: that would cut off the end of its file systems`,
    )
  return { ...old, sizeMiB }
}

/** Returns the disk with the mount options that the operator has written, and with the name that makes it a volume. */
function withUse(
  old: SlottedDisk,
  { mount, readOnly, seed, shares, volume }: SpecDisk,
  facts: DiskFacts,
): SlottedDisk {
  const { mount: _mount, readOnly: _readOnly, seed: _seed, shares: _shares, ...rest } = old
  const disk = {
    ...rest,
    ...(mount && { mount }),
    ...(readOnly && { readOnly }),
    ...(shares && { shares }),
    ...(seed === false && { seed }),
  }
  if (volume === old.volume) return disk
  if (volume === undefined) return refuse(`disk ${old.slot} stays volume ${old.volume}`)
  if (facts.volume(volume)) refuse(`disk ${old.slot} cannot become volume ${volume}, which exists`)
  // A disk with a `source` but no `image` is a former volume that already exists on the host. Its `source` would be
  // mistaken for the source of an unattached volume.
  if (disk.image === undefined) delete disk.source
  return { ...disk, volume, sizeMiB: disk.sizeMiB ?? Math.ceil(sizeOf(old, facts) / MIB) }
}

/**
 * Returns the size in bytes below which a disk cannot shrink. If the host has reported the actual size, a growth that
 * still waits for the next start can be taken back.
 */
function sizeOf({ sizeMiB = 0, slot, source }: SlottedDisk, { present, recorded }: DiskFacts): number {
  if (present !== undefined) return Math.max(present[slot]?.bytes ?? 0, source?.bytes ?? 0)
  return Math.max(sizeMiB * MIB, (source ?? recorded[slot])?.bytes ?? 0)
}

function refuse(why: string): never {
  throw new GodwitError({ code: 'USAGE', why, cause: { code: 'bad-disk' } })
}
