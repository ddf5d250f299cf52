/** Decides which file system on a guest's disks a line of its fstab means, and which one is the guest's root. Pure. */
import { slotted } from '../../../vm/disk-slots.ts'
import { busOf } from '../../../vm/hardware.ts'
import type { VmSpec } from '../../../vm/spec/spec.ts'

export type Filesystem = {
  /** The name that libguestfs has for the device, such as /dev/sdb1. */
  readonly device: string
  readonly type: string
  /** The file system's other names, as fstab writes them: `UUID=…`, `LABEL=…`, `/dev/mapper/…`. */
  readonly names: readonly string[]
}

/** The disks of a recovery point. `drives` has the name that libguestfs has for each disk, by slot. */
export type Disks = {
  readonly spec: VmSpec
  readonly drives: readonly string[]
  readonly filesystems: readonly Filesystem[]
}

/** A line of fstab, or a mount unit of systemd. */
export type Entry = {
  readonly source: string
  readonly at: string
  readonly type: string
  readonly options: readonly string[]
}

export type Subvolume = { readonly id: string; readonly path: string; readonly isDefault: boolean }

/** A place that holds an operating system. `root` is the line for / in that system's own fstab. */
export type System = {
  readonly filesystem: Filesystem
  readonly subvolume?: Subvolume | undefined
  readonly root?: Entry | undefined
}

/** The types that hold files which libguestfs cannot open, each with its word for messages. */
const LOCKED: ReadonlyMap<string, string> = new Map([
  ['crypto_LUKS', 'encrypted'],
  ['BitLocker', 'encrypted'],
  ['zfs_member', 'ZFS'],
])

export const isLocked = ({ type }: Filesystem): boolean => LOCKED.has(type)

export const describeLocked = ({ device, type }: Filesystem): string =>
  `the ${LOCKED.get(type)} volume ${device}`

/**
 * Returns the system that the guest boots, or undefined if that is not certain. A snapshot or a copy of a system has
 * the fstab of its original, so a root is a system whose fstab names that very system for /.
 * @param isAllRead Whether every file system could be searched. If not, a lone system may be a copy of the real one.
 */
export function chooseRoot(systems: readonly System[], disks: Disks, isAllRead: boolean): System | undefined {
  const own = systems.filter((system) => namesItself(system, disks))
  if (own.length === 0) {
    const [only, other] = systems.length === 1 ? systems : systems.filter(mayBeRoot)
    return only !== undefined && other === undefined && (isAllRead || mayBeRoot(only)) ? only : undefined
  }
  // Some tools rewrite the fstab of a snapshot to make it bootable. They keep their snapshots in folders.
  const depthOf = ({ subvolume }: System): number => subvolume?.path.split('/').length ?? 1
  const [first, second] = own.toSorted((a, b) => depthOf(a) - depthOf(b)) as [System, System?]
  const isTied = second !== undefined && depthOf(second) === depthOf(first)
  return isTied || own.some(({ filesystem }) => filesystem !== first.filesystem) ? undefined : first
}

/** An fstab needs no line for /, because the kernel mounts the root. */
const mayBeRoot = ({ root, subvolume }: System): boolean =>
  root === undefined && subvolume?.isDefault !== false

function namesItself({ filesystem, root, subvolume }: System, disks: Disks): boolean {
  // Windows has no fstab.
  if (root === undefined) return filesystem.type === 'ntfs'
  if (root.source !== '/dev/root' && !filesystemsNamed(root.source, disks).includes(filesystem)) return false
  if (subvolume === undefined) return true
  const path = optionOf(root, 'subvol')?.replaceAll(/^\/|\/$/g, '')
  const id = optionOf(root, 'subvolid')
  if (path !== undefined) return path === subvolume.path
  return id === undefined ? subvolume.isDefault : id === subvolume.id
}

const optionOf = ({ options }: Entry, name: string): string | undefined =>
  options.findLast((option) => option.startsWith(`${name}=`))?.slice(name.length + 1)

/** Returns the file systems that the source of a mount can mean. A cloned disk makes them more than one. */
export function filesystemsNamed(source: string, disks: Disks): Filesystem[] {
  const device = deviceOf(source, disks)
  if (device !== undefined) return disks.filesystems.filter((each) => each.device === device)
  const name = normalName(source)
  return disks.filesystems.filter(({ names }) => names.some((each) => normalName(each) === name))
}

/** Turns the links of udev into tags, and removes quotes. */
const normalName = (name: string): string =>
  name
    .replace(/^\/dev\/disk\/by-((?:part)?(?:uuid|label))\//, (_, tag: string) => `${tag.toUpperCase()}=`)
    .replaceAll(/\\x([\da-f]{2})/g, (_, hex: string) => String.fromCodePoint(Number.parseInt(hex, 16)))
    .replace(/^(\w+=)(["'])(.*)\2$/, '$1$3')
    .replace(/^(PART)?UUID=.*/, (tag) => tag.toUpperCase())

/** Matches the names that udev makes from a disk's serial number on virtio, SCSI and SATA (../layouts/buses.ts). */
const BY_SERIAL = /^\/dev\/disk\/by-id\/(?:virtio-|(?:scsi|ata)-\w*QEMU_HARDDISK_)disk(\d+)(?:-part(\d+))?$/

/** Translates the guest's name for a disk or a partition. The guest's letters skip CD-ROM drives and empty slots. */
function deviceOf(source: string, { drives, spec }: Disks): string | undefined {
  const inSlot = (slot = -1, partition = ''): string => `${drives[slot] ?? 'none'}${partition}`
  const [, serial, part] = BY_SERIAL.exec(source) ?? []
  if (serial !== undefined) return inSlot(Number(serial), part)
  const all = slotted(spec)
    .filter(({ media }) => media !== 'cdrom')
    .toSorted((a, b) => a.slot - b.slot)
  // An imported guest may still have the serial number of its former disk.
  const [, former] = /^\/dev\/disk\/by-id\/.*-part(\d+)$/.exec(source) ?? []
  if (former !== undefined && all.length === 1) return inSlot(all[0]?.slot, former)
  const [, prefix, letter, partition] = /^\/dev\/(v|s|h|xv)d([a-z])(\d*)$/.exec(source) ?? []
  if (letter === undefined) return undefined
  const onBus = all.filter((disk) => (busOf(spec, disk) === 'virtio') === (prefix === 'v'))
  return inSlot((onBus.length > 0 ? onBus : all)[Number.parseInt(letter, 36) - 10]?.slot, partition)
}
