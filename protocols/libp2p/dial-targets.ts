/** Which addresses of a peer one dial tries, and in which order. */
import { multiaddr, type Multiaddr } from '@multiformats/multiaddr'
import type { PeerId } from '../ids.ts'
import { isRelayed } from './relay.ts'

/** As many as a peer may publish (node/cluster/peers/self-report.ts). The last begins after 4 s of DIAL_MS_MAX. */
const DIRECT_DIALS_MAX = 16
/** A peer has two relays, and may have changed them recently. */
const RELAYED_DIALS_MAX = 4

export type DialTargets = { readonly direct: Multiaddr[]; readonly relayed: Multiaddr[] }

/** `addresses`: the most reliable first; `goodAddress`: where the peer answered last, which goes before all others. */
export function dialTargets(
  { peer, self }: { readonly peer: PeerId; readonly self: PeerId },
  addresses: readonly string[],
  goodAddress: string | undefined,
): DialTargets {
  const all = [...new Set(addresses.map((each) => withPeer(each, peer)))].toSorted(
    (a, b) => Number(b === goodAddress) - Number(a === goodAddress),
  )
  const direct = all.filter((each) => !isRelayed(each))
  // Without circuits through this peer, which cannot dial itself.
  const relayed = all.filter((each) => isRelayed(each) && !each.includes(self))
  return {
    direct: direct.slice(0, DIRECT_DIALS_MAX).flatMap(parsed),
    relayed: relayed.slice(0, RELAYED_DIALS_MAX).flatMap(parsed),
  }
}

const withPeer = (address: string, peer: PeerId): string =>
  address.includes('/p2p/') ? address : `${address}/p2p/${peer}`

/** Empty for a malformed address. */
function parsed(address: string): Multiaddr[] {
  try {
    return [multiaddr(address)]
  } catch {
    return []
  }
}
