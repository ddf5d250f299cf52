/**
 * Flags of `vm set` that change disks. They are turned into the VM's complete list of disks, in which every remaining
 * disk names its slot.
 */
import type { Answer } from '../../../rpc/operations.ts'
import type { VmSpec } from '../../../vm/spec/spec.ts'
import type { OptionRow } from '../../command.ts'
import { usage } from '../../failures.ts'
import type { Session } from '../../session.ts'
import { CHANGES_SLOT, IMAGE_SLOT, isContainer } from '../../../vm/runtimes.ts'
import { BUSES } from '../../../vm/spec/spec-options.ts'
import { VOLUME_FLAG, volumeOf } from './volume-flag.ts'

/** The --bus flag, shared by `vm set` and `vm create`. */
export const BUS_FLAG: OptionRow = {
  flags: '--bus <[disk=]bus>',
  summary: 'bus of its disks: virtio, scsi or sata; 1=sata for disk 1 alone',
  repeat: true,
}

export const DISK_FLAGS: readonly OptionRow[] = [
  BUS_FLAG,
  {
    flags: '--image <image>',
    summary: 'new image of a container, or the newest version of its own; its volumes stay',
    complete: 'image',
  },
  {
    flags: '--disk-size <[disk=]size>',
    summary:
      'grow a disk: 40GiB for the first, 1=40GiB for disk 1, data=40GiB for a volume, +10GiB by that much',
    repeat: true,
  },
  {
    flags: '--add-disk <size|image>',
    summary: 'new disk: 20GiB for a blank one, or the name of an image',
    repeat: true,
    complete: 'image',
  },
  {
    flags: '--remove-disk <disk>',
    summary: 'number of a disk to remove; a snapshot is made before it goes',
    repeat: true,
  },
  VOLUME_FLAG,
  { flags: '--remove-volume <name>', summary: 'detach a volume, which keeps its data', repeat: true },
  {
    flags: '--cdrom <image>',
    summary:
      'ISO file, URL or image for its first CD-ROM drive, which is added if it has none; `none` removes all drives. Of a container: its kernel',
    complete: 'image',
  },
  { flags: '--eject', summary: 'empty its CD-ROM drives at once; the drives stay' },
]

type Disk = Partial<VmSpec['disks'][number]> & { readonly size?: string }

export const changesDisks = (session: Session): boolean =>
  ['bus', 'image', 'diskSize', 'addDisk', 'removeDisk', 'cdrom', 'eject', 'volume', 'removeVolume'].some(
    (flag) => session.values[flag] !== undefined,
  )

/** Returns the disks of a spec with explicit slots. A disk that names no slot gets its position in the list. */
export const withSlots = ({ disks }: VmSpec): VmSpec['disks'] =>
  disks.map((disk, index) => ({ slot: index, ...disk }))

export async function disksOf(
  session: Session,
  { diskSizesMiB, spec, vm }: Answer<'vm.show'>,
): Promise<Disk[]> {
  const own = withSlots(spec)
  const slotOf = (flag: string, text: string): number =>
    (own.find(({ slot }) => String(slot) === text) ?? own.find(({ volume }) => volume === text))?.slot ??
    usage(`${flag}: ${spec.name} has no disk ${text}; it has ${own.map(described).join(', ')}`)
  const removed = session.list('removeDisk').map((text) => slotOf('--remove-disk', text))
  const first = isContainer(spec) ? CHANGES_SLOT : own.find(({ media }) => media !== 'cdrom')?.slot
  for (const name of session.list('removeVolume'))
    removed.push(
      own.find(({ volume }) => volume === name)?.slot ??
        usage(`--remove-volume: ${spec.name} has no volume ${name}`),
    )
  const sizes = new Map<number | undefined, string>()
  for (const text of session.list('diskSize')) {
    const [, disk, size = ''] = /^(?:([^=]*)=)?(.*)$/s.exec(text) ?? []
    const slot = disk === undefined ? first : slotOf('--disk-size', disk)
    if (slot === undefined) return usage(`--disk-size: ${spec.name} has only CD-ROM drives`)
    if (sizes.has(slot) || removed.includes(slot)) usage(`disk ${slot} is named twice`)
    const at = own.findIndex((each) => each.slot === slot)
    sizes.set(slot, size.startsWith('+') ? await grown(own[at]?.sizeMiB ?? diskSizesMiB?.[at], size) : size)
  }
  const typed = session.text('cdrom')
  if (session.has('eject') && typed !== undefined) usage('--eject and --cdrom exclude each other')
  if (session.has('eject') && !own.some(({ media }) => media === 'cdrom'))
    usage(`--eject: the spec of ${spec.name} has no CD-ROM drive`)
  // A drive cannot be removed from a running guest, so `--cdrom none --now` empties it.
  const ejects = session.has('eject') || (typed === 'none' && session.has('now') && vm.state === 'running')
  const disc = ejects ? undefined : typed
  const kept = own.filter(
    ({ media, slot = 0 }) => !removed.includes(slot) && (media !== 'cdrom' || disc !== 'none'),
  )
  if (kept.length === 0 && own.length > 0) usage(`${spec.name} has to keep one of its disks`)
  const drive = kept.find(({ media }) => media === 'cdrom')
  const image = newImageOf(session, spec)
  const sidecar = session.text('sidecar')
  const imageSlot =
    sidecar === undefined
      ? IMAGE_SLOT
      : (own.find((disk) => disk.sidecar === sidecar)?.slot ??
        usage(`${spec.name} has no sidecar ${sidecar}`))
  const changed = kept.map((disk): Disk => {
    if (image !== undefined && disk.slot === imageSlot) return { ...disk, image }
    const size = sizes.get(disk.slot)
    if (size !== undefined) return { ...disk, sizeMiB: undefined, size }
    if (ejects && disk.media === 'cdrom') return { ...disk, ejected: true }
    return disk === drive && disc !== undefined ? { ...disk, image: disc, ejected: undefined } : disk
  })
  const added = session
    .list('addDisk')
    .map((text) => (IS_SIZE.test(text) ? { size: withUnit('--add-disk', text) } : { image: text }))
  const isNewDrive = disc !== undefined && disc !== 'none' && drive === undefined
  const drives = isNewDrive ? [{ image: disc, media: 'cdrom' } as const] : []
  return withBuses<Disk>(session, [...withVolumes(session, changed), ...added, ...drives])
}

