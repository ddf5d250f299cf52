/**
 * Two hosts agree on their WireGuard tunnel. The authenticated connection proves which host owns a WireGuard key, so no
 * Raft log stores these keys.
 *
 *   offer ─▶ ◀─ answer    both set up the paths that are better than the one that works
 *   knock ─▶              the asker has sent its handshake, which opened its NAT: now the other sends one
 */
import { codec } from '../codec.ts'
import { peerId } from '../ids.ts'
import { portNumber } from '../networks.ts'
import { boolean, bytes, integer, matching, type Of, oneOf, optional, record, tagged } from '../shape.ts'

export const PROTOCOL = '/godwit/tunnel/1'
export const PACKETS = '/godwit/packets/1'

/** The paths that a tunnel can take, in order of preference. */
export const PATHS = ['direct', 'relayed', 'mesh'] as const
export type TunnelPath = (typeof PATHS)[number]

/** No WireGuard packet is larger than an Ethernet frame. */
export const PACKET_BYTES_MAX = 1_500
const FRAME_BYTES_MAX = 2_048

const counter = integer(0, 2 ** 53 - 1)
export const wireguardKey = matching(/^[A-Za-z0-9+/]{42}[AEIMQUYcgkosw048]=$/, 'a WireGuard key')
export const ENDPOINT = /^(\d{1,3}(\.\d{1,3}){3}|\[[0-9a-f:.]{2,45}\]):\d{1,5}$/
const seen = optional(matching(ENDPOINT, 'an IP address with a port'))

const terms = {
  key: wireguardKey,
  port: portNumber,
  /** Whether the tunnel carries packets of guests; otherwise one host only relays for the other. */
  carries: boolean,
  /** The tunnel's network path that already works, which this negotiation between the two hosts leaves unchanged. */
  path: optional(oneOf(...PATHS)),
  /** A host with which the sender has a direct tunnel. `seen` is the sender's endpoint as that host sees it. */
  relay: optional(peerId),
  seen,
}
const answer = record(terms)
export type TunnelParameters = Of<typeof answer>

const ask = tagged({
  /** Proposes a tunnel. `round` picks the address to try, and `needsRelay` asks the receiver to relay for the sender. */
  offer: record({ ...terms, round: counter, needsRelay: boolean }),
  /** Asks the receiver from which address and port the sender's WireGuard packets arrive. */
  where: record({}),
  /** The sender no longer needs the tunnel. `hasLeft` means that the sender is no longer on any network. */
  close: record({ hasLeft: boolean }),
})
export type TunnelAsk = Of<typeof ask>
export type Offer = Extract<TunnelAsk, { kind: 'offer' }>

const frame = tagged({
  knock: record({}),
  /** A WireGuard packet. `sent` is the total size of all packets sent so far. */
  packet: record({ sent: counter, data: bytes(PACKET_BYTES_MAX, 1) }),
  /** Repeats `sent` of a packet, so that its sender can bound what is in flight. */
  ack: record({ sent: counter }),
})
export type TunnelFrame = Of<typeof frame>

export const tunnelAsk = codec('tunnel-ask', ask, FRAME_BYTES_MAX)
export const tunnelTerms = codec('tunnel-terms', answer, FRAME_BYTES_MAX)
export const tunnelSeen = codec('tunnel-seen', record({ seen }), FRAME_BYTES_MAX)
export const tunnelClosed = codec('tunnel-closed', record({ isClosed: boolean }), FRAME_BYTES_MAX)
export const tunnelFrame = codec('tunnel-frame', frame, FRAME_BYTES_MAX)
