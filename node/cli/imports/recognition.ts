/** Detects the format of the input of `vm import` from its first bytes, and reads only as far as the VM's description. */
import { stat } from 'node:fs/promises'
import { basename, dirname, join, parse, resolve } from 'node:path'
import { ByteStream } from '../../../storage/files/import/byte-stream.ts'
import { HEAD_BYTES, inspect } from '../../../storage/images/file-kinds.ts'
import { type ForeignDisk, type ForeignVm, refuse } from '../../vm/imports/foreign-vm.ts'
import { libvirtVm } from '../../vm/imports/libvirt.ts'
import { proxmoxContainer } from '../../vm/imports/proxmox-container.ts'
import { proxmoxVm } from '../../vm/imports/proxmox-vm.ts'
import { isVma } from '../../vm/imports/vma.ts'
import { parseXml } from '../../vm/imports/xml.ts'
import { usage } from '../failures.ts'
import { openOva, openOvf } from './ovf-package.ts'
import { openContainerBackup, openVma } from './proxmox-backups.ts'
import { plainFile, type Source, startOf, TEXT_BYTES_MAX, textIn } from './source.ts'
import type { WorkFiles } from './work-files.ts'
import { addFirewall } from '../../vm/imports/proxmox-firewall.ts'
import { isVmx, vmxVm } from '../../vm/imports/vmx.ts'
import { openVmx } from './vmx-folder.ts'

/** Where disk files are searched. `file` is the input file, or undefined for a pipe. `folders` are given with --disks. */
type Places = { readonly file: string | undefined; readonly folders: readonly string[] }

export async function openSource(input: ByteStream, places: Places, work: WorkFiles): Promise<Source> {
  const outer = inspect('auto', await input.peek(HEAD_BYTES))
  const stream = outer.kind === 'packed' ? new ByteStream(work.unpacked(outer.by, input.take())) : input
  const head = await stream.peek(HEAD_BYTES)
  if (head.length === 0) refuse('it is empty')
  if (isVma(head)) return openVma(stream, work)
  if (inspect('auto', head).kind === 'tar')
    return (await openContainerBackup(stream, work)) ?? openOva(stream, work)
  const bytes = await stream.read(TEXT_BYTES_MAX + 1)
  const text = textIn(bytes.subarray(0, TEXT_BYTES_MAX))
  if (text.trimStart().startsWith('<')) {
    const root = parseXml(textIn(bytes))
    if (root.name === 'domain') return withFiles(libvirtVm(root), places)
    if (root.name === 'Envelope') return openOvf(root, places.file, work)
  } else if (/^services:/m.test(text)) usage('this is a Compose file', 'godwit import FILE')
  else if (isVmx(text)) {
    const vm = vmxVm(textIn(bytes))
    vm.name ||= parse(places.file ?? '').name
    return openVmx(
      vm,
      [...(places.file === undefined ? [] : [dirname(places.file)]), ...places.folders],
      work,
    )
  } else if (!text.includes('\0')) {
    if (/^[ \t]*(rootfs|hostname|unprivileged) ?:/m.test(text)) {
      const lacks = 'the files of a container come with its backup: vzdump ID --stdout | godwit vm import -'
      return { vm: await withFirewall(proxmoxContainer(text), places), lacks, read: () => refuse(lacks) }
    }
    if (/^[ \t]*((ide|sata|scsi|virtio|net|smbios|efidisk)\d+|bios|cores|ostype|vmgenid) ?:/m.test(text))
      return withFiles(await withFirewall(proxmoxVm(textIn(bytes)), places), places)
  }
  return usage(
    `${places.file ?? 'the input'} is not a folder of vm export, a Proxmox backup or configuration, a libvirt domain, a .vmx file, an OVA or an OVF; a disk alone becomes an image`,
    'godwit image import --help',
  )
}

/** Adds the rules of the file ID.fw, if it lies beside the configuration ID.conf. */
async function withFirewall(vm: ForeignVm, { file }: Places): Promise<ForeignVm> {
  const path = file && (await plainFile(dirname(file), `${parse(file).name}.fw`))
  if (path) addFirewall(vm, basename(path), textIn(await startOf(path, TEXT_BYTES_MAX + 1)))
  return vm
}

/**
 * Finds the disk files of a VM. A description could name any file of this host, so files are searched only beside the
 * description and in the folders of --disks.
 */
async function withFiles(vm: ForeignVm, places: Places): Promise<Source> {
  vm.name ||= parse(places.file ?? '').name
  const paths = new Map<string, string>()
  for (const { file } of [...vm.disks, ...Object.values(vm.state)]) {
    if (file === undefined || paths.has(file)) continue
    const path = await find(file, places)
    if (path === undefined) continue
    if (paths.values().some((other) => other === path))
      refuse(`two of its disks would be read from ${path}: give them different names`)
    paths.set(file, path)
  }
  const missing = new Set(vm.disks.filter(({ file = '' }) => !paths.has(file)))
  for (const { file, isDisc, key } of missing)
    if (isDisc) vm.leave(key, `its ISO file ${file} is not in a folder of --disks`)
  vm.disks = vm.disks.filter((disk) => !(disk.isDisc && missing.has(disk)))
  const disk = vm.disks.find((each) => missing.has(each))
  const lacks =
    disk &&
    `${disk.key} is ${disk.file}: put that file beside the description, or name its folder with --disks`
  for (const [at, each] of vm.disks.entries()) {
    const path = paths.get(each.file ?? '')
    if (path !== undefined) vm.disks[at] = { ...each, bytes: (await sizeOf(path, each)) || each.bytes }
  }
  return { vm, lacks, read: () => Promise.resolve(paths) }
}

/**
 * Returns the virtual size of a raw or qcow2 disk for the site's dry run, or 0 for other formats, which would need an
 * external tool.
 */
async function sizeOf(path: string, { format }: ForeignDisk): Promise<number> {
  if (format === 'raw') return (await stat(path)).size
  const head = await startOf(path, HEAD_BYTES)
  return inspect('qcow2', head).kind === 'disk' ? Number(head.readBigUInt64BE(24)) : 0
}

/**
 * Finds the file of a disk. Proxmox numbers disks separately in each storage, so several files may share a name. The
 * file in a folder named after the storage is then chosen.
 */
async function find(volume: string, { file, folders }: Places): Promise<string | undefined> {
  const [, storage, named = volume] = /^([\w.-]+):(.+)$/.exec(volume) ?? []
  for (const name of [named, basename(named)]) {
    const all = await disksNamed(name, folders)
    const own = all.filter((path) =>
      dirname(path)
        .split('/')
        .some((folder) => folder === storage),
    )
    const found = own.length > 0 ? own : all
    const advice = storage === undefined ? 'give them different names' : `put it in a folder named ${storage}`
    if (found.length > 1) refuse(`${volume} may be ${found.join(' or ')}: ${advice}`)
    if (found.length === 1) return found[0]
  }
  return file && plainFile(dirname(file), basename(named))
}

async function disksNamed(name: string, folders: Places['folders']): Promise<string[]> {
  const isInside = (path: string): boolean => folders.some((folder) => path.startsWith(join(folder, '/')))
  const disks: string[] = []
  for (const path of new Set(folders.map((folder) => resolve(folder, name)).filter(isInside))) {
    // `stat` follows links, because LVM and ZFS volumes are symbolic links to block devices.
    const found = await stat(path).catch(() => undefined)
    if (found?.isFile() || found?.isBlockDevice()) disks.push(path)
  }
  return disks
}
