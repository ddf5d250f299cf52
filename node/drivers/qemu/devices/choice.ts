/**
 * Resolves a device address to a device of the host, or to the reason why no guest can use the device. The code is
 * pure.
 */
import {
  type NamedDevices,
  parseDevice,
  pciAddress,
  type UsbAddress,
} from '../../../base/config/device-address.ts'
import { UNPLUGGED } from '../../common/host-offers.ts'

/** A USB device of the host. Its device file, `node`, changes each time that the device is plugged in. */
export type UsbDevice = {
  readonly port: string
  readonly id: string
  readonly serial: string
  readonly node: string
}
/** A PCI function with its IOMMU group. `group` is empty if the host has no IOMMU. */
export type PciFunction = { readonly address: string; readonly group: string }
export type Hardware = { readonly usb: readonly UsbDevice[]; readonly pci: readonly PciFunction[] }

/** The result of resolving an address: either a USB device, or PCI functions, or the reason for a refusal. */
export type Choice = {
  readonly usb?: UsbDevice
  readonly pci?: readonly PciFunction[]
  readonly why?: string
}

export const NO_IOMMU = 'the host has no IOMMU'

/**
 * Returns the device that the address `text` selects.
 * @param named All named devices of the host. A device that has two names is refused.
 */
export function choose(text: string, named: NamedDevices, { pci, usb }: Hardware): Choice {
  const address = parseDevice(text)
  if (address?.bus === 'pci') return choosePci(address.functions, pci)
  const [first, second] = usb.filter((device) => address?.bus === 'usb' && matches(address, device))
  if (first === undefined) return { why: UNPLUGGED }
  if (second !== undefined) return { why: `several devices match ${text}: name it by serial number or port` }
  const names = namesOfUsb(first, named)
  return names.length > 1 ? { why: `it has several names: ${names.join(', ')}` } : { usb: first }
}

export const namesOfUsb = (device: UsbDevice, named: NamedDevices): string[] =>
  Object.entries(named).flatMap(([name, text]) => {
    const address = parseDevice(text)
    return address?.bus === 'usb' && matches(address, device) ? name : []
  })

const matches = (address: UsbAddress, device: UsbDevice): boolean =>
  (['id', 'serial', 'port'] as const).every((key) => (address[key] ?? device[key]) === device[key])

/**
 * Selects PCI functions. The IOMMU cannot isolate the members of a group from each other, so a named device must
 * include whole groups.
 */
function choosePci(functions: readonly string[], all: readonly PciFunction[]): Choice {
  const own = all.filter(({ address }) => functions.includes(address))
  const missing = functions.find((each) => !own.some(({ address }) => address === each))
  if (missing !== undefined) return { why: `the host has no PCI device at ${missing}` }
  if (own.some(({ group }) => group === '')) return { why: NO_IOMMU }
  const whole = all
    .filter(({ group }) => own.some((each) => each.group === group))
    .map(({ address }) => address)
  return whole.length === own.length
    ? { pci: own }
    : { why: `its IOMMU group has other members: use another slot, or name all of ${pciAddress(whole)}` }
}

export const isPci = (text: string): boolean => parseDevice(text)?.bus === 'pci'
export const isUsb = (text: string): boolean => parseDevice(text)?.bus === 'usb'
export const isPath = (text: string): boolean => text.startsWith('/')
