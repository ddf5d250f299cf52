/**
 * The volumes of a site. An attached volume is a disk with `volume` in the spec of its holder, a VM, and has no record.
 * A free volume is a record in the site's log, and an image in the store of one host
 * (node/features/volumes/host-volumes.ts). State machines read this file, so it is frozen.
 *
 *   state       record   a spec has it                       it ends when
 *   free        yes      no                                  a spec takes it, with its image as `source`
 *   attaching   yes      in `disks`                          the holder's host has made the disk: `volume-attached`
 *   attached    no       in `disks`                          the disk is removed, or the VM deleted
 *   leaving     either   in `removedDisks`, or is deleting   no guest has it, and the host has stored it: `volume-release`
 *   lost        yes      no                                  the host from which its VM was taken by force returns: `volume-release`
 *
 * Invariants: at most one VM of a site has a volume of a given name, and a record of that name is the same volume. A
 * host deletes no disk that has a volume's name. A name leaves the site only with its holder, or by `volume-delete`.
 * The record of a deleted volume waits in `deletedVolumes`, where it holds no name, until it is undeleted or purged.
 */
import type { Failure } from '../../protocols/errors.ts'
import { TRANSITIONS } from '../../protocols/features.ts'
import { NAME_LENGTH_MAX, VOLUMES_MAX } from '../../protocols/limits.ts'
import { projectOf } from './access/projects.ts'
import type { SiteState, SiteVm } from './site.ts'
import { agreedSpec } from './vm-spec.ts'
import type { VolumeRecord } from './volume-record.ts'

type Stored = { readonly spec: string }
type Named = Stored & { readonly name: string }
type Site = Pick<SiteState, 'reservations' | 'vms' | 'volumes'>

/** A disk in a stored spec. The validation of log entries does not cover these keys, so their values may be anything. */
type Disk = {
  volume?: unknown
  sizeMiB?: unknown
  image?: unknown
  mountable?: unknown
  source?: { image?: unknown } | null
}
export type HeldVolume = Disk & { readonly volume: string; sizeMiB: number; isRemoved: boolean }

const NAME = /^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$/

function disksIn(spec: object, key: 'disks' | 'removedDisks'): (Disk & { volume: string })[] {
  const disks: unknown = Reflect.get(spec, key)
  return (Array.isArray(disks) ? (disks as (Disk | null)[]) : []).filter(
    (disk): disk is Disk & { volume: string } => typeof disk?.volume === 'string' && NAME.test(disk.volume),
  )
}

const sizeIn = ({ sizeMiB }: Disk): number =>
  Number.isInteger(sizeMiB) ? Math.min(Math.max(Number(sizeMiB), 1), 2 ** 40) : 1

export const volumesOf = (vm: Stored): HeldVolume[] =>
  (['disks', 'removedDisks'] as const).flatMap((key) =>
    disksIn(agreedSpec(vm), key).map((disk) => ({
      ...disk,
      sizeMiB: sizeIn(disk),
      isRemoved: key !== 'disks',
    })),
  )

export const volumeIn = (vm: Stored | undefined, name: string): HeldVolume | undefined =>
  vm && volumesOf(vm).find(({ volume }) => volume === name)

export const recordNamed = ({ volumes }: Pick<Site, 'volumes'>, name: string): VolumeRecord | undefined =>
  volumes?.find((each) => each.name === name)

export const holderOf = ({ vms }: Pick<Site, 'vms'>, name: string): SiteVm | undefined =>
  Object.values(vms).find((vm) => volumeIn(vm, name))

export const isLeaving = (vm: SiteVm, name: string): boolean =>
  volumesOf(vm).some(({ isRemoved, volume }) => volume === name && (isRemoved || vm.deleting))

/** Returns the volumes that are attached to no VM, including lost volumes. */
export function freeVolumes({ vms, volumes = [] }: Pick<Site, 'vms' | 'volumes'>): VolumeRecord[] {
  if (volumes.length === 0) return []
  const held = new Set(Object.values(vms).flatMap((vm) => volumesOf(vm).map(({ volume }) => volume)))
  return volumes.filter(({ name }) => !held.has(name))
}

/** Returns the names of the volumes whose images a host stores. */
export const volumesOn = ({ volumes = [] }: Site, host: string): string[] =>
  volumes.flatMap((each) => (each.host === host && each.content ? each.name : []))

/** Returns another VM that has a volume of this name, among the site's VMs and the VMs that are moving here. */
const otherHolder = ({ reservations, vms }: Site, id: string, name: string): Named | undefined =>
  [...Object.entries(vms), ...Object.entries(reservations)].find(
    ([other, vm]) => other !== id && volumeIn(vm, name),
  )?.[1]

/**
 * Whether a volume's name is in use at the site.
 *
 * @param id A VM whose volumes do not count.
 */
export const isTaken = (state: Site, name: string, id = ''): boolean =>
  (recordNamed(state, name) ?? otherHolder(state, id, name)) !== undefined

type Cause = Extract<Failure, { code: 'VOLUME_REFUSED' }>['cause']

export const refusal = (volume: string, cause: Cause, by = ''): Failure => ({
  code: 'VOLUME_REFUSED',
  volume,
  cause,
  by,
})

