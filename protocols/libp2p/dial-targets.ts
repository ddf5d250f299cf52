/** Chooses which addresses of a peer one dial tries, and in which order. */
import { multiaddr, type Multiaddr } from '@multiformats/multiaddr'
import type { PeerId } from '../ids.ts'
import { isRelayed } from './relay.ts'

/**
 * The most direct addresses in one dial, as many as a peer may publish (node/cluster/peers/self-report.ts). The last
 * address is tried 4 s into DIAL_MS_MAX.
 */
const DIRECT_DIALS_MAX = 16
/** The most relayed addresses in one dial. A peer has two relays, and may have changed them recently. */
const RELAYED_DIALS_MAX = 4

export type DialTargets = { readonly direct: Multiaddr[]; readonly relayed: Multiaddr[] }

/**
 * Returns the addresses to dial. `addresses` lists the most reliable first, but `goodAddress`, where the peer answered
 * last, goes before all others.
 */
export function dialTargets(
  { peer, self }: { readonly peer: PeerId; readonly self: PeerId },
  addresses: readonly string[],
  goodAddress: string | undefined,
): DialTargets {
  const all = [...new Set(addresses.map((each) => withPeer(each, peer)))].toSorted(
    (a, b) => Number(b === goodAddress) - Number(a === goodAddress),
  )
  const direct = all.filter((each) => !isRelayed(each))
  // Circuits through this peer are left out, because it cannot dial itself.
  const relayed = all.filter((each) => isRelayed(each) && !each.includes(self))
  return {
    direct: direct.slice(0, DIRECT_DIALS_MAX).flatMap(parsed),
    relayed: relayed.slice(0, RELAYED_DIALS_MAX).flatMap(parsed),
  }
}

const withPeer = (address: string, peer: PeerId): string =>
  address.includes('/p2p/') ? address : `${address}/p2p/${peer}`

/** Parses an address into a list with one multiaddr, or an empty list if the address is malformed. */
function parsed(address: string): Multiaddr[] {
  try {
    return [multiaddr(address)]
  } catch {
    return []
  }
}
