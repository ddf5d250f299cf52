/** Reads the USB and PCI devices of this host. Nothing here wakes a device or speaks to it. */
import { constants } from 'node:fs'
import { open, readdir, readFile, readlink, realpath } from 'node:fs/promises'
import { basename } from 'node:path'
import type { Choice, PciFunction, UsbDevice } from './choice.ts'

export const [USB, PCI] = ['/sys/bus/usb', '/sys/bus/pci']

/** A device may go at any moment. Its texts are its own, so control characters are dropped. */
export const textOf = (path: string): Promise<string> =>
  readFile(path, 'utf8').then(
    (text) => text.replaceAll(/\p{C}/gu, '').trim(),
    () => '',
  )
export const namesIn = (folder: string): Promise<string[]> => readdir(folder).catch(() => [])
const linkOf = (path: string): Promise<string> => readlink(path).then(basename, () => '')

export const driverOf = (address: string): Promise<string> => linkOf(`${PCI}/devices/${address}/driver`)

const HUB = '09'

/** One read at a time: that of a serial number waits while its device is reset, and takes a thread meanwhile. */
export async function readUsb(): Promise<UsbDevice[]> {
  const found: UsbDevice[] = []
  for (const port of await namesIn(`${USB}/devices`)) {
    const read = (name: string): Promise<string> => textOf(`${USB}/devices/${port}/${name}`)
    if (!/^\d+-[\d.]+$/.test(port) || (await read('bDeviceClass')) === HUB) continue
    const [id, serial] = [`${await read('idVendor')}:${await read('idProduct')}`, await read('serial')]
    const [node] = /bus\/usb\/\d+\/\d+/.exec(await read('uevent')) ?? []
    if (node !== undefined) found.push({ port, id, serial, node: `/dev/${node}` })
  }
  return found
}

/** Of the host, or between PCI buses: the kernel lets them share a group with a guest's device. */
const BRIDGE = /^0x060[04]/

/** Without bridges. */
export async function readPci(): Promise<PciFunction[]> {
  const found: PciFunction[] = []
  for (const address of await namesIn(`${PCI}/devices`)) {
    const folder = `${PCI}/devices/${address}`
    if (!BRIDGE.test(await textOf(`${folder}/class`)))
      found.push({ address, group: await linkOf(`${folder}/iommu_group`) })
  }
  return found
}

/** PCI addresses shift when a card is added, so a name may come to mean the host's own disk or network card. */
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
    // A path to an NVMe disk has its controller in its name, and no node.
    const disk = `/dev/${name.replace(/^(nvme\d+)c\d+/, '$1')}`
    if ((await isBelow(`/sys/block/${name}`)) && (await isBusy(disk)))
      return `the host uses it: its disk ${disk} is mounted or held`
  }
  return undefined
}

const isBusy = (disk: string): Promise<boolean> =>
  open(disk, constants.O_RDONLY | constants.O_EXCL | constants.O_NONBLOCK).then(
    (file) => file.close().then(() => false),
    ({ code }: NodeJS.ErrnoException) => code === 'EBUSY',
  )
