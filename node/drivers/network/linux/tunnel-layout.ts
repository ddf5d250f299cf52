/**
 * Computes the addresses inside the tunnels, and the WireGuard settings for each host. A host has one number, from
 * which it gets an address for each use. These addresses cannot clash with guests', because 240.0.0.0/4 is reserved.
 */
import { hash } from 'node:crypto'
import type { PeerId } from '../../../../protocols/ids.ts'
import { numberOf, printAddress } from '../../../../protocols/ipv4.ts'
import type { TunnelPath } from '../../../../protocols/tunnel/messages.ts'
import type { TunnelPlan } from '../tunnel-devices.ts'

/**
 * The first octet of a host's address for each use. `guests` is for VXLAN on any path. `direct`, `relayed` and `mesh`
 * are for the probes of those paths. `transit` is for the ciphertext that a relay forwards.
 */
export const OCTETS = { guests: 240, direct: 241, relayed: 242, mesh: 243, transit: 244 } as const
export const VXLAN = { port: 4789, bytes: 50 }
/** The UDP port of the relayed path's WireGuard device, inside the tunnels' namespace. */
export const RELAYED_PORT = 4715
/** The keepalive interval is below the 30 s for which most NATs remember a flow. */
const KEEPALIVE_SECONDS = 25

/** The count of host numbers: all addresses of a /8 except the first and the last. */
const NUMBERS = 2 ** 24 - 2
export const hashed = (id: string): number => 1 + (hash('sha256', id, 'buffer').readUInt32BE() % NUMBERS)

export class Numbering {
  /**
   * The concatenated ids of the hosts whose hash collided, so that they got another number for their tunnel addresses.
   * While this text is unchanged, no host's number has changed.
   */
  readonly displaced: string = ''
  readonly #numbers = new Map<PeerId, number>()
  readonly #peers = new Map<number, PeerId>()

  constructor(peers: readonly PeerId[]) {
    for (const peer of [...new Set(peers)].toSorted()) {
      let number = hashed(peer)
      for (; this.#peers.has(number); number = 1 + (number % NUMBERS)) this.displaced += peer
      this.#numbers.set(peer, number)
      this.#peers.set(number, peer)
    }
  }

  addressOf(peer: PeerId, use: keyof typeof OCTETS): string {
    return printAddress(OCTETS[use] * 2 ** 24 + (this.#numbers.get(peer) ?? hashed(peer)))
  }

  peerAt(address: string): PeerId | undefined {
    return this.#peers.get(numberOf(address) % 2 ** 24)
  }
}

/** Returns the MAC address of the VXLAN device `vx` on the host with this tunnel address. */
export const macOf = (address: string): string =>
  ['02:67', ...address.split('.').map((octet) => Number(octet).toString(16).padStart(2, '0'))].join(':')

export type WireguardPeer = {
  readonly session: number
  /** WireGuard's allowed IPs, sorted and separated by commas. */
  readonly allowed: string
  readonly keepalive: number
  readonly endpoint?: string | undefined
}

/**
 * Returns the WireGuard peers of a path, by public key. A relay may forward only from `transit` addresses, so it cannot
 * impersonate the guests of another host.
 */
export function wireguardPeers(
  path: TunnelPath,
  plans: readonly TunnelPlan[],
  numbering: Numbering,
  loopbackOf: (peer: PeerId) => string | undefined,
): Map<string, WireguardPeer> {
  const behind = Map.groupBy(path === 'direct' ? plans : [], ({ peer, relay }) => relay ?? peer)
  const peers = new Map<string, WireguardPeer>()
  for (const { peer, key, carries, sessions, ...plan } of plans) {
    if (key === undefined || (!carries && path !== 'direct')) continue
    const addresses = [
      numbering.addressOf(peer, path),
      ...(carries ? [numbering.addressOf(peer, 'guests')] : []),
      ...(behind.get(peer) ?? []).map((each) => numbering.addressOf(each.peer, 'transit')),
    ]
    const relayed = `${numbering.addressOf(peer, 'transit')}:${RELAYED_PORT}`
    peers.set(key, {
      session: sessions[path],
      allowed: addresses
        .map((each) => `${each}/32`)
        .toSorted()
        .join(),
      keepalive: path === 'direct' && plan.path === 'direct' ? KEEPALIVE_SECONDS : 0,
      endpoint: { direct: plan.endpoint, relayed, mesh: loopbackOf(peer) }[path],
    })
  }
  return peers
}

/**
 * Returns the arguments for `wg set`. Unchanged settings are left out, because WireGuard may have learnt a better
 * endpoint.
 */
export function wireguardChanges(
  before: ReadonlyMap<string, WireguardPeer>,
  after: ReadonlyMap<string, WireguardPeer>,
): string[] {
  const isKept = (key: string): boolean => before.get(key)?.session === after.get(key)?.session
  const words = [...before.keys()].flatMap((key) => (isKept(key) ? [] : ['peer', key, 'remove']))
  for (const [key, { allowed, keepalive, endpoint }] of after) {
    const was = isKept(key) ? before.get(key) : undefined
    const changes = [
      ...(allowed === was?.allowed ? [] : ['allowed-ips', allowed]),
      ...(endpoint === undefined || endpoint === was?.endpoint ? [] : ['endpoint', endpoint]),
      ...(keepalive === (was?.keepalive ?? 0) ? [] : ['persistent-keepalive', String(keepalive)]),
    ]
    if (changes.length > 0) words.push('peer', key, ...changes)
  }
  return words
}
