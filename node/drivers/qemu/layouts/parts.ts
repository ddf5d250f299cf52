/** Builds the host-side block and network backends that all machine layouts share. The guest does not see them. */
import { join } from 'node:path'
import { NETWORK_MTU } from '../../../../protocols/networks.ts'
import { queueDescriptors } from '../../network/taps.ts'
import { forwardsOf } from '../../../vm/forwards.ts'
import type { DiskFile, FileAccess, MachinePaths, OpenedFile, QemuMachine } from '../machine.ts'

/**
 * The NBD timeouts for a base that is read from a socket until its file is complete (../disks/files/base-files.ts).
 * When the serving process ends the peer starts a new process, but the peer itself may be down for days. A failed read
 * would harm the guest, so reads wait for up to a year.
 */
const SERVED_SECONDS = { 'open-timeout': 10, 'reconnect-delay': 365 * 24 * 3_600 }
/** The timeouts for a base whose image is still being downloaded. Its guest is paused when a read fails, and repeats it. */
const EARLY_SECONDS = { ...SERVED_SECONDS, 'reconnect-delay': 5 }

/**
 * The error policy of disks: a failed request pauses the guest, and is retried when the guest resumes. A synchronous
 * copy needs that. The policy is invisible to the guest.
 */
export const ON_ERROR = 'werror=stop,rerror=stop'

export const INPUT_USB = 'qemu-xhci,id=input-usb,bus=pcie.0,addr=d'

/** Escapes a QEMU option value by doubling its commas, since a single comma ends the value. */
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
  const timeouts = served.mode === 'early' ? EARLY_SECONDS : SERVED_SECONDS
  return ['-blockdev', JSON.stringify({ ...base, ...timeouts }), ...own]
}

/** Returns the options of the file node under the block node `name`. */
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

/**
 * Returns the read-only backing nodes of an overlay.
 * @param files The frozen overlays, followed by the raw base.
 */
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
 * The qcow2 L2 cache settings. The cache can hold the tables of 2 TiB, and QEMU allocates only what a disk needs. The
 * default covers 256 GiB, beyond which most requests must read a table. Entries are small because a flush writes each
 * changed entry, which by default is a whole table of 128 KiB.
 */
const L2_CACHE = { 'l2-cache-size': 256 * 1024 ** 2, 'l2-cache-entry-size': 4_096 }

/**
 * Returns the options of a writable disk node. The guest's TRIM and writes of zeros punch holes into the file, so that
 * it takes only the space of its data.
 */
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

/** Returns the QEMU arguments for the read-only block node of the NoCloud seed. */
export function cidataBlock(path: string): string[] {
  const file = { driver: 'file', 'node-name': 'cidata-file', filename: path, 'read-only': true }
  const node = { driver: 'raw', 'node-name': 'cidata', 'read-only': true, file }
  return ['-blockdev', JSON.stringify(node)]
}

type Nic = QemuMachine['spec']['nics'][number]

/**
 * Returns the bridge helper option that sets a VLAN on a host without Perl. QEMU appends its usual helper arguments and
 * runs the command in a shell, so $PPID is QEMU.
 */
const vlanHelper = (vlan: number): string =>
  `,helper=${escaped(`sh '${join(import.meta.dirname, '../bridge-vlan.sh')}' $PPID 'del vid 1:add vid ${vlan} pvid untagged'`)}`

/**
 * Returns the MTU option for a NIC on a Godwit network. The guest's driver applies this MTU even if the DHCP client
 * ignores the MTU option.
 */
export const cardOptions = ({ kind }: Nic): string => (kind === 'network' ? `,host_mtu=${NETWORK_MTU}` : '')

export function netdev(
  { kind, bridge, forwards, vlan }: Nic,
  index: number,
  { taps }: Pick<MachinePaths, 'taps'> = {},
  layout = 1,
  queues = 1,
): string[] {
  if (kind === 'network' || kind === 'lan' || (kind === 'bridge' && taps !== undefined)) {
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

/**
 * Gives each user-mode NIC after the first its own subnets. By default every such NIC gets 10.0.2.15, so the guest
 * would send all replies through its first NIC.
 */
const ownSubnets = (index: number): string =>
  index === 0 ? '' : `,net=10.0.${2 + index}.0/24,ipv6-prefix=fec0:0:0:${index}::,ipv6-prefixlen=64`
