/**
 * How the disks of a spec relate to a disk state (protocols/disk-state.ts) once disks have been added and removed.
 * Pure.
 *
 * A disk keeps its *slot* for life: its index in every state, its file, its node in QEMU, its PCI address and its
 * serial number. Where a disk has gone the state has a *gap*, one blank sector that no guest sees. So a state tells by
 * itself which changes of the spec it still lacks, on whichever host and in whichever point it is found, and `vm set`
 * changes nothing but the spec:
 *
 *   the spec has      the state has         before the guest starts
 *   a disk            a gap, or nothing     the disk is made, blank or from its `source`
 *   a disk            a smaller one         it grows
 *   a disc            another image         it is made from its `source`
 *   a container       another image         a snapshot is made; it gets the image, and its changes are emptied
 *   nothing           a disk                a snapshot is made, and the disk becomes a gap
 *
 * Invariant: a slot is given to a new disk only when it is known to be a gap, or was never used (changed-disks.ts).
 */
import type { DiskImage, DiskState } from '../../protocols/disk-state.ts'
import type { ImageId } from '../../protocols/ids.ts'
import { BLANK } from '../../storage/images/blank.ts'
import type { VmSpec } from './spec/spec.ts'
import { CHANGES_SLOT, IMAGE_SLOT, isContainer, isImageOf } from './runtimes.ts'

export const MIB = 1024 ** 2

export type SpecDisk = VmSpec['disks'][number]
export type SlottedDisk = SpecDisk & { readonly slot: number }
type WithDisks = Pick<VmSpec, 'disks' | 'removedDisks'>

/** A change to one disk slot. With `image` the slot gets a new disk, and without `image` its disk grows. */
export type DiskChange = { readonly slot: number; readonly bytes: number; readonly image?: ImageId }

export const GAP: DiskImage = { image: BLANK.image, bytes: BLANK.bytes }

export const isGap = (disk: DiskImage | undefined): boolean =>
  disk === undefined || (disk.image === GAP.image && disk.bytes === GAP.bytes)

/** Returns the disks with their slots. Disks that name no slot get the lowest free slots. */
export function slotted({ disks }: Pick<VmSpec, 'disks'>): SlottedDisk[] {
  const taken = new Set(disks.map(({ slot }) => slot))
  return disks.map((disk) => {
    let slot = disk.slot ?? 0
    while (disk.slot === undefined && taken.has(slot)) slot++
    taken.add(slot)
    return { ...disk, slot }
  })
}

/** Removes `slot` from the disks if every slot equals the disk's position in the list. */
export const plainly = (disks: readonly SlottedDisk[]): SpecDisk[] =>
  disks.every(({ slot }, index) => slot === index)
    ? disks.map(({ slot: _slot, ...disk }) => disk)
    : [...disks]

export const diskIn = (spec: Pick<VmSpec, 'disks'>, slot: number): SlottedDisk | undefined =>
  slotted(spec).find((disk) => disk.slot === slot)

export const slotCount = (disks: readonly SlottedDisk[]): number =>
  Math.max(0, ...disks.map(({ slot }) => slot + 1))

/** Returns the images that disks were given after the VM's creation. */
export const sourcesIn = ({ disks }: Pick<VmSpec, 'disks'>): DiskState =>
  disks.flatMap(({ source }) => source ?? [])

/** Returns the spec without the disk keys that only the VM's hosts need, so that another VM can be created from it. */
export function withoutDiskHistory<S extends WithDisks>({ removedDisks: _removed, ...spec }: S): S {
  return {
    ...spec,
    disks: plainly(slotted(spec).map(({ mountable: _mark, source: _source, ...disk }) => disk)),
  } as S
}

/**
 * Returns the changes that make a disk state match the spec, by the table at the top of this file. New slots follow the
 * end of the state consecutively.
 */
