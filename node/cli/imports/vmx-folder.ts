/**
 * Reads the disks of a VM of ESXi or Workstation. A disk that has several extents, or snapshots, is joined into one
 * temporary file.
 *
 * Invariant: only plain files in the folder of the .vmx file and in those of --disks are read.
 */
import { readdir, stat } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { SECTOR_BYTES } from '../../../storage/images/file-kinds.ts'
import { lastErrorLine, runTool } from '../../drivers/common/tools.ts'
import { type ForeignVm, MIB, refuse } from '../../vm/imports/foreign-vm.ts'
import { type Descriptor, readDescriptor } from '../../vm/imports/vmx.ts'
import { usage } from '../failures.ts'
import { plainFile, type Source, startOf } from './source.ts'
import type { WorkFiles } from './work-files.ts'

/** VMware allows 32 snapshots in a row, and Workstation 99. */
const LAYERS_MAX = 100
const JOIN_MS = 24 * 3_600_000
const SPARSE_MAGIC = 'KDMV'

/** A disk, or one snapshot of it. `files` hold its data, and `allocatedBytes` is the room that they take. */
type Layer = Descriptor & {
  readonly path: string
  readonly files: readonly string[]
  readonly allocatedBytes: number
}

/** Returns the .vmx file of a folder, or undefined if it has none. */
export async function vmxIn(folder: string): Promise<string | undefined> {
  const names = (await readdir(folder)).filter((name) => /^[^.].*\.vmx$/i.test(name))
  if (names.length > 1) usage(`${folder} has ${names.join(' and ')}: name one of them`)
  return names[0] && join(folder, names[0])
}

export async function openVmx(vm: ForeignVm, folders: readonly string[], work: WorkFiles): Promise<Source> {
  const find = async (name: string): Promise<string | undefined> =>
    (await Promise.all(folders.map((folder) => plainFile(folder, name)))).find(Boolean)
  const readers = new Map<string, () => Promise<string>>()
  let lacks: string | undefined
  const disks = vm.disks.splice(0)
  for (const disk of disks) {
    const { file = '', isDisc, key } = disk
    const path = await find(file)
    if (path === undefined && isDisc) vm.leave(key, `its ISO file ${file} is not in a folder of --disks`)
    else if (path === undefined) {
      lacks ??= `${key} is ${file}: put that file beside the description, or name its folder with --disks`
      vm.disks.push(disk)
    } else if (isDisc) {
      readers.set(file, () => Promise.resolve(path))
      vm.disks.push(disk)
    } else {
      const layers = await layersOf(path, find)
      const [{ extents, files }] = layers as [Layer]
      const bytes = extents.reduce((sum, { sectors }) => sum + sectors * SECTOR_BYTES, 0)
      const [only = ''] = layers.length === 1 && files.length === 1 ? files : []
      const isRaw = only !== '' && extents[0]?.isFlat === true && (await stat(only)).size === bytes
      if (layers.length > 1) vm.leave(`${key}: its snapshots`, 'only the current state is imported')
      readers.set(file, () => (isRaw || only === path ? Promise.resolve(only) : joined(layers, work)))
      vm.disks.push({ ...disk, bytes, format: only === path ? 'vmdk' : 'raw' })
    }
  }
  if (
    folders[0] !== undefined &&
    (await readdir(folders[0])).some((name) => /\.(vswp|vmem\.lck)$/.test(name))
  )
    vm.leave('its last writes', 'IT SEEMS TO RUN, or was not shut down: its disks may be inconsistent')
  const read = async (): Promise<Map<string, string>> => {
    const paths = new Map<string, string>()
    for (const [file, reader] of readers) paths.set(file, await reader())
    return paths
  }
  return { vm, lacks, read }
}

/** Returns a disk and the snapshots on which it depends, the newest first. */
async function layersOf(top: string, find: (name: string) => Promise<string | undefined>): Promise<Layer[]> {
  const layers = [await layerAt(top)]
  for (let parent = layers[0]?.parent; parent !== undefined; parent = layers.at(-1)?.parent) {
    if (layers.length > LAYERS_MAX) refuse(`${basename(top)} has more than ${LAYERS_MAX} snapshots`)
    const path = await find(parent)
    layers.push(
      await layerAt(path ?? refuse(`it lacks the parent disk ${parent}: name its folder with --disks`)),
    )
  }
  return layers
}

async function layerAt(path: string): Promise<Layer> {
  const head = await startOf(path, MIB)
  const isWhole = isSparse(path, head)
  // A sparse file has its descriptor inside, and is its only extent under whatever name.
  const [start = 0, length = 0] = isWhole
    ? [28, 36].map((at) => Number(head.readBigUInt64LE(at)) * SECTOR_BYTES)
    : [0, MIB]
  if (!isWhole && head.length === MIB) refuse(`${basename(path)} is not the descriptor of a disk`)
  const descriptor = readDescriptor(basename(path), head.toString('utf8', start, start + length))
  const files = []
  let allocatedBytes = 0
  for (const { file, isFlat, offset, sectors } of descriptor.extents) {
    const found = isWhole
      ? path
      : ((await plainFile(dirname(path), file)) ?? refuse(`it is incomplete: it lacks ${file}`))
    const { blocks, size } = await stat(found)
    if (isFlat && size < (offset + sectors) * SECTOR_BYTES) refuse(`it is incomplete: ${file} is cut short`)
    if (!isFlat) isSparse(found, await startOf(found, SECTOR_BYTES))
    files.push(found)
    allocatedBytes += blocks * SECTOR_BYTES
  }
  return { ...descriptor, path, files, allocatedBytes }
}

/** Returns whether a file is a sparse VMDK. One without a capacity is refused, because QEMU would open the files that it names. */
function isSparse(path: string, head: Buffer): boolean {
  if (head.toString('latin1', 0, SPARSE_MAGIC.length) !== SPARSE_MAGIC) return false
  return (
    (head.length >= SECTOR_BYTES && head.readBigUInt64LE(12) > 0n) || refuse(`${basename(path)} is damaged`)
  )
}

/** Converts the layers to one raw file. Each parent is named here, so that QEMU follows no path of a descriptor. */
async function joined(layers: readonly Layer[], work: WorkFiles): Promise<string> {
  await work.checkRoom(layers.reduce((sum, { allocatedBytes }) => sum + allocatedBytes, 0))
  const { path } = await work.create()
  const source = layers.reduceRight<object | null>(
    (backing, layer) => ({ driver: 'vmdk', file: { driver: 'file', filename: layer.path }, backing }),
    null,
  )
  const result = await runTool(
    'qemu-img',
    ['convert', '-O', 'raw', `json:${JSON.stringify(source)}`, path],
    JOIN_MS,
  )
  return result.code === 0
    ? path
    : refuse(`${basename(layers[0]?.path ?? '')}: ${lastErrorLine('qemu-img', result)}`)
}
