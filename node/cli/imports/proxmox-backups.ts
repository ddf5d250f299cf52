/** Reads what vzdump writes: the VMA of a VM, and the tar archive of a container. */
import { Readable } from 'node:stream'
import { CONTAINER_BYTES_MAX } from '../../../protocols/limits.ts'
import { ByteStream } from '../../../storage/files/import/byte-stream.ts'
import { membersOf } from '../../../storage/files/import/tar.ts'
import { HEAD_BYTES } from '../../../storage/images/file-kinds.ts'
import { MIB, refuse } from '../../vm/imports/foreign-vm.ts'
import { proxmoxContainer, ROOT_FILE } from '../../vm/imports/proxmox-container.ts'
import { proxmoxVm } from '../../vm/imports/proxmox-vm.ts'
import { EXTENT_HEAD_BYTES, headerBytesOf, Vma } from '../../vm/imports/vma.ts'
import { type Paths, type Source, textIn } from './source.ts'
import type { WorkFile, WorkFiles } from './work-files.ts'
import { addFirewall } from '../../vm/imports/proxmox-firewall.ts'

const VM_CONFIG = 'qemu-server.conf'
const VM_FIREWALL = 'qemu-server.fw'

export async function openVma(stream: ByteStream, work: WorkFiles): Promise<Source> {
  const vma = new Vma(await stream.read(headerBytesOf(await stream.peek(HEAD_BYTES))))
  const vm = proxmoxVm(vma.files.get(VM_CONFIG) ?? refuse(`the backup has no ${VM_CONFIG}`), vma.sizes)
  addFirewall(vm, VM_FIREWALL, vma.files.get(VM_FIREWALL) ?? '')
  for (const name of vma.files.keys()) if (name !== VM_CONFIG && name !== VM_FIREWALL) vm.leave(name)
  return { vm, read: () => readDevices(vma, stream, work) }
}

async function readDevices(vma: Vma, stream: ByteStream, work: WorkFiles): Promise<Paths> {
  const files = new Map<string, WorkFile>()
  for (const [name, bytes] of vma.sizes) {
    const file = await work.create()
    await file.handle.truncate(bytes)
    files.set(name, file)
  }
  // The data of one VMA extent is always smaller than this buffer.
  const blocks = Buffer.alloc(4 * MIB)
  // The stream is read to its very end, where a compressed backup has its checksum.
  while (vma.doneBytes < vma.totalBytes || (await stream.peek(1)).length > 0) {
    const { bytes, runs } = vma.extent(await stream.read(EXTENT_HEAD_BYTES))
    if ((await stream.readInto(blocks.subarray(0, bytes))) < bytes) vma.incomplete()
    for (const { device, from, length, to } of runs)
      await work.write(files.get(device) as WorkFile, blocks.subarray(from, from + length), to)
  }
  return new Map([...files].map(([name, { path }]) => [name, path]))
}

/**
 * Opens the backup of a Proxmox container, or returns undefined for any other tar archive. Only the start is read,
 * because vzdump writes the configuration first. The peer checks the entries as it converts them.
 */
export async function openContainerBackup(stream: ByteStream, work: WorkFiles): Promise<Source | undefined> {
  const start = new ByteStream(Readable.from([await stream.peek(MIB)]))
  const files = new Map<string, string>()
  for await (const { bytes, name } of membersOf(start, '')) {
    const kind = /^(?:\.\/)?etc\/vzdump\/pct\.(conf|fw)$/.exec(name)?.[1]
    if (kind === undefined && files.has('conf')) break
    if (kind === undefined) continue
    const content = await start.read(bytes)
    files.set(kind, content.length === bytes ? textIn(content) : refuse('the backup is incomplete'))
  }
  const config = files.get('conf')
  if (config === undefined) return undefined
  const vm = proxmoxContainer(config)
  addFirewall(vm, 'pct.fw', files.get('fw') ?? '')
  return { vm, read: async () => new Map([[ROOT_FILE, await work.copy(stream.take(), CONTAINER_BYTES_MAX)]]) }
}
