/**
 * Parses the addresses by which the configuration identifies a host's devices.
 *
 *   usb:04b8:0202          by vendor and product          usb:1-4.2                 whatever is plugged into that port
 *   usb:04b8:0202:SERIAL   one of several that are alike  pci:01:00.0+01:00.1       these functions, which go to a guest together
 *
 * Other devices are named by a path in /dev (PATHS).
 */
export type UsbAddress = {
  readonly bus: 'usb'
  readonly id?: string
  readonly serial?: string
  readonly port?: string
}
export type DeviceAddress =
  | UsbAddress
  | { readonly bus: 'pci'; readonly functions: readonly string[] }
  | { readonly bus: keyof typeof PATHS; readonly path: string }

/** The devices that are named by a path. A stick or a disk needs a path that means the same one after each boot. */
const PATHS = {
  render: /^\/dev\/dri\/(renderD\d+|by-path\/[^/]+-render)$/,
  tun: /^\/dev\/net\/tun$/,
  serial: /^\/dev\/serial\/by-(id|path)\/[^/\s]+$/,
  disk: /^\/dev\/disk\/by-(id|path|partuuid)\/[^/\s]+$/,
}

/** Whether any number of containers can have a device of this kind. Each other device goes to one VM. */
export const isShared = (kind: string | undefined): boolean =>
  kind === 'render' || kind === 'tun' || kind === 'serial'

/** Returns the devices that go to one VM each. The site's log records which VM holds them. */
export const exclusiveOf = (named: NamedDevices): NamedDevices =>
  Object.fromEntries(Object.entries(named).filter(([, address]) => !isShared(parseDevice(address)?.bus)))

/** Maps each device's name to its address, as written in the configuration. */
export type NamedDevices = Readonly<Record<string, string>>

/** The most PCI functions in one device. The guest gets them all in one PCI slot. */
const FUNCTIONS_MAX = 8
const FUNCTION = /^([0-9a-f]{4,5}:)?[0-9a-f]{2}:[01][0-9a-f]\.[0-7]$/

export function parseDevice(text: string): DeviceAddress | undefined {
  for (const [bus, pattern] of Object.entries(PATHS))
    if (pattern.test(text)) return { bus: bus as keyof typeof PATHS, path: text }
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
  if (a?.bus !== 'usb' || b?.bus !== 'usb') return a?.bus === 'disk' && one === other
  return a.port === b.port && a.id === b.id && (a.serial ?? b.serial) === (b.serial ?? a.serial)
}