/** Returns why the VM `id` cannot have the volumes of its next spec. */
export function whyNotHeld(state: Site, id: string, next: Stored): Failure | undefined {
  const vm = state.vms[id]
  for (const disk of volumesOf(next)) {
    const name = disk.volume
    const own = volumeIn(vm, disk.volume)
    if (own !== undefined && (disk.isRemoved || !own.isRemoved)) continue
    const holder = holderOf(state, name)
    if (holder && isLeaving(holder, name)) return refusal(name, 'leaving', holder.name)
    const other = otherHolder(state, id, name)
    if (other !== undefined) return refusal(name, 'held', other.name)
    const refused = whyNotTaken(state, disk, projectOf(next))
    if (refused !== undefined) return refused
  }
  return whyNotKept(vm, next)
}

export function whyNotKept(vm: Named | undefined, next: Stored): Failure | undefined {
  const dropped = vm && volumesOf(vm).find(({ volume }) => !volumeIn(next, volume))
  return dropped && refusal(dropped.volume, 'dropped', vm?.name)
}

/**
 * Returns why a spec cannot attach a free or new volume. The cause `changed` means that the spec was written for an
 * earlier state of the log.
 */
function whyNotTaken(state: Site, disk: HeldVolume, project: string): Failure | undefined {
  const { image, isRemoved, mountable, source, volume: name } = disk
  const free = recordNamed(state, name)
  if (isRemoved || (!free && source && image === undefined)) return refusal(name, 'changed')
  if (free === undefined) return whyNoMore(state, name)
  if (free.project !== project) return refusal(name, 'project', free.project)
  if (free.lostWith !== undefined) return refusal(name, 'lost')
  if (mountable !== undefined && !free.isMountable) return refusal(name, 'foreign')
  return source?.image === free.content?.image ? undefined : refusal(name, 'changed')
}

/**
 * Refuses a new volume if the site has too many. The limit is enforced when volumes are created, because the release of
 * a volume must never be refused.
 */
export const whyNoMore = ({ volumes = [] }: Site, name: string): Failure | undefined =>
  volumes.length >= VOLUMES_MAX ? refusal(name, 'full') : undefined

/** Refuses the move of a VM from another site if one of its volumes has a name that is taken here. */
export function whyNotBrought(state: Site, id: string, vm: Stored): Failure | undefined {
  const taken = volumesOf(vm).find(
    ({ volume }) => !volumeIn(state.vms[id], volume) && isTaken(state, volume, id),
  )
  return taken && refusal(taken.volume, 'taken')
}

/**
 * Refuses a move to another site while a volume is being attached or detached. A move takes only the disks that are
 * already made, and a detached volume must stay.
 */
export function whyNotTakenAlong(state: Site, vm: Named, level = TRANSITIONS): Failure | undefined {
  const open = volumesOf(vm).find(
    ({ isRemoved, volume }) => recordNamed(state, volume) ?? (isRemoved && level >= TRANSITIONS),
  )
  return open && refusal(open.volume, open.isRemoved ? 'leaving' : 'attaching', vm.name)
}

/** Returns the name `NAME-SUFFIX`, with the first free number appended if that name is in use. */
export function otherName(name: string, suffix: string, isUsed: (name: string) => boolean): string {
  const plain = `${name}-${suffix}`.slice(0, NAME_LENGTH_MAX - 7).replace(/-+$/, '')
  let found = plain
  for (let number = 2; isUsed(found); number++) found = `${plain}-${number}`
  return found
}

/** Returns the names under which a host may have added the data of the volume `lost`, because its own name was taken. */
export function foundFor({ volumes = [] }: Pick<Site, 'volumes'>, lost: VolumeRecord): string[] {
  const first = otherName(lost.name, 'found', () => false)
  return volumes
    .filter(
      ({ name, project }) => project === lost.project && [name, name.replace(/-\d+$/, '')].includes(first),
    )
    .map(({ name }) => name)
}

/**
 * Returns a spec in which the volume `from` is renamed.
 *
 * @param to The new name. If it is undefined, the volume becomes an ordinary disk.
 */
export function renamedIn({ spec }: Stored, from: string, to: string | undefined): string {
  const parsed = JSON.parse(spec) as object
  for (const disk of [...disksIn(parsed, 'disks'), ...disksIn(parsed, 'removedDisks')] as Disk[])
    if (disk.volume === from) disk.volume = to
  return JSON.stringify(parsed)
}

export function setRecord(state: Site, name: string, record: VolumeRecord | undefined): void {
  state.volumes = (state.volumes ?? []).filter((each) => each.name !== name).concat(record ?? [])
}

/** Makes the record of a VM's volume, without its content. */
export const recordFrom = (vm: Stored, { mountable, sizeMiB, volume }: HeldVolume): VolumeRecord => ({
  name: volume,
  project: projectOf(vm),
  sizeMiB,
  isMountable: mountable === true,
  dataBytes: 0,
})

/**
 * Marks a VM's volumes as lost when the VM goes away without releasing them, or continues from a recovery point that
 * lacks them. Their names stay taken, so that no later VM silently starts on a blank disk.
 */
export function loseVolumes(state: Site, vm: SiteVm, next?: Stored): void {
  const lost = { host: vm.host, lostWith: { vm: vm.id, epoch: vm.epoch } }
  for (const disk of volumesOf(vm))
    if (!recordNamed(state, disk.volume) && !volumeIn(next, disk.volume))
      setRecord(state, disk.volume, { ...recordFrom(vm, disk), ...lost })
}