export function changesFor(state: DiskState, spec: VmSpec): DiskChange[] {
  const slots = Math.max(state.length, slotCount(slotted(spec)))
  return Array.from({ length: slots }, (_, slot): DiskChange[] => {
    const present = state[slot]
    const wanted = diskIn(spec, slot)
    if (wanted === undefined) return present !== undefined && isGap(present) ? [] : [{ slot, ...GAP }]
    const { image, bytes: least } = wanted.source ?? GAP
    const bytes = Math.max(least, (wanted.sizeMiB ?? 0) * MIB)
    const isRenewed = slot === CHANGES_SLOT ? getsImage(state, spec) : isOtherImage(spec, wanted, present)
    if (present === undefined || isOtherDisc(wanted, present) || isRenewed) return [{ slot, image, bytes }]
    if (isGap(present))
      return bytes === present.bytes && image === present.image ? [] : [{ slot, image, bytes }]
    return bytes > present.bytes ? [{ slot, bytes }] : []
  }).flat()
}

/**
 * Returns the images from which these disk changes make disks. A blank disk is made from `GAP`, an image of one blank
 * sector.
 */
export const imagesFor = (changes: readonly DiskChange[], spec: VmSpec): DiskState =>
  changes.flatMap(({ image, slot }) => (image === undefined ? [] : [diskIn(spec, slot)?.source ?? GAP]))

const isOtherDisc = ({ media, source }: SpecDisk, present: DiskImage): boolean =>
  media === 'cdrom' && source !== undefined && source.image !== present.image

/**
 * Whether the spec replaces the container image in this disk's slot. The image of a newly added sidecar replaces
 * nothing.
 */
const isOtherImage = (spec: VmSpec, disk: SlottedDisk, present: DiskImage | undefined): boolean =>
  isImageOf(spec, disk) &&
  disk.source !== undefined &&
  disk.source.image !== present?.image &&
  (disk.slot === IMAGE_SLOT || !isGap(present))

/** Whether the spec gives a container or a sidecar another image than the one that its disk has in `state`. */
export const getsImage = (state: DiskState, spec: VmSpec): boolean =>
  isContainer(spec) && slotted(spec).some((disk) => isOtherImage(spec, disk, state[disk.slot]))

/**
 * Returns the slots whose data is lost when the state is changed to match the spec. CD-ROMs do not count, because a
 * guest cannot write to them.
 */
export const leavingSlots = (state: DiskState, spec: VmSpec): number[] =>
  [...state.keys()].filter(
    (slot) =>
      !isGap(state[slot]) &&
      (diskIn(spec, slot) === undefined || (slot === CHANGES_SLOT && getsImage(state, spec))) &&
      spec.removedDisks?.find((disk) => disk.slot === slot)?.media !== 'cdrom',
  )

/** Returns the spec without its pending disk changes. A recovery point of this disk state stores that spec. */
export function describing(state: DiskState, spec: VmSpec): VmSpec {
  if (changesFor(state, spec).length === 0) return spec
  const known = [...slotted(spec), ...slotted({ disks: spec.removedDisks ?? [] })]
  const disks = state.flatMap((present, slot): SlottedDisk[] => {
    if (isGap(present)) return []
    const sizeMiB = Math.floor(present.bytes / MIB)
    const disk = known.find((each) => each.slot === slot) ?? { slot, image: present.image }
    if (isOtherDisc(disk, present) || isOtherImage(spec, disk, present))
      return [{ ...disk, image: present.image, source: present }]
    if ((disk.sizeMiB ?? 0) <= sizeMiB) return [disk]
    const { sizeMiB: _, ...unsized } = disk
    return [sizeMiB > 0 ? { ...disk, sizeMiB } : unsized]
  })
  if (disks.length === 0) return spec
  // The order of the spec's disks is the boot order. A removed disk is assumed to have been at the position of its
  // slot.
  const place = ({ slot }: SlottedDisk): number => known.findIndex((each) => each.slot === slot)
  const isComplete = disks.every(({ slot }) => diskIn(spec, slot) !== undefined)
  const ordered = isComplete ? disks.toSorted((a, b) => place(a) - place(b)) : disks
  const { removedDisks = [], ...rest } = spec
  const gone = removedDisks.filter(({ slot = 0 }) => slot < state.length && isGap(state[slot]))
  return gone.length === 0
    ? { ...rest, disks: plainly(ordered) }
    : { ...rest, disks: ordered, removedDisks: gone }
}
