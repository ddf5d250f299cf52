/** The disks and network cards of a VM spec (spec.ts). */
import { z } from 'zod'
import {
  DISKS_MAX,
  FORWARDS_MAX,
  IMAGE_BYTES_MAX,
  NAME_LENGTH_MAX,
  NAME_SERVERS_MAX,
  NIC_RULES_MAX,
} from '../../../protocols/limits.ts'
import { interfaceName } from '../../base/config/interface-name.ts'
import { parseForward } from '../forwards.ts'
import { withSizeAlias } from './spec-size.ts'
import { MOUNTS_MAX, pathInside, shortName, subpath, word } from './spec-container.ts'
import { GUEST, hasRules, isOnLink, readNicRule } from '../nic-rules.ts'
import { areTrunks } from '../vlans.ts'
import { BUSES, CARD_MODELS } from './spec-options.ts'

export const plainName = z
  .string()
  .max(NAME_LENGTH_MAX)
  .regex(
    /^[a-z0-9]([a-z0-9-]*[a-z0-9])?$/,
    'a name has only a-z, 0-9 and -, and does not begin or end with -',
  )

export const disk = withSizeAlias(
  'size',
  z.strictObject({
    image: z
      .string()
      .min(1)
      .max(64)
      .optional()
      .describe('name or id of the image the disk starts from; a disk without one starts blank'),
    sizeMiB: z
      .int()
      .min(1)
      .max(IMAGE_BYTES_MAX / 1024 ** 2)
      .optional()
      .describe('size in MiB, or `size` with a unit; the image size when absent'),
    media: z
      .enum(['disk', 'cdrom'])
      .optional()
      .describe(
        'cdrom: a CD-ROM drive with an ISO file that the guest can only read, such as an installer; disk when absent',
      ),
    ejected: z
      .literal(true)
      .optional()
      .describe('the drive of this cdrom is empty, and the guest cannot read the image'),
    bus: z
      .enum(BUSES)
      .optional()
      .describe(
        'scsi is virtio-scsi, and sata needs no virtio driver; virtio when absent, or sata with `os: windows`',
      ),
    slot: z
      .int()
      .min(0)
      .max(DISKS_MAX - 1)
      .optional()
      .describe(
        'number of the disk, which gives it its PCI address and its serial number; its position when absent',
      ),
    volume: plainName.optional().describe('name of the volume that this disk is; it outlives the VM'),
    mount: pathInside.optional().describe('where a container sees the disk'),
    readOnly: z.boolean().optional().describe('a container cannot write to this mount'),
    shares: z
      .array(
        z.strictObject({
          sidecar: shortName.optional().describe('the first container when absent'),
          path: pathInside.describe('where that container sees it'),
          subpath: subpath
            .optional()
            .describe('only this folder of the disk, which is made if it is missing'),
          readOnly: z.boolean().optional().describe('that container cannot write to it'),
        }),
      )
      .max(MOUNTS_MAX)
      .optional()
      .describe('further mounts of the disk, in the container and its sidecars'),
    seed: z
      .literal(false)
      .optional()
      .describe('a new volume stays empty, instead of getting what the image has at its path'),
    sidecar: shortName.optional().describe('the disk is the image of this sidecar'),
    mountable: z
      .literal(true)
      .optional()
      .describe(
        'written by the site: only hosts of the mesh have written its file system, so they may mount it',
      ),
    source: z
      .strictObject({ image: z.string().regex(/^[0-9a-f]{64}$/), bytes: z.int().min(0).max(IMAGE_BYTES_MAX) })
      .optional()
      .describe('written by `vm set`: what `image` meant when the disk was added'),
  }),
)

const ipAddress = z.union([z.ipv4(), z.ipv6()], 'must be an IP address, without a prefix')

/** Whether an address that the schema has already accepted is IPv6. */
export const isIpv6 = (address: string): boolean => address.includes(':')

const ruleEnd = z.union(
  [z.enum(['any', GUEST]), z.ipv4(), z.ipv6(), z.cidrv4(), z.cidrv6()],
  `must be any, ${GUEST}, an address or a subnet`,
)

