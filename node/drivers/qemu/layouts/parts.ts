/** What the machine layouts share: files and networks of the host, which the guest does not see. */
import { join } from 'node:path'
import { NETWORK_MTU } from '../../../../protocols/networks.ts'
import { queueDescriptors } from '../../network/taps.ts'
import { forwardsOf } from '../../../vm/forwards.ts'
import type { DiskFile, FileAccess, MachinePaths, OpenedFile, QemuMachine } from '../machine.ts'

/**
 * How long reads wait for the process that serves a base (../disks/files/base-files.ts): when it ends, the peer starts another one, and the
 * peer itself may be down for days. A read that fails would damage what the guest is doing, so they wait for a year.
 */
const SERVED_SECONDS = { 'open-timeout': 10, 'reconnect-delay': 365 * 24 * 3_600 }

/** A request that fails pauses the guest, and is repeated when it goes on. A synchronous copy needs that. The guest sees no difference. */
export const ON_ERROR = 'werror=stop,rerror=stop'

export const INPUT_USB = 'qemu-xhci,id=input-usb,bus=pcie.0,addr=d'

/** QEMU ends a value at a comma; a doubled comma stands for one. */
export const escaped = (value: string): string => value.replaceAll(',', ',,')

export function firmwareBlocks({ firmware }: MachinePaths): string[] {
  if (firmware === undefined) return []
  const code = { driver: 'file', 'node-name': 'firmware0', filename: firmware.code, 'read-only': true }
  const variables = { driver: 'file', 'node-name': 'firmware1', filename: firmware.variables }
  return ['-blockdev', JSON.stringify(code), '-blockdev', JSON.stringify(variables)]
}

export function diskBlock(disk: DiskFile, index: number): string[] {
  const { format, served, under = [] } = disk
  const backing = served === undefined ? backingNode(under) : `disk${index}-served`
  const own = ['-blockdev', JSON.stringify(diskNode(format, index, fileNode(`disk${index}`, disk), backing))]
  if (served === undefined) return own
  const server = { type: 'unix', path: served.socket }
  const base = { driver: 'nbd', 'node-name': `disk${index}-served`, 'read-only': true, server }
  return ['-blockdev', JSON.stringify({ ...base, ...SERVED_SECONDS }), ...own]
}

/** The file under the node of this name. */
export const fileNode = (name: string, file: OpenedFile): object => ({
  driver: 'file',
  'node-name': `${name}-file`,
  filename: file.path,
  discard: 'unmap',
  ...accessOptions(file),
})

const accessOptions = ({ hasRing, isDirect }: FileAccess): object => ({
  ...(isDirect === true && { cache: { direct: true } }),
  ...(hasRing === true && { aio: 'io_uring' }),
})

/** The nodes under an overlay, which QEMU only reads. @param files Frozen overlays, and the raw base last. */
export function backingNode([file, ...below]: readonly OpenedFile[]): object | undefined {
  if (file === undefined) return undefined
  const backing = backingNode(below)
  return {
    ...(file.path.endsWith('.qcow2') ? { driver: 'qcow2', ...L2_CACHE } : { driver: 'raw' }),
    'read-only': true,
    file: { driver: 'file', filename: file.path, ...accessOptions(file) },
    ...(backing && { backing }),
  }
}

/**
 * The cache has room for the tables of 2 TiB. QEMU takes only what a disk needs; by default it stops at 256 GiB, and then reads a table for
 * most requests. A flush writes each entry of the cache that has changed, and by default an entry is a whole table of 128 KiB.
 */
const L2_CACHE = { 'l2-cache-size': 256 * 1024 ** 2, 'l2-cache-entry-size': 4_096 }

/** The guest's TRIM and blocks of zeros punch holes into the file, so that it takes only the space of its data. */
export const overlayNode = (
  name: string,
  file: string | object,
  format: DiskFile['format'] = 'qcow2',
): object => ({
  driver: format,
  'node-name': name,
  discard: 'unmap',
  'detect-zeroes': 'unmap',
  ...(format === 'qcow2' && L2_CACHE),
  file,
})

export const diskNode = (
  format: DiskFile['format'],
  index: number,
  file: string | object,
  backing?: string | object,
): object => ({
  ...overlayNode(`disk${index}`, file, format),
  ...(backing !== undefined && { backing }),
})

/** The NoCloud seed, which the guest may only read. */
export function cidataBlock(path: string): string[] {
  const file = { driver: 'file', 'node-name': 'cidata-file', filename: path, 'read-only': true }
  const node = { driver: 'raw', 'node-name': 'cidata', 'read-only': true, file }
  return ['-blockdev', JSON.stringify(node)]
}

type Nic = QemuMachine['spec']['nics'][number]

/** For a host without Perl. QEMU appends the options of its own helper, and runs the line in a shell, whose parent is QEMU. */
const vlanHelper = (vlan: number): string =>
  `,helper=${escaped(`sh '${join(import.meta.dirname, '../bridge-vlan.sh')}' $PPID 'del vid 1:add vid ${vlan} pvid untagged'`)}`

/** The driver in the guest takes this MTU, also if its DHCP client ignores the option. */
export const cardOptions = ({ kind }: Nic): string => (kind === 'network' ? `,host_mtu=${NETWORK_MTU}` : '')

export function netdev(
  { kind, bridge, forwards, vlan }: Nic,
  index: number,
  { taps }: Pick<MachinePaths, 'taps'> = {},
  layout = 1,
  queues = 1,
): string[] {
  if (kind === 'network' || (kind === 'bridge' && taps !== undefined)) {
    const descriptors = `${queues > 1 ? 'fds' : 'fd'}=${queueDescriptors(index, queues).join(':')}`
    return ['-netdev', `tap,id=net${index},${descriptors}${taps?.hasVhost === true ? ',vhost=on' : ''}`]
  }
  const ports = forwardsOf([{ forwards }]).map(
    ({ protocol, address, port, guestPort }) => `,hostfwd=${protocol}:${address}:${port}-:${guestPort}`,
  )
  // vmSpec guarantees that a nic of kind bridge has a bridge.
  const joined = `bridge,br=${escaped(bridge ?? '')}${vlan === undefined ? '' : vlanHelper(vlan)}`
  const backend = kind === 'user' ? 'user' : joined
  return [
    '-netdev',
    `${backend},id=net${index}${kind === 'user' && layout >= 3 ? ownSubnets(index) : ''}${ports.join('')}`,
  ]
}

/** QEMU gives every user card 10.0.2.15, so that a guest would answer through its first card what has reached another. */
const ownSubnets = (index: number): string =>
  index === 0 ? '' : `,net=10.0.${2 + index}.0/24,ipv6-prefix=fec0:0:0:${index}::,ipv6-prefixlen=64`
