/** Chooses the ingress host of a network, the address at which clients reach it, and its free ports. */
import type { PeerId } from '../../../protocols/ids.ts'
import { IPV4, overlaps } from '../../../protocols/ipv4.ts'
import { refuse } from '../../../protocols/outcome.ts'
import { isLoopback } from '../../base/config/loopback.ts'
import { overlapsOf, PRIVATE } from '../../drivers/network/subnets.ts'
import { isPort, portsOf } from '../../state/network-entries.ts'
import { type MeshNetwork, networksOf } from '../../state/networks.ts'
import { findAwakePeer } from '../../toolkit/lookup.ts'
import { parseForward } from '../../vm/forwards.ts'
import { specOf } from '../../vm/spec/stored-spec.ts'
import { currentNetwork, reaches } from './changes.ts'
import type { Context, Handlers } from './context.ts'

/** WireGuard's default port. Each network takes the next free port from here on. */
const LAPTOP_PORT = 51_820
const DIRECT_ADDRESS = /^\/(?:ip|dns)[46]?\/([\w.:-]+)\/tcp\/\d+(?:\/p2p\/\w+)?$/

export const ENTRY_HOSTS = {
  *'network.entrance'(context, { params: { network, wanted } }) {
    const { agreement, config, ports, vms } = context
    const { peer, peerName: host } = config.identity
    const { entries, id, subnet } = yield* currentNetwork(context, network)
    const interfaces = ports.host.addresses() ?? {}
    const [lan] = overlapsOf(subnet, interfaces)
    if (lan !== undefined) refuse({ code: 'SUBNET_IN_USE', subnet, host, ...lan })
    // The forwarded ports of stopped VMs count as used, because those VMs need them when they start.
    const forwards = vms.grants().flatMap((vm) => specOf(vm).nics.flatMap((nic) => nic.forwards ?? []))
    const used = [
      ...ports.host.listeners(),
      ...(config.ownPorts ?? []).flatMap(({ port, protocol, last = port }) =>
        Array.from({ length: last - port + 1 }, (_, at) => ({ protocol, port: port + at })),
      ),
      ...forwards.flatMap((text) => parseForward(text) ?? []),
    ]
    if (wanted !== undefined && used.some((each) => isPort(each, wanted)))
      refuse({ code: 'PORT_IN_USE', host, ...wanted })
    const taken = [...used, ...networksOf(agreement.mesh.state).flatMap((each) => portsOf(each, peer))]
    const free = { protocol: 'udp', port: LAPTOP_PORT }
    while (taken.some((each) => isPort(each, free))) free.port++
    const own = Object.values(interfaces)
      .flat()
      .map((each) => each.replace(/\/.*/, ''))
      .filter((each) => IPV4.test(each) && !isLocal(each))
    return {
      key: ports.routers.laptopKey(id),
      laptopPort: entries?.[peer]?.laptops?.port ?? free.port,
      lanAddress: own.find(isPrivate) ?? own[0],
    }
  },
} satisfies Handlers

/**
 * Resolves the name of an ingress host, which defaults to this host.
 * @throws GodwitError NOT_FOUND, or HOST_ASLEEP, upon which the command wakes the host.
 */
export const entryHost = (
  context: Context,
  network: MeshNetwork,
  typed = context.config.identity.peer,
): PeerId => findAwakePeer(context, typed, `network ${network.name}`).id

/**
 * Chooses the host to which laptops connect. It prefers a host with a public address, then a host that already serves
 * laptops, and then this host.
 */
export function hostForLaptops(context: Context, network: MeshNetwork): PeerId {
  const self = context.config.identity.peer
  const score = (peer: PeerId): number =>
    4 * Number(endpointOf(context, peer).isPublic) +
    2 * Number(network.entries?.[peer]?.laptops !== undefined) +
    Number(peer === self)
  return Object.values(context.agreement.mesh.state.peers)
    .filter(({ draining, id, sleep }) => !draining && !sleep && reaches(context, id))
    .reduce((best, { id }) => (score(id) > score(best) ? id : best), self)
}

/** Returns the address at which clients reach a host, chosen from the addresses at which other peers dial it. */
export function endpointOf({ agreement }: Context, peer: PeerId): { hostAddress: string; isPublic: boolean } {
  const { addresses = [], name = '' } = agreement.mesh.state.peers[peer] ?? {}
  const direct = addresses
    .flatMap((each) => DIRECT_ADDRESS.exec(each)?.[1] ?? [])
    .filter((each) => !isLocal(each))
    // IPv4 comes first, because many laptops have no IPv6.
    .sort((a, b) => Number(a.includes(':')) - Number(b.includes(':')))
  const open = direct.find((each) => !isPrivate(each))
  return { hostAddress: open ?? direct[0] ?? name, isPublic: open !== undefined }
}

const isLocal = (address: string): boolean => isLoopback(address) || /^(169\.254\.|fe80:)/.test(address)

const isPrivate = (address: string): boolean =>
  IPV4.test(address) ? PRIVATE.some((each) => overlaps(each, address)) : /^f[cd]\w\w:/.test(address)