export const nicRule = z
  .strictObject({
    action: z.enum(['allow', 'deny']).describe('for a connection that it matches'),
    from: ruleEnd.optional().describe('an address or a subnet from which connections come; any when absent'),
    to: ruleEnd.optional().describe('`any`, an address or a subnet, for connections that the guest opens'),
    port: word.optional().describe('`5432`, `8000-8099` or `53/udp`'),
    protocol: z.enum(['tcp', 'udp', 'icmp']).optional().describe('when absent, tcp with a port, else all'),
    icmpType: word.optional().describe('a number, or a name such as `echo-request`'),
  })
  .superRefine((rule, context) => {
    const read = readNicRule(rule)
    if ('why' in read) context.addIssue({ code: 'custom', message: read.why })
  })

export const nic = z.strictObject({
  kind: z
    .enum(['user', 'lan', 'bridge', 'network'])
    .default('user')
    .describe(
      "user: NAT by QEMU; lan: its host's LAN; bridge: a bridge of the host; network: a network that spans sites",
    ),
  byPermission: z
    .literal(true)
    .optional()
    .describe('written for operators of projects: only a host that offers its LAN to the project takes it'),
  model: z
    .enum(CARD_MODELS)
    .optional()
    .describe('e1000e needs no virtio driver; virtio when absent, or e1000e with `os: windows`'),
  network: plainName.optional().describe('network to join, for kind network'),
  rateMbit: z
    .number()
    .min(0.1)
    .max(100_000)
    .optional()
    .describe('limit in Mbit/s in each direction, for kind network'),
  fixedAddress: z.ipv4().optional().describe('its address on the network; any free one when absent'),
  bridge: interfaceName.optional().describe('bridge to join, for kind bridge'),
  vlan: z
    .int()
    .min(1)
    .max(4094)
    .optional()
    .describe('VLAN of the bridge that the NIC is in; without it, untagged'),
  trunks: z
    .preprocess(
      (value) => (Array.isArray(value) || typeof value === 'number' ? String(value) : value),
      z.string().max(256).refine(areTrunks, 'write VLANs from 1 to 4094, such as 10;20-29'),
    )
    .optional()
    .describe('further VLANs of the bridge, which the guest gets with their tags: `10;20-29`'),
  mac: z
    .string()
    .toLowerCase()
    .regex(/^([0-9a-f]{2}:){5}[0-9a-f]{2}$/, 'a MAC address is six pairs of hex digits')
    .optional()
    .describe('MAC address; made from the VM id when absent'),
  forwards: z
    .array(
      z
        .string()
        .max(64)
        .refine(
          (text) => parseForward(text) !== undefined,
          'must be [ADDRESS:]PORT:GUEST-PORT, optionally with /udp; ADDRESS is IPv4',
        ),
    )
    .max(FORWARDS_MAX)
    .optional()
    .describe('ports of the host that lead to the guest, for kind user: `8022:22`, `127.0.0.1:8080:80`'),
  address: z
    .union([z.cidrv4(), z.cidrv6()], 'must be an address with its prefix: 192.0.2.10/24 or 2001:db8::10/64')
    .optional()
    .describe(
      'fixed address that cloud-init gives the NIC, with its prefix: `192.0.2.10/24`; without it, DHCP',
    ),
  gateway: ipAddress.optional().describe('default gateway for `address`, of the same family'),
  address6: z
    .cidrv6('must be an IPv6 address with its prefix: 2001:db8::10/64')
    .optional()
    .describe('fixed IPv6 address besides `address`: `2001:db8::10/64`'),
  gateway6: z.ipv6('must be an IPv6 address').optional().describe('default gateway for `address6`'),
  nameServers: z
    .array(ipAddress)
    .max(NAME_SERVERS_MAX)
    .optional()
    .describe('DNS servers, for a fixed address'),
  rules: z
    .array(nicRule)
    .max(NIC_RULES_MAX)
    .optional()
    .overwrite((rules) => (rules?.length === 0 ? undefined : rules))
    .describe('firewall rules, for kinds bridge and lan; the first that matches a connection decides'),
  default: z
    .enum(['allow', 'deny'])
    .optional()
    .overwrite((action) => (action === 'allow' ? undefined : action))
    .describe('for a connection to the guest that no rule matches; allow when absent'),
})

