/** Lists and checks this host's devices for `device scan` and `doctor`. It works without a running peer. */
import { runProgram } from '../../../base/program.ts'
import { type NamedDevices, overlap, parseDevice, pciAddress } from '../../../base/config/device-address.ts'
import { nodeOf, UNPLUGGED } from '../../common/host-offers.ts'
import { choose, isPath, namesOfUsb, NO_IOMMU } from './choice.ts'
import { driverOf, namesIn, PCI, readPci, readUsb, textOf, USB, whyNeeded, whyNoPath } from './sysfs.ts'

/**
 * One row of a scan. `port` is a USB device's alternative address by port. `why` is the reason, if any, why no guest
 * can use the device at present.
 */
export type FoundDevice = Readonly<Record<'address' | 'port' | 'name' | 'description' | 'why', string>>

/** Lists the host's devices. The members of an IOMMU group share one row. */
export async function scanDevices(named: NamedDevices): Promise<FoundDevice[]> {
  const found: FoundDevice[] = []
  const usb = await readUsb()
  for (const device of usb) {
    const folder = `${USB}/devices/${device.port}`
    const port = `usb:${device.port}`
    const isUnique = (text: string): boolean => choose(text, {}, { usb, pci: [] }).usb === device
    found.push({
      address: [`usb:${device.id}`, `usb:${device.id}:${device.serial}`].find(isUnique) ?? port,
      port,
      name: namesOfUsb(device, named).join(),
      description: `${await textOf(`${folder}/manufacturer`)} ${await textOf(`${folder}/product`)}`.trim(),
      why: (await whyNeeded({ usb: device })) ?? '',
    })
  }
  for (const members of Map.groupBy(await readPci(), ({ address, group }) => group || address).values()) {
    const functions = members.map((each) => each.address)
    const address = pciAddress(functions)
    found.push({
      address,
      port: '',
      name: Object.entries(named)
        .flatMap(([name, text]) => (overlap(text, address) ? name : []))
        .join(),
      description: await describePci(functions[0] ?? ''),
      why: members[0]?.group === '' ? NO_IOMMU : ((await whyNeeded({ pci: members })) ?? ''),
    })
  }
  return [...found, ...(await scanPaths(named))]
}

/** The folders with the devices that are named by a path. */
const FOLDERS = {
  '/dev/dri': 'render node of a GPU, for containers',
  '/dev/net': 'TUN, for a VPN in a container',
  '/dev/serial/by-id': 'serial stick, for containers',
  '/dev/disk/by-id': 'whole disk, for a VM',
}

async function scanPaths(named: NamedDevices): Promise<FoundDevice[]> {
  const byNode = new Map<string | undefined, FoundDevice>()
  for (const [folder, description] of Object.entries(FOLDERS))
    for (const file of await namesIn(folder)) {
      const address = `${folder}/${file}`
      const node = nodeOf(address)
      if (parseDevice(address) === undefined || /-part\d+$/.test(file) || byNode.has(node)) continue
      const names = Object.keys(named).filter((name) => nodeOf(named[name] ?? '') === node)
      byNode.set(node, {
        address,
        port: '',
        name: names.join(),
        description,
        why: (await whyNoPath(address, true)) ?? '',
      })
    }
  return [...byNode.values()]
}

/** Returns a description of a PCI device, from udev's database of vendors and models if the host has that database. */
async function describePci(address: string): Promise<string> {
  const folder = `${PCI}/devices/${address}`
  const known = await runProgram(['udevadm', 'info', '--query=property', folder], {
    outputBytesMax: 65_536,
  }).catch(() => '')
  const [vendor, model] = ['VENDOR', 'MODEL'].map(
    (key) => new RegExp(`^ID_${key}_FROM_DATABASE=(.*)`, 'm').exec(known)?.[1],
  )
  const id = `${await textOf(`${folder}/vendor`)}:${await textOf(`${folder}/device`)}`.replaceAll('0x', '')
  const driver = await driverOf(address)
  return [vendor, model ?? id, driver && `(${driver})`].filter(Boolean).join(' ')
}

const NEXT: Readonly<Record<string, string>> = {
  [UNPLUGGED]: 'plug it in and switch it on; `godwit device scan` shows what is there',
  [NO_IOMMU]:
    'switch on VT-d or AMD-Vi in the setup of the machine, and boot an Intel host with intel_iommu=on',
}

/** Checks each named device. In the result, an empty `why` means that a guest can use the device. */
export async function checkDevices(named: NamedDevices) {
  const hardware = { usb: await readUsb(), pci: await readPci() }
  const checked = Object.entries(named).map(async ([name, address]) => {
    const choice = choose(address, named, hardware)
    const why =
      (isPath(address) ? await whyNoPath(address, false) : (choice.why ?? (await whyNeeded(choice)))) ?? ''
    return { name, address, why, isUnplugged: why === UNPLUGGED, next: NEXT[why] ?? 'godwit device scan' }
  })
  return Promise.all(checked)
}
