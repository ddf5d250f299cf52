/** Reads the USB and PCI devices of this host. Nothing here wakes a device or speaks to it. */
import { constants } from 'node:fs'
import { open, readdir, readFile, readlink, realpath } from 'node:fs/promises'
import { basename } from 'node:path'
import type { PciAttributes } from './address-space.ts'
import type { Choice, PciFunction, UsbDevice } from './choice.ts'
import { nodeOf, UNPLUGGED } from '../../common/host-offers.ts'

export const USB = '/sys/bus/usb'
export const PCI = '/sys/bus/pci'

/**
 * Reads a sysfs attribute, or returns an empty string, since a device may vanish at any moment. Control characters are
 * dropped, because the device supplies the text.
 */
export const textOf = (path: string): Promise<string> =>
  readFile(path, 'utf8').then(
    (text) => text.replaceAll(/\p{C}/gu, '').trim(),
    () => '',
  )
export const namesIn = (folder: string): Promise<string[]> => readdir(folder).catch(() => [])
const linkOf = (path: string): Promise<string> => readlink(path).then(basename, () => '')

export const driverOf = (address: string): Promise<string> => linkOf(`${PCI}/devices/${address}/driver`)

const HUB = '09'

/**
 * Lists the USB devices, except hubs. The reads are sequential, because reading a serial number blocks a thread while
 * the device is being reset.
 */
export async function readUsb(): Promise<UsbDevice[]> {
  const found: UsbDevice[] = []
  for (const port of await namesIn(`${USB}/devices`)) {
    const read = (name: string): Promise<string> => textOf(`${USB}/devices/${port}/${name}`)
    if (!/^\d+-[\d.]+$/.test(port) || (await read('bDeviceClass')) === HUB) continue
    const id = `${await read('idVendor')}:${await read('idProduct')}`
    const serial = await read('serial')
    const [node] = /bus\/usb\/\d+\/\d+/.exec(await read('uevent')) ?? []
    if (node !== undefined) found.push({ port, id, serial, node: `/dev/${node}` })
  }
  return found
}

/**
 * Matches the class of host bridges and PCI-to-PCI bridges. The kernel lets them share an IOMMU group with a guest's
 * device.
 */
const BRIDGE = /^0x060[04]/

/** Lists the host's PCI functions, except bridges. */
export async function readPci(): Promise<PciFunction[]> {
  const found: PciFunction[] = []
  for (const address of await namesIn(`${PCI}/devices`)) {
    const folder = `${PCI}/devices/${address}`
    if (!BRIDGE.test(await textOf(`${folder}/class`)))
      found.push({ address, group: await linkOf(`${folder}/iommu_group`) })
  }
  return found
}

export const attributesOf = async ({ address }: PciFunction): Promise<PciAttributes> => ({
  resource: await textOf(`${PCI}/devices/${address}/resource`),
  iommu: await textOf(`${PCI}/devices/${address}/iommu/intel-iommu/cap`),
})

/**
 * Returns why the host itself needs a device, or undefined. PCI addresses shift when a card is added, so a name may
 * come to mean the host's own disk or NIC.
 */
export async function whyNeeded({ pci = [], usb }: Choice): Promise<string | undefined> {
  const folders = usb ? [`${USB}/devices/${usb.port}`] : pci.map(({ address }) => `${PCI}/devices/${address}`)
  const real = (path: string): Promise<string> => realpath(path).catch(() => path)
  const devices = await Promise.all(folders.map(real))
  const isBelow = (path: string): Promise<boolean> =>
    real(path).then((at) => devices.some((each) => at.startsWith(`${each}/`)))
  for (const name of await namesIn('/sys/class/net'))
    if (
      (await isBelow(`/sys/class/net/${name}`)) &&
      Number(await textOf(`/sys/class/net/${name}/flags`)) % 2 === 1
    )
      return `the host uses it: its network interface ${name} is up`
  for (const name of await namesIn('/sys/block')) {
    // An NVMe multipath entry such as nvme0c0n1 has no device file, so the controller part is removed from its name.
    const disk = `/dev/${name.replace(/^(nvme\d+)c\d+/, '$1')}`
    if ((await isBelow(`/sys/block/${name}`)) && (await isBusy(disk)))
      return `the host uses it: its disk ${disk} is mounted or held`
  }
  return undefined
}

/**
 * Returns why no guest can have the device at a path in /dev.
 * @param mustBeFree Whether a disk that is mounted or held is refused.
 */
export async function whyNoPath(path: string, mustBeFree: boolean): Promise<string | undefined> {
  if (nodeOf(path) === undefined) return UNPLUGGED
  if (process.getuid?.() !== 0) return 'only a peer of root can hand it over'
  const isUsed = mustBeFree && path.startsWith('/dev/disk/') && (await isBusy(path))
  return isUsed ? 'the host uses it: it is mounted or held' : undefined
}

const isBusy = (disk: string): Promise<boolean> =>
  open(disk, constants.O_RDONLY | constants.O_EXCL | constants.O_NONBLOCK).then(
    (file) => file.close().then(() => false),
    ({ code }: NodeJS.ErrnoException) => code === 'EBUSY',
  )