/** Adds the volumes given with --volume to `disks`. A volume that is already attached gets the new mount options. */
function withVolumes(session: Session, disks: readonly Disk[]): Disk[] {
  const all = [...disks]
  for (const given of session.list('volume').map(volumeOf)) {
    if (session.list('removeVolume').includes(given.volume)) usage(`volume ${given.volume} is named twice`)
    const at = disks.findIndex(({ volume }) => volume === given.volume)
    if (at < 0) all.push(given)
    else all[at] = { ...disks[at], readOnly: undefined, ...given }
  }
  return all
}

/**
 * Applies the --bus flags to `disks`. When disks are added to a VM, a bus without a disk number applies only to the new
 * disks, because the guest might not boot from another bus.
 */
export function withBuses<D extends object>(
  session: Session,
  disks: readonly (D & { slot?: number | undefined; media?: string | undefined })[],
): D[] {
  const isNewVm = disks.every(({ slot }) => slot === undefined)
  const numbers = disks.map(({ slot }, at) => String(isNewVm ? at : slot))
  const buses = new Map<string | undefined, string>()
  for (const text of session.list('bus')) {
    const [, disk, bus = ''] = /^(?:(\d+)=)?(.*)$/s.exec(text) ?? []
    if (!BUSES.some((each) => each === bus))
      usage(`--bus ${text}: write one of ${BUSES.join(', ')}, or 1=sata for disk 1`)
    if (disk !== undefined && !numbers.includes(disk)) usage(`--bus ${text}: there is no disk ${disk}`)
    if ((buses.get(disk) ?? bus) !== bus)
      usage(`--bus ${text}: a disk has one bus; name each disk, as in 1=${bus}`)
    buses.set(disk, bus)
  }
  const all = disks.filter(({ media }) => media !== 'cdrom')
  const added = all.filter(({ slot }) => slot === undefined)
  return disks.map((disk, at) => {
    const isMeant = (added.length > 0 ? added : all).includes(disk)
    const bus = buses.get(numbers[at]) ?? (isMeant ? buses.get(undefined) : undefined)
    return bus === undefined ? disk : { ...disk, bus }
  })
}

function newImageOf(session: Session, spec: VmSpec): string | undefined {
  const image = session.text('image')
  if (image !== undefined && !isContainer(spec))
    usage(`--image is for containers: the disks of ${spec.name} keep their data`, '--add-disk IMAGE')
  return image
}

const IS_SIZE = /^[\d.]+ ?([kmgt]i?b?)?$/i

/**
 * Returns `size`, or throws a usage error if it has no unit. A spec reads a bare number as MiB, which is not what
 * `--add-disk 20` intends.
 */
export const withUnit = (flag: string, size: string): string =>
  /\d$/.test(size) ? usage(`${flag} ${size}: write a unit, as in ${size}GiB`) : size

async function grown(sizeMiB: number | undefined, by: string): Promise<string> {
  const { parseSize } = await import('../../../vm/spec/spec-size.ts')
  const moreMiB =
    parseSize(withUnit('--disk-size', by).slice(1)) ??
    usage(`--disk-size ${by}: write an amount, as in +10GiB`)
  if (sizeMiB === undefined)
    return usage(`--disk-size ${by}: the VM's site does not tell the size of that disk; write the new size`)
  return `${sizeMiB + moreMiB}MiB`
}

const described = ({ image = 'blank', media, slot, volume }: Disk): string =>
  `${slot} (${volume ?? image}${media === 'cdrom' ? ', a CD-ROM drive' : ''})`