type Refuse = (path: (string | number)[], message: string) => void

/** Runs the checks of a disk that involve more than one key. */
export function checkDisk({ image, sizeMiB, media, volume }: z.infer<typeof disk>, refuse: Refuse): void {
  if (media === 'cdrom' && volume !== undefined) refuse(['volume'], 'a cdrom is no volume')
  if (media === 'cdrom' && image === undefined) refuse(['image'], 'a cdrom needs an image')
  if (media === 'cdrom' && sizeMiB !== undefined) refuse(['sizeMiB'], 'a cdrom is as large as its image')
  if (image === undefined && sizeMiB === undefined && volume === undefined)
    refuse(['sizeMiB'], 'a disk without an image needs a size')
}

/** Runs the checks of a NIC that involve more than one key. */
export function checkNic(card: z.infer<typeof nic>, refuse: Refuse): void {
  const { kind, bridge, mac, vlan, forwards } = card
  if (kind === 'bridge' && bridge === undefined)
    refuse(['bridge'], 'a nic of kind bridge needs the name of a bridge')
  if (kind !== 'bridge' && bridge !== undefined) refuse(['bridge'], 'only a nic of kind bridge has a bridge')
  if (kind !== 'bridge' && (vlan ?? card.trunks) !== undefined)
    refuse(['vlan'], 'only a nic of kind bridge has a VLAN')
  if (isOnLink(card) && forwards !== undefined)
    refuse(
      ['forwards'],
      'only a nic of kind user forwards ports: a guest on a bridge or the LAN has an address of its own',
    )
  if (hasRules(card) && !isOnLink(card))
    refuse(['rules'], 'only a nic of kind bridge or lan has rules; a network has `godwit network rule`')
  if (hasRules(card) && card.trunks !== undefined)
    refuse(['rules'], 'the tagged frames of trunks cannot be filtered')
  checkNetwork(card, refuse)
  checkAddresses(card, refuse)
  if (mac === undefined) return
  // The lowest bit of the first octet marks a multicast address.
  if (Number.parseInt(mac.slice(0, 2), 16) % 2 === 1) refuse(['mac'], 'a nic cannot have a multicast address')
  // QEMU reads zeros as "no address", and gives every guest of the host the same one.
  if (mac === '00:00:00:00:00:00') refuse(['mac'], 'leave mac out to have an address made')
}

function checkNetwork(card: z.infer<typeof nic>, refuse: Refuse): void {
  if (card.kind !== 'network') {
    for (const key of ['network', 'rateMbit', 'fixedAddress'] as const)
      if (card[key] !== undefined)
        refuse([key], `only a nic of kind network has ${key}: add \`kind: network\``)
    return
  }
  if (card.network === undefined) refuse(['network'], 'a nic of kind network needs the name of a network')
  if (card.forwards !== undefined) refuse(['forwards'], 'on a network, `godwit network publish` opens a port')
  for (const key of ['address', 'address6'] as const)
    if (card[key] !== undefined)
      refuse([key], 'the network gives the NIC its address; `fixedAddress` chooses one')
}

function checkAddresses(card: z.infer<typeof nic>, refuse: Refuse): void {
  const { kind, address, address6, gateway, gateway6, nameServers } = card
  const isFixed = (address ?? address6) !== undefined
  if (kind === 'user' && isFixed)
    refuse([address === undefined ? 'address6' : 'address'], 'a nic of kind user gets its address from QEMU')
  if (address === undefined && gateway !== undefined)
    refuse(['gateway'], 'only a fixed address has a gateway')
  if (address !== undefined && gateway !== undefined && isIpv6(address) !== isIpv6(gateway))
    refuse(['gateway'], `must be an ${isIpv6(address) ? 'IPv6' : 'IPv4'} address, as ${address} is`)
  if (address6 === undefined && gateway6 !== undefined) refuse(['gateway6'], 'only address6 has this gateway')
  if (!isFixed && nameServers !== undefined) refuse(['nameServers'], 'only a fixed address has name servers')
}
