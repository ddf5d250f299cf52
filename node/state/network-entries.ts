/** The ways into a network, as the mesh's log keeps them. An entry host is one as long as it has a port, a laptop or its LAN's route. */
import { name, type PeerId, vmId } from '../../protocols/ids.ts'
import { ENTRY_HOSTS_MAX, LAPTOPS_MAX, PUBLISHED_PORTS_MAX } from '../../protocols/limits.ts'
import { ipv4, portNumber, serial } from '../../protocols/networks.ts'
import { dictionary, list, matching, type Of, oneOf, optional, record } from '../../protocols/shape.ts'

export const WIREGUARD_KEY = /^[A-Za-z0-9+/]{42}[AEIMQUYcgkosw048]=$/

export const heldFields = { address: ipv4, serial }
export type Held = { address: string; serial: number }
export const hostPortFields = { protocol: oneOf('tcp', 'udp'), port: portNumber }
/** `name`: of the service, or with `vm` the name that the VM had then. */
export const entryPort = record({ ...hostPortFields, name, vm: optional(vmId), targetPort: portNumber })
export type EntryPort = Of<typeof entryPort>
export const laptop = record({ name, key: matching(WIREGUARD_KEY, 'a WireGuard key'), ...heldFields })

const entry = record({
  ...heldFields,
  /** If its LAN comes in here. `via`: its address there. */
  lan: optional(record({ via: optional(ipv4) })),
  ports: list(entryPort, PUBLISHED_PORTS_MAX),
  /** `port`: the host's UDP port, which is in their files. */
  laptops: optional(record({ port: portNumber, all: list(laptop, LAPTOPS_MAX) })),
})
export type Entry = Of<typeof entry>
/** By host. */
export const entries = dictionary(entry, ENTRY_HOSTS_MAX)

type Network = { readonly entries?: Readonly<Record<PeerId, Entry>> | undefined }

export const entriesOf = (network: Network): (Entry & { host: PeerId })[] =>
  Object.entries(network.entries ?? {}).map(([host, each]) => ({ ...each, host }))

export const laptopsOf = (network: Network): (Of<typeof laptop> & { host: PeerId })[] =>
  entriesOf(network).flatMap(({ host, laptops }) => (laptops?.all ?? []).map((each) => ({ ...each, host })))

type HostPort = { readonly protocol: string; readonly port: number }

/** The ports of the host that the network takes. */
export function portsOf(network: Network, host: PeerId): HostPort[] {
  const { laptops, ports = [] } = network.entries?.[host] ?? {}
  return laptops === undefined ? ports : [...ports, { protocol: 'udp', port: laptops.port }]
}

export const isPort = (one: HostPort, other: HostPort): boolean =>
  one.protocol === other.protocol && one.port === other.port
