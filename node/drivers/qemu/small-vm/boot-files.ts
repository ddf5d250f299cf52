/**
 * Writes the kernel and the initrd of a container with `isolation: vm` into its machine folder. Both are built from the
 * container's own disks.
 */
import { appendFile, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { must } from '../../../../protocols/outcome.ts'
import {
  type ContainerSettings,
  decodeSettings,
  SETTINGS_BYTES,
} from '../../../../storage/images/container-settings.ts'
import type { NbdExport } from '../../../../storage/nbd/client.ts'
import { processOf } from '../../../vm/containers/container-process.ts'
import { slotted } from '../../../vm/disk-slots.ts'
import { isDisc, kernelName } from '../../../vm/kernel-disc.ts'
import { IMAGE_SLOT } from '../../../vm/runtimes.ts'
import { qemuFailure } from '../../common/failures.ts'
import type { MachineFolder } from '../../common/machine-folder.ts'
import type { MachinePaths, QemuMachine } from '../machine.ts'
import { openOverlay } from '../disks/files/overlays.ts'
import { ALLOCATION } from '../disks/captures/zeros.ts'
import { cpioOf } from './cpio.ts'
import { guestFiles } from './guest-files.ts'
import { kernelIn, partsOf } from './kernel-image.ts'
import { readPart } from '../../common/host-files.ts'
import type { Extent } from '../../../../storage/images/image-reader.ts'
import { STATE_ZERO } from '../../../../storage/nbd/wire.ts'
import { emptyingOf } from '../disks/folder/emptying.ts'

const SCRIPT_NAMES = ['init', 'sbin/enter', 'sbin/lease', 'sbin/shutdown']
const CONSOLES = { 'x86-64': 'ttyS0,115200', arm64: 'ttyAMA0' }
/**
 * The kernel command line. The kernel logs only a panic, and reboots after it. With ramfs the initrd may take more than
 * half of the memory. Freed memory is zeroed, so that a move does not send it. The timer check is off, because it fails
 * on a busy host.
 */
const OPTIONS = 'quiet loglevel=1 panic=10 rootfstype=ramfs init_on_free=1 no_timer_check cryptomgr.notests'
/** The offset of the virtual disk size in a qcow2 header. */
const SIZE_AT = 24

export async function createBootFiles(
  folder: MachineFolder,
  machine: QemuMachine,
): Promise<NonNullable<MachinePaths['linux']>> {
  const { name, spec } = machine
  const { arch = 'x86-64' } = spec
  const kernel = folder.file('kernel')
  const initrd = folder.file('initrd')
  const read = readerOf(folder, machine)
  const settings = await read(IMAGE_SLOT, settingsIn)
  if (settings === undefined) throw qemuFailure(name, 'its first disk is not the image of a container')
  const process = must(processOf(settings, spec, spec.cloudInit?.userData))
  const hasKernel = await read(slotted(spec).find(isDisc)?.slot, async (disc) => {
    const found = await kernelIn(disc)
    if (found?.arch !== arch) return false
    await writeFile(kernel, found.kernel, { mode: 0o600 })
    await writeFile(initrd, found.initrd, { mode: 0o600 })
    return true
  })
  if (hasKernel !== true)
    throw qemuFailure(
      name,
      `its disc is no kernel for ${arch}: godwit vm set ${name} --cdrom ${kernelName(arch)}`,
    )
  const blank: number[] = []
  for (const disk of slotted(spec))
    if (disk.slot !== IMAGE_SLOT && !isDisc(disk) && (await read(disk.slot, isBlank))) blank.push(disk.slot)
  const script = await readFile(join(import.meta.dirname, 'init.sh'), 'utf8')
  const files = new Map(SCRIPT_NAMES.map((path) => [path, script]))
  for (const [file, text] of Object.entries(
    guestFiles(spec, process, blank, emptyingOf(machine, IMAGE_SLOT)),
  ))
    files.set(`container/${file}`, text)
  // Appending a second cpio archive works because Linux unpacks concatenated archives in order.
  await appendFile(initrd, cpioOf(files))
  return { kernel, initrd, options: `console=${CONSOLES[arch]} ${OPTIONS}` }
}

const readerOf =
  (folder: MachineFolder, { disks, name }: QemuMachine) =>
  async <T>(slot: number | undefined, use: (disk: NbdExport) => Promise<T>): Promise<T | undefined> => {
    const { path, served } = disks[slot ?? -1] ?? {}
    if (path === undefined) return undefined
    const bytes = Number((await readPart(path, 8, SIZE_AT)).bytes.readBigUInt64BE())
    const inUse = () => qemuFailure(name, `another process writes to disk ${slot}`)
    const terms = { args: [], contexts: [ALLOCATION], place: folder.path, inUse }
    const disk = await openOverlay({ path, bytes, socket: served?.socket }, terms)
    try {
      return await use(disk)
    } finally {
      await disk.close()
    }
  }

async function settingsIn(image: NbdExport): Promise<ContainerSettings | undefined> {
  const last = Buffer.alloc(Math.min(SETTINGS_BYTES, image.bytes))
  await image.read(image.bytes - last.length, last)
  return decodeSettings(last)
}

/**
 * Returns whether a disk contains only zeros. The host checks this, because the guest would have to read the whole
 * disk.
 */
async function isBlank(disk: NbdExport): Promise<boolean> {
  const isZeros = async ({ length, start }: Extent): Promise<boolean> => {
    for await (const part of partsOf(disk, start, length))
      if (!part.equals(Buffer.alloc(part.length))) return false
    return true
  }
  // Nearly every used disk has data in its first MiB, so that is checked first.
  if (!(await isZeros({ start: 0, length: Math.min(disk.bytes, 1024 ** 2) }))) return false
  const written: Extent[] = []
  await disk.runs(ALLOCATION, (run) => void ((run.flags & STATE_ZERO) === 0 && written.push(run)))
  for (const extent of written) if (!(await isZeros(extent))) return false
  return true
}
