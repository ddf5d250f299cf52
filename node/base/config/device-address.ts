/**
 * Parses the addresses by which the configuration identifies a host's USB and PCI devices.
 *
 *   usb:04b8:0202          by vendor and product          usb:1-4.2                 whatever is plugged into that port
 *   usb:04b8:0202:SERIAL   one of several that are alike  pci:01:00.0+01:00.1       these functions, which go to a guest together
 */
export type UsbAddress = {
  readonly bus: 'usb'
  readonly id?: string
  readonly serial?: string
  readonly port?: string
}
export type DeviceAddress = UsbAddress | { readonly bus: 'pci'; readonly functions: readonly string[] }

/** Maps each device's name to its address, as written in the configuration. */
export type NamedDevices = Readonly<Record<string, string>>

/** The most PCI functions in one device. The guest gets them all in one PCI slot. */
const FUNCTIONS_MAX = 8
const FUNCTION = /^([0-9a-f]{4,5}:)?[0-9a-f]{2}:[01][0-9a-f]\.[0-7]$/

export function parseDevice(text: string): DeviceAddress | undefined {
  const [, id, serial] = /^usb:([0-9a-f]{4}:[0-9a-f]{4})(?::([ -~]+))?$/i.exec(text) ?? []
  if (id !== undefined) return { bus: 'usb', id: id.toLowerCase(), ...(serial && { serial }) }
  const [, port] = /^usb:([1-9]\d*-[1-9]\d*(\.[1-9]\d*)*)$/i.exec(text) ?? []
  if (port !== undefined) return { bus: 'usb', port }
  const written = /^pci:(.+)$/.exec(text.toLowerCase())?.[1]?.split('+')
  if (!written?.every((each) => FUNCTION.test(each)) || written.length > FUNCTIONS_MAX) return undefined
  const functions = written.map((each) => (each.split(':').length === 2 ? `0000:${each}` : each))
  return { bus: 'pci', functions: [...new Set(functions)].sort() }
}

export const pciAddress = (functions: readonly string[]): string =>
  `pci:${functions.map((each) => each.replace(/^0000:/, '')).join('+')}`

/**
 * Returns whether two addresses may name the same device. A USB port and a USB id never count as overlapping, because
 * that is known only once the device is plugged in.
 */
export function overlap(one: string, other: string): boolean {
  const a = parseDevice(one)
  const b = parseDevice(other)
  if (a?.bus === 'pci' && b?.bus === 'pci') return a.functions.some((each) => b.functions.includes(each))
  if (a?.bus !== 'usb' || b?.bus !== 'usb') return false
  return a.port === b.port && a.id === b.id && (a.serial ?? b.serial) === (b.serial ?? a.serial)
}
