/**
 * Looks at disks and mounts them in the appliance, which is the small VM of libguestfs. The guest's tree is at /sysroot
 * there, and the disks of a container are at /disks/SLOT. Writes, such as the replay of a journal, go to overlays that
 * end with the appliance.
 *
 * libguestfs has no call for bind mounts, overlays or sparse archives, so those use the appliance's own shell
 * (`debug sh`). No program of the guest is ever run.
 */
import { shellQuoted } from '../../../../protocols/wording/shell-quoting.ts'
import { isZeros } from '../../../../storage/zeros.ts'
import { MIB } from '../../../vm/disk-slots.ts'
import { type Guestfish, quoted } from '../guestfish.ts'
import type { Filesystem, Subvolume } from './filesystems.ts'
import type { Files, Mountable } from './tree.ts'

const ROOT = '/sysroot'
/** The file types, by the upper four bits of `st_mode`. */
const TYPES: Readonly<Record<number, string>> = {
  1: 'pipe',
  2: 'device',
  4: 'directory',
  6: 'device',
  8: 'file',
  10: 'link',
  12: 'socket',
}
/** The tags of fstab, each with its key in the output of blkid. */
const TAGS = { UUID: 'UUID', LABEL: 'LABEL', PARTUUID: 'PART_ENTRY_UUID', PARTLABEL: 'PART_ENTRY_NAME' }
/** The most devices that are looked at. A forged disk may have thousands of logical volumes. */
const DEVICES_MAX = 256
/** The largest fstab or mount unit. */
const TEXT_BYTES_MAX = 256 * 1024

/** Quotes a path of the guest for guestfish. */
export const word = (bytes: string): string => quoted(Buffer.from(bytes, 'latin1'))

export class Appliance implements Files {
  readonly #fish: Guestfish
  /** The folder that holds the files of each disk of a container, by slot. */
  readonly #volumes = new Map<number, string>()

  constructor(fish: Guestfish) {
    this.#fish = fish
  }

