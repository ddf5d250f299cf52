/** Decides from a guest's fstab what to mount where, when files are read from a recovery point. Pure. */
import { posix } from 'node:path'

export type Mount = {
  readonly at: string
  /** The name that libguestfs has for the file system, or undefined if it was found on none of the disks. */
  readonly device: string | undefined
}

/** Matches the names that udev makes from a disk's serial number on virtio, SCSI and SATA (layouts/buses.ts). */
const BY_SERIAL = /^\/dev\/disk\/by-id\/(?:virtio-|(?:scsi|ata)-\w*QEMU_HARDDISK_)disk(\d+)(?:-part(\d+))?$/
/** These file systems exist only in the guest's memory, so no disk has their files. */
const IN_MEMORY = new Set(['tmpfs', 'ramfs', 'proc', 'sysfs', 'devtmpfs', 'devpts'])

/**
 * Returns the guest's mounts other than the root, parents first.
 * @param inspected The mount points and devices that libguestfs has found. It does not know the disks' serial numbers,
 * and omits most entries that it cannot resolve.
 * @param disks The names that libguestfs has for the disks, by slot.
 */
export function mountsOf(fstab: string, inspected: [string, string][], disks: readonly string[]): Mount[] {
  const devices = new Map<string, string | undefined>(inspected.map(([at, device]) => [normal(at), device]))
  for (const line of fstab.split('\n')) {
    const [source = '', folder = '', type = '', options = ''] = line.trim().split(/\s+/).map(unescaped)
    if (source.startsWith('#') || !folder.startsWith('/') || IN_MEMORY.has(type)) continue
    const at = normal(folder)
    const [, slot, partition = ''] = BY_SERIAL.exec(source) ?? []
    const disk = disks[Number(slot)]
    const subvolume = /(?:^|,)subvol=\/?([^,]*)/.exec(options)?.[1]
    if (slot === undefined) devices.set(at, devices.get(at))
    else if (disk === undefined) devices.set(at, undefined)
    else devices.set(at, subvolume ? `btrfsvol:${disk}${partition}/${subvolume}` : `${disk}${partition}`)
  }
  devices.delete('/')
  return [...devices].map(([at, device]) => ({ at, device })).sort((a, b) => a.at.length - b.at.length)
}

/** Returns the innermost mount that holds `path`. The mounts are ordered with parents first. */
export const mountHolding = (mounts: readonly Mount[], path: string): Mount | undefined =>
  mounts.findLast(({ at }) => `${normal(path)}/`.startsWith(`${at}/`))

const normal = (path: string): string => posix.resolve('/', path)

/** Decodes the octal escapes of fstab, such as `\040` for a space. */
const unescaped = (field: string): string =>
  field.replaceAll(/\\([0-7]{3})/g, (_, octal: string) => String.fromCodePoint(Number.parseInt(octal, 8)))
