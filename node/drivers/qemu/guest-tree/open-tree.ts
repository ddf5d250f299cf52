/** Finds the root of a VM or a container on the disks of a recovery point, and mounts the guest's tree in the appliance. */
import { posix } from 'node:path'
import { GodwitError } from '../../../../protocols/errors.ts'
import { clean } from '../../../base/text.ts'
import { membersOf } from '../../../vm/containers/container-members.ts'
import { slotted } from '../../../vm/disk-slots.ts'
import { CHANGES_SLOT, isContainer } from '../../../vm/runtimes.ts'
import type { FilesOrder } from '../../point-files.ts'
import type { Guestfish } from '../guestfish.ts'
import { Appliance, word } from './appliance.ts'
import {
  chooseRoot,
  describeLocked,
  type Disks,
  type Entry,
  type Filesystem,
  isLocked,
  type System,
} from './filesystems.ts'
import { mountsOfContainer, mountsOfVm, readFstab, readUnit, unplacedVolumes } from './mounts.ts'
import { bytesOf, GuestTree, textOf } from './tree.ts'

/** A root is searched in this many subvolumes of a Btrfs: the default one, and then those nearest to the top. */
const SUBVOLUMES_MAX = 32
/** One more than a tree takes, so that it refuses the guest instead of missing a mount. */
const UNITS_MAX = 129
/** The length of a text from the guest in a message, which must fit into one frame. */
const TEXT_LENGTH_MAX = 900

export type OpenTree = {
  readonly appliance: Appliance
  readonly tree: GuestTree
  /** The locked volumes whose mount points are unknown. */
  readonly unplaced: readonly Filesystem[]
  /** Whether the tree has the root of the guest's system, and not just some file system. */
  readonly isSystem: boolean
  /** The values for `--filesystem`, for messages. */
  readonly choices: string
}

type Context = {
  readonly fish: Guestfish
  readonly appliance: Appliance
  readonly order: FilesOrder
  readonly disks: Disks
}

export const shown = (bytes: string): string => clean(textOf(bytes)).slice(0, TEXT_LENGTH_MAX)

export const refused = (why: string): GodwitError => new GodwitError({ code: 'USAGE', why })

export async function openTree(fish: Guestfish, order: FilesOrder): Promise<OpenTree> {
  const appliance = new Appliance(fish)
  const drives = await fish.lines('list-devices')
  const disks = { spec: order.spec, drives, filesystems: await appliance.filesystems() }
  const context = { fish, appliance, order, disks }
  const choices = choicesOf(disks.filesystems)
  if (order.filesystem !== undefined) {
    const tree = await openNamed(context, bytesOf(order.filesystem))
    return { appliance, tree, unplaced: [], isSystem: false, choices }
  }
  if (!isContainer(order.spec)) return { appliance, choices, ...(await openVm(context)) }
  return { appliance, tree: await openContainer(context), unplaced: [], isSystem: true, choices }
}

/** Mounts one file system as it is. `btrfsvol:DEVICE/PATH` names a subvolume, as in libguestfs. */
async function openNamed({ appliance, disks, order }: Context, name: string): Promise<GuestTree> {
  const prefixOf = ({ device }: Filesystem): string => `btrfsvol:${device}/`
  const filesystem = disks.filesystems.find(
    (each) => each.names.includes(name) || name.startsWith(prefixOf(each)),
  )
  if (filesystem === undefined) throw askForFilesystem(order, disks.filesystems)
  if (isLocked(filesystem)) throw refused(`${describeLocked(filesystem)} of ${order.name} cannot be read`)
  const options = name.startsWith('btrfsvol:') ? [`subvol=${name.slice(prefixOf(filesystem).length)}`] : []
  if (await appliance.mount({ kind: 'device', filesystem, options }, '/'))
    return new GuestTree(appliance, filesystem.type)
  throw refused(`${shown(name)} (${filesystem.type}) of ${order.name} could not be mounted`)
}

async function openVm(context: Context): Promise<Pick<OpenTree, 'tree' | 'unplaced' | 'isSystem'>> {
  const { appliance, disks, order } = context
  const discs = slotted(order.spec).flatMap(({ media, slot }) =>
    media === 'cdrom' ? `${disks.drives[slot]}` : [],
  )
  const locked = disks.filesystems.filter(isLocked)
  const plain = disks.filesystems.filter(
    (each) => !isLocked(each) && each.type !== 'swap' && !discs.some((drive) => isOn(each, drive)),
  )
  const found: (System[] | undefined)[] = []
  for (const filesystem of plain) found.push(await systemsOn(context, filesystem))
  const systems = found.flatMap((each) => each ?? [])
  const root = chooseRoot(systems, disks, locked.length === 0 && !found.includes(undefined))
  if (root === undefined) {
    const [only, other] = plain
    if (only === undefined || other !== undefined || systems.length > 0)
      throw askForFilesystem(order, disks.filesystems, systems)
    return { tree: await openNamed(context, only.device), unplaced: locked, isSystem: false }
  }
  const tree = await openNamed(context, nameOf(root))
  const entries = readFstab((await appliance.read('/etc/fstab')) ?? '').concat(await unitsOf(context))
  await tree.mountAll(mountsOfVm(entries, disks))
  return { tree, unplaced: unplacedVolumes(entries, disks), isSystem: true }
}

