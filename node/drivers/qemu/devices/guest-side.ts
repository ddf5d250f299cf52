/**
 * Attaches the host's named devices to QEMU, at PCI addresses that no layout uses:
 *
 *   00:1b   the whole disks, each with its name as its serial number
 *   00:1c   a port for each PCI device, whose functions share the slot behind it
 *   00:1d   a USB controller. Its devices are plugged in while the guest runs, each at the port of its position in the spec
 */
import { chown, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { z } from 'zod'
import { VM_DEVICES_MAX } from '../../../../protocols/limits.ts'
import type { Qmp } from '../qmp.ts'
import type { PciFunction, UsbDevice } from './choice.ts'
import type { Passed } from './terms.ts'

/** The first chassis number for passthrough ports. It is higher than the chassis numbers that the layouts use. */
const FIRST_CHASSIS = 128
/**
 * The memory that QEMU may lock in addition to the guest's RAM. A PCI device may write anywhere in the guest, so QEMU
 * also locks video memory and firmware.
 */
const LOCKED_BEYOND_MIB = 1_024

export function passedFor(
  pci: readonly (readonly PciFunction[])[],
  hasUsb: boolean,
  memoryMiB: number,
): Passed {
  const devices = pci.flatMap((functions, at) => [
    `pcie-root-port,id=host-port${at},bus=pcie.0,addr=1c.${at},multifunction=on,chassis=${FIRST_CHASSIS + at},slot=${FIRST_CHASSIS + at},hotplug=off`,
    ...functions.map(
      ({ address }, n) =>
        `vfio-pci,sysfsdev=/sys/bus/pci/devices/${address},bus=host-port${at},addr=0.${n},multifunction=on`,
    ),
  ])
  if (hasUsb)
    devices.push(`qemu-xhci,id=host-usb,bus=pcie.0,addr=1d,p2=${VM_DEVICES_MAX},p3=${VM_DEVICES_MAX}`)
  const args = devices.flatMap((device) => ['-device', device])
  if (pci.length === 0) return { args, launcher: [], nodes: [] }
  return {
    args,
    launcher: ['prlimit', `--memlock=${(memoryMiB + LOCKED_BEYOND_MIB) * 1024 ** 2}`],
    nodes: ['vfio', ...new Set(pci.flat().map(({ group }) => group))].map((name) => `/dev/vfio/${name}`),
  }
}

/** The descriptors differ from those of taps, passt, the TPM and shared folders. */
const FIRST_DESCRIPTOR = 90

/** Adds whole disks, each given as its name and its path. QEMU gets them open, so its user needs no right to a disk. */
export function withDisks(passed: Passed, disks: readonly (readonly [string, string])[]): Passed {
  const script = join(import.meta.dirname, 'whole-disk.pl')
  const launcher = disks.flatMap(([, path], at) => [
    'perl',
    script,
    String(FIRST_DESCRIPTOR + at),
    path,
    '--',
  ])
  const args = disks.flatMap(([name], at) => {
    const node = `host-disk${at}`
    const file = {
      filename: `/dev/fdset/${at + 1}`,
      cache: { direct: true },
      discard: 'unmap',
      locking: 'off',
    }
    return [
      ['-add-fd', `fd=${FIRST_DESCRIPTOR + at},set=${at + 1}`],
      ['-blockdev', JSON.stringify({ driver: 'host_device', 'node-name': node, ...file })],
      [
        '-device',
        `virtio-blk-pci,drive=${node},serial=${name.slice(0, 20)},bus=pcie.0,addr=1b.${at},multifunction=on`,
      ],
    ].flat()
  })
  return { ...passed, launcher: [...passed.launcher, ...launcher], args: [...passed.args, ...args] }
}

const prepared = new WeakSet<Qmp>()

/**
 * Has QEMU load its module for USB devices of the host, even while no device is present. An upgrade of QEMU's package
 * replaces that module, and a running QEMU refuses the module of another build.
 */
export async function loadUsbModule(qmp: Qmp): Promise<void> {
  if (prepared.has(qmp)) return
  await qmp.execute('device-list-properties', { typename: 'usb-host' })
  prepared.add(qmp)
}

const children = z.array(z.object({ name: z.string() }))

/**
 * Returns the QEMU id of a USB device. The id contains the device file, so a restarted peer learns from QEMU's device
 * list which devices the guest has.
 */
const idOf = (position: number, node: string): string => `host-usb${position}${node.replaceAll('/', '.')}`

/**
 * Returns the device among `present` that is plugged into the guest at `position`. A device that was unplugged from the
 * host is removed from the guest.
 */
export async function pluggedAt(
  qmp: Qmp,
  position: number,
  present: readonly UsbDevice[],
): Promise<UsbDevice | undefined> {
  const all = children.parse(await qmp.execute('qom-list', { path: '/machine/peripheral' }))
  const id = all.find(({ name }) => name.startsWith(idOf(position, '/')))?.name
  if (id === undefined) return undefined
  const device = present.find(({ node }) => idOf(position, node) === id)
  // The device must still be attached, because QEMU closes a device whose reset has failed.
  if (
    device &&
    (await qmp.execute('qom-get', { path: `/machine/peripheral/${id}`, property: 'attached' })) === true
  )
    return device
  await qmp.execute('device_del', { id })
  return undefined
}

/**
 * Hot-plugs a USB device of the host into a guest.
 * @param user The user of a confined QEMU, which owns the device file only while QEMU opens it.
 */
export async function plugUsb(
  qmp: Qmp,
  position: number,
  { node }: UsbDevice,
  user: number | undefined,
): Promise<void> {
  const { uid } = await stat(node)
  if (user !== undefined) await chown(node, user, -1)
  try {
    const place = { id: idOf(position, node), bus: 'host-usb.0', port: String(position + 1) }
    await qmp.execute('device_add', { driver: 'usb-host', hostdevice: node, ...place })
  } finally {
    if (user !== undefined) await chown(node, uid === user ? 0 : uid, -1)
  }
}
