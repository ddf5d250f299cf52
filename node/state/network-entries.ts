/**
 * The ingress of a network, as the mesh's log stores it. A host is an entry (an ingress host) as long as it has a
 * published port, a laptop, or the route from its LAN.
 */
import { PROTECTED_SITES } from '../../protocols/features.ts'
import { name, type PeerId, siteId, vmId } from '../../protocols/ids.ts'
import { ENTRY_HOSTS_MAX, LAPTOPS_MAX, PUBLISHED_PORTS_MAX } from '../../protocols/limits.ts'
import { ipv4, portNumber, serial } from '../../protocols/networks.ts'
import { dictionary, list, matching, type Of, oneOf, optional, record, since } from '../../protocols/shape.ts'

export const WIREGUARD_KEY = /^[A-Za-z0-9+/]{42}[AEIMQUYcgkosw048]=$/

export const heldFields = { address: ipv4, serial }
export type Held = { address: string; serial: number }
export const hostPortFields = { protocol: oneOf('tcp', 'udp'), port: portNumber }
/** A published port. `name` is the name of the target service or, with `vm`, the VM's name when the port was published. */
export const entryPort = record({
  ...hostPortFields,
  name,
  vm: optional(vmId),
  targetPort: portNumber,
  /** The lost site in whose place `site recover` has opened the port. */
  standsFor: since(PROTECTED_SITES, optional(siteId)),
})
export type EntryPort = Of<typeof entryPort>
export const laptop = record({ name, key: matching(WIREGUARD_KEY, 'a WireGuard key'), ...heldFields })

export const entry = record({
  ...heldFields,
  /** Set if the host routes its LAN into the network. `via` is the host's address in that LAN. */
  lan: optional(record({ via: optional(ipv4) })),
  ports: list(entryPort, PUBLISHED_PORTS_MAX),
  /**
   * The laptops that connect through this host. `port` is the host's UDP port, which their WireGuard configuration
   * files name.
   */
  laptops: optional(record({ port: portNumber, all: list(laptop, LAPTOPS_MAX) })),
})
export type Entry = Of<typeof entry>
/** The ingress of a network, by the id of each ingress host. */
export const entries = dictionary(entry, ENTRY_HOSTS_MAX)

type Network = { readonly entries?: Readonly<Record<PeerId, Entry>> | undefined }

export const entriesOf = (network: Network): (Entry & { host: PeerId })[] =>
  Object.entries(network.entries ?? {}).map(([host, each]) => ({ ...each, host }))

export const laptopsOf = (network: Network): (Of<typeof laptop> & { host: PeerId })[] =>
  entriesOf(network).flatMap(({ host, laptops }) => (laptops?.all ?? []).map((each) => ({ ...each, host })))

type HostPort = { readonly protocol: string; readonly port: number }

/** Returns the ports of the host that the network's ingress uses. */
export function portsOf(network: Network, host: PeerId): HostPort[] {
  const { laptops, ports = [] } = network.entries?.[host] ?? {}
  return laptops === undefined ? ports : [...ports, { protocol: 'udp', port: laptops.port }]
}

export const isPort = (one: HostPort, other: HostPort): boolean =>
  one.protocol === other.protocol && one.port === other.port
