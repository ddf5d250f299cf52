/** Finds the candidate endpoints of a tunnel: the addresses of the other host, and the hosts that could relay. */
import type { PeerId } from '../../../../protocols/ids.ts'
import type { MeshState } from '../../../state/mesh.ts'

const HOST = /^\/(?:ip[46]|dns[46]?)\/([^/]+)\//
const isCircuit = (address: string): boolean => address.includes('/p2p-circuit')

/**
 * Returns a peer's IP addresses and host names, formatted for appending `:port`.
 * @param connected The address of the peers' own connection, which is correct even while the log is stale.
 */
export function hostsOf(addresses: readonly string[], connected: string | undefined): string[] {
  const announced = addresses
    .flatMap((address) => (isCircuit(address) ? [] : (HOST.exec(address)?.[1] ?? [])))
    .filter((host) => !/^(127\.|169\.254\.|::1$|fe80:)/.test(host))
  return [...new Set([connected ?? '', ...announced])]
    .filter((host) => /^[\w:][\w.:-]{0,252}$/.test(host))
    .map((host) => (host.includes(':') ? `[${host}]` : host))
}

export type Relay = { readonly peer: PeerId; readonly isMetered: boolean }

/**
 * Returns the hosts that can relay because other hosts can dial them. The nearest come first, and hosts of metered
 * sites last.
 */
export function relaysOf(
  peers: MeshState['peers'],
  isUsable: (peer: PeerId) => boolean,
  rttMs: (peer: PeerId) => number | undefined,
): Relay[] {
  const all = Object.values(peers)
  const meteredSites = new Set(all.filter(({ metered }) => metered).map(({ site }) => site))
  const distance = ({ peer }: Relay): number => rttMs(peer) ?? Number.MAX_SAFE_INTEGER
  return all
    .filter(({ id, addresses, sleep }) => sleep === undefined && !addresses.some(isCircuit) && isUsable(id))
    .map(({ id, site }) => ({ peer: id, isMetered: meteredSites.has(site) }))
    .toSorted((a, b) => Number(a.isMetered) - Number(b.isMetered) || distance(a) - distance(b))
}

/**
 * Returns the relays that a negotiation round tries. A working relay is replaced only if it is metered, and only by an
 * unmetered relay.
 */
export function relaysToTry(relays: readonly Relay[], working: PeerId | undefined, turn: number): PeerId[] {
  const isMetered = relays.some((each) => each.peer === working && each.isMetered)
  const others = relays.filter((each) => working === undefined || (isMetered && !each.isMetered))
  const peers = [...others.map(({ peer }) => peer), ...(working === undefined ? [] : [working])]
  const first = turn % peers.length
  return [...peers.slice(first), ...peers.slice(0, first)]
}