/**
 * Returns the operating systems on a file system, or undefined if it cannot be mounted. The inspection of libguestfs
 * would take seconds for each snapshot.
 */
async function systemsOn(
  { appliance, fish }: Context,
  filesystem: Filesystem,
): Promise<System[] | undefined> {
  const isBtrfs = filesystem.type === 'btrfs'
  if (!(await appliance.mount({ kind: 'device', filesystem, options: isBtrfs ? ['subvolid=5'] : [] }, '/')))
    return undefined
  const subvolumes = (isBtrfs ? await appliance.subvolumes() : []).toSorted(
    (a, b) =>
      Number(b.isDefault) - Number(a.isDefault) || a.path.split('/').length - b.path.split('/').length,
  )
  const systems: System[] = []
  for (const subvolume of isBtrfs ? subvolumes.slice(0, SUBVOLUMES_MAX) : [undefined]) {
    const top = `/${subvolume?.path ?? ''}`
    if ((await appliance.entry(`${top}/bin`)) === undefined) continue
    const fstab = await appliance.read(`${top}/etc/fstab`)
    if ((fstab ?? (await appliance.read(`${top}/etc/hosts`))) === undefined) continue
    systems.push({ filesystem, subvolume, root: readFstab(fstab ?? '').findLast(({ at }) => at === '/') })
  }
  const tree = new GuestTree(appliance, filesystem.type)
  if (filesystem.type === 'ntfs' && (await tree.find('/windows/system32/config')).type !== undefined)
    systems.push({ filesystem })
  await fish.run('umount /')
  return systems
}

/** Reads the mount units that the guest's administrator has enabled, directly or through an automount unit. */
async function unitsOf({ appliance, fish }: Context): Promise<Entry[]> {
  const folder = '/etc/systemd/system'
  const links = await fish.lines(`-glob-expand ${word(`${folder}/*.{wants,requires}/*.{,auto}mount`)}`)
  const units = new Map(links.map((link) => [posix.basename(link).replace(/automount$/, 'mount'), link]))
  const entries: Entry[] = []
  for (const [name, link] of [...units].slice(0, UNITS_MAX))
    entries.push(readUnit((await appliance.read(`${folder}/${name}`)) ?? (await appliance.read(link)) ?? ''))
  return entries
}

async function openContainer({ appliance, disks, order }: Context): Promise<GuestTree> {
  const { name, sidecar, spec } = order
  const member = membersOf(spec).find((each) => each.sidecar === sidecar)
  if (member === undefined) throw refused(`${name} has no sidecar ${sidecar}`)
  const mounts = mountsOfContainer(spec, member)
  const volumes = mounts.flatMap(({ source }) => (source.kind === 'volume' ? source.slot : []))
  for (const slot of new Set([member.slot, CHANGES_SLOT, ...volumes])) {
    const [filesystem, other] = disks.filesystems.filter((each) => isOn(each, `${disks.drives[slot]}`))
    if (filesystem === undefined || other !== undefined) continue
    const hasFolder = slot !== CHANGES_SLOT && filesystem.names.includes('LABEL=godwit')
    await appliance.mountDisk(slot, filesystem, hasFolder ? '/files' : '')
  }
  const home = `/disks/${CHANGES_SLOT}${sidecar === undefined ? '' : `/sidecars/${sidecar}`}`
  const hasRun = appliance.hasDisk(CHANGES_SLOT)
  // If the container's changes are not mounted, its image would show old files in their place.
  const isKnown = hasRun || (await appliance.isBlank(`${disks.drives[CHANGES_SLOT]}`))
  if (!isKnown || !(await appliance.mountOverlay(member.slot, hasRun ? home : undefined)))
    throw refused(
      `the image and the changes of ${name} could not be mounted; name a file system with --filesystem: ${choicesOf(disks.filesystems)}`,
    )
  const tree = new GuestTree(appliance, 'overlay')
  await tree.mountAll(mounts)
  return tree
}

const isOn = ({ device }: Filesystem, drive: string): boolean => device.replace(/\d+$/, '') === drive

const nameOf = ({ filesystem: { device }, subvolume }: System): string =>
  subvolume === undefined ? device : `btrfsvol:${device}/${subvolume.path || '/'}`

function askForFilesystem(
  { name }: FilesOrder,
  filesystems: readonly Filesystem[],
  systems: readonly System[] = [],
): GodwitError {
  const choices = choicesOf(filesystems, systems)
  if (choices === '') return refused(`the disks of ${name} have no file system that libguestfs can read`)
  if (filesystems.every(isLocked)) return refused(`${name} has no readable file system, only ${choices}`)
  return refused(`name a file system of ${name} with --filesystem: ${choices}`)
}

function choicesOf(filesystems: readonly Filesystem[], systems: readonly System[] = []): string {
  const devices = filesystems
    .filter(({ type }) => type !== 'swap')
    .map((each) => (isLocked(each) ? describeLocked(each) : `${each.device} (${each.type})`))
  return shown([...devices, ...systems.filter(({ subvolume }) => subvolume?.path).map(nameOf)].join(', '))
}