  /** `list-filesystems` would omit encrypted volumes, and fail at a damaged Btrfs. */
  async filesystems(): Promise<Filesystem[]> {
    const devices = await this.#fish.lines(
      'list-devices\nlist-partitions\n-list-md-devices\n-lvs\n-list-ldm-volumes',
    )
    const found = new Map<string, Filesystem>()
    for (const device of devices.slice(0, DEVICES_MAX)) {
      const facts = new Map(await this.#fish.pairs(`-blkid ${word(device)}`))
      const type = facts.get('TYPE') ?? ''
      if (/^(|LVM2_member|.*raid_member)$/.test(type)) continue
      const tags = Object.entries(TAGS).flatMap(([tag, key]) =>
        facts.has(key) ? `${tag}=${facts.get(key)?.replaceAll(/\\(.)/g, '$1')}` : [],
      )
      // All devices of one Btrfs have its UUID, and any of them mounts it.
      const key = type === 'btrfs' ? `${facts.get('UUID')}` : device
      const names = [...(found.get(key)?.names ?? []), ...tags, ...(await this.#otherNames(device, facts))]
      found.set(key, { device, type, ...found.get(key), names })
    }
    return [...found.values()]
  }

  async #otherNames(device: string, facts: ReadonlyMap<string, string>): Promise<string[]> {
    const names = [device]
    // blkid writes a byte above 127 as `M-` and a letter.
    if (facts.get('LABEL')?.includes('M-'))
      names.push(`LABEL=${(await this.#text(`-vfs-label ${word(device)}`)).slice(0, -1)}`)
    const [, group, volume] = device.replaceAll('-', '--').match(/^\/dev\/(.+)\/(.+)$/) ?? []
    if (volume !== undefined) names.push(`/dev/mapper/${group}-${volume}`)
    if (!/^\/dev\/md\d+$/.test(device)) return names
    // The appliance numbers arrays anew. An array's name is `HOST:0` if the guest knows it as /dev/md0.
    const array = new Map(await this.#fish.pairs(`-md-detail ${word(device)}`)).get('name')?.split(':').at(-1)
    return [...names, `/dev/md${array}`, `/dev/md/${array}`]
  }

  /** Lists the subvolumes of the Btrfs whose top level is mounted at /. The top level is the first. */
  async subvolumes(): Promise<Subvolume[]> {
    const text = await this.#shell(`btrfs subvolume get-default ${ROOT} && btrfs subvolume list ${ROOT}`)
    const [first = '', ...lines] = text.split('\n')
    return ['ID 5 path ', ...lines].flatMap((line) => {
      const [, id, path = ''] = /^ID (\d+) .*?path (.*)$/s.exec(line) ?? []
      return id === undefined ? [] : { id, path, isDefault: first.startsWith(`ID ${id} `) }
    })
  }

  async entry(path: string) {
    const stat = new Map(await this.#fish.pairs(`-lstatns ${word(path)}`))
    if (stat.size === 0) return undefined
    const type = TYPES[Number(stat.get('st_mode')) >> 12] ?? 'unknown'
    const link = type === 'link' ? await this.#text(`-readlink ${word(path)}`) : ''
    // ntfs-3g shows a junction as a link that begins with its own mount point.
    return { type, stat, target: link.slice(0, -1).replace(/^\/sysroot\//, '/') }
  }

  async names(folder: string): Promise<string[]> {
    return (await this.#text(`-ls0 ${word(folder)} -`)).split('\0').slice(0, -1)
  }

  /** Returns a small text file, or undefined if there is none. It follows links within the guest's tree. */
  async read(path: string): Promise<string | undefined> {
    if (!(await this.#fish.holds(`-is-file ${word(path)} followsymlinks:true`))) return undefined
    return (await this.#text(`pread ${word(path)} ${TEXT_BYTES_MAX} 0`)).replaceAll('\0', '')
  }

  async mount(source: Mountable, at: string): Promise<boolean> {
    const target = shellQuoted(ROOT + at)
    // A container that has not started since it got a volume lacks the mount point.
    if (source.kind === 'volume') await this.#fish.run(`-mkdir-p ${word(at)}`)
    if (at !== '/' && !(await this.#succeeds(hasNoLinks(ROOT + at)))) return false
    if (source.kind === 'device') {
      const { device, type } = source.filesystem
      // Without a mask, ntfs-3g shows every file as writable by everybody.
      const mask = type === 'ntfs' ? ['umask=077'] : []
      return this.#mountDevice(device, ['ro', ...mask, ...source.options].join(), at)
    }
    if (source.kind === 'volume') {
      const top = this.#volumes.get(source.slot)
      if (top === undefined) return false
      const from = source.subpath === '' ? top : `${top}/${source.subpath}`
      return this.#succeeds(`${hasNoLinks(from)} && mount --bind ${shellQuoted(from)} ${target}`)
    }
    const options = shellQuoted(
      [source.kind, ...(source.kind === 'loop' ? ['ro'] : []), ...(source.options ?? [])].join(),
    )
    return this.#succeeds(`mount -o ${options} ${shellQuoted(ROOT + source.path)} ${target}`)
  }

  /** Mounts a disk of a container beside the tree. A volume that Godwit has formatted has its files in a folder. */
  async mountDisk(slot: number, { device }: Filesystem, folder: string): Promise<void> {
    if (!(await this.#mountDevice(device, '', '/'))) return
    await this.#fish.run(script(`mkdir -p /disks/${slot} && mount --move ${ROOT} /disks/${slot}`))
    this.#volumes.set(slot, `/disks/${slot}${folder}`)
  }

  /**
   * Mounts the root of a container as its runtime does. The changes must be the upper layer, because only then does the
   * index lead all hard links of a changed file to its new content.
   * @param home The folder of the container's changes, or undefined if the container has never started.
   */
  mountOverlay(imageSlot: number, home: string | undefined): Promise<boolean> {
    const own = home ?? '/run/changes'
    const layers = `lowerdir=/disks/${imageSlot},upperdir=${own}/files,workdir=${own}/work,metacopy=off`
    return this.#succeeds(
      `modprobe overlay; test -d /disks/${imageSlot} && mkdir -p ${own}/files ${own}/work && ${hasNoLinks(`${own}/files`)} && ` +
        `if test -d ${own}/work/index; then whole=index=on,redirect_dir=on; else whole=index=off,redirect_dir=follow; fi && ` +
        `mount -t overlay -o ${layers},$whole overlay ${ROOT}`,
    )
  }

  /** An ext4 whose beginning was wiped still has a copy of its superblock at 128 MiB. */
  async isBlank(drive: string): Promise<boolean> {
    const reads = [0, 128 * MIB].map((offset) => `pread-device ${word(drive)} ${MIB} ${offset}`)
    return isZeros(await this.#fish.bytes(reads.join('\n-')))
  }

  hasDisk(slot: number): boolean {
    return this.#volumes.has(slot)
  }

  /** Returns the command that prints a folder as an archive with holes, ACLs and extended attributes. */
  async archiveCommand(folder: string, leftOut: readonly string[]): Promise<string> {
    const patterns = leftOut.map((path) =>
      path
        .replaceAll(/[\\*?[]/g, '\\$&')
        .replaceAll(' ', '[ ]')
        .replaceAll(/[\t-\r]/g, '?'),
    )
    await this.#fish.run(
      // tar writes the names of users into ACLs even with --numeric-owner, and they would be those of the appliance.
      script(': >/etc/passwd && : >/etc/group && : >/run/left-out'),
      ...patterns.map((pattern) => script(`printf '%s\\n' ${shellQuoted(`./${pattern}`)} >>/run/left-out`)),
      `debug setenv "TAR_OPTIONS '--sparse --anchored --exclude-from=/run/left-out'"`,
    )
    return `tar-out ${word(folder)} - numericowner:true xattrs:true selinux:true acls:true`
  }

  /** guestfish prints no status for a command that may fail, so the table of mounts tells. */
  async #mountDevice(device: string, options: string, at: string): Promise<boolean> {
    const before = await this.#mountTable()
    await this.#fish.run(`-mount-options ${word(options)} ${word(device)} ${word(at)}`)
    return (await this.#mountTable()) !== before
  }

  #mountTable(): Promise<string> {
    return this.#text('debug sh "cat /proc/mounts"')
  }

  async #succeeds(line: string): Promise<boolean> {
    return (await this.#shell(`{ ${line}; } >/dev/null && echo true`)) === 'true'
  }

  async #shell(line: string): Promise<string> {
    return (await this.#text(`-${script(`{ ${line}; } 2>/dev/null`)}`)).slice(0, -1)
  }

  async #text(command: string): Promise<string> {
    return (await this.#fish.bytes(command)).toString('latin1')
  }
}

/** Returns the command that runs a line in the appliance's shell. guestfish would split a plain line, and drop its quotes. */
const script = (line: string): string =>
  `debug sh "echo ${Buffer.from(line, 'latin1').toString('base64')}|base64 -d|sh"`

/** A link that a guest has made would lead the appliance's shell out of the guest's files. */
const hasNoLinks = (path: string): string =>
  `test "$(realpath -e ${shellQuoted(path)})" = ${shellQuoted(path)}`
