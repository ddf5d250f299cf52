/**
 * A new peer asks the issuer of its token to admit it, at the issuer's join listener: one hello, one answer. The connection
 * proves the peer id of the sender, and the token's secret its permission.
 */
import { codec } from '../codec.ts'
import { name, peerId, siteId, ulid } from '../ids.ts'
import { FRAME_BYTES_MAX, PEERS_MAX } from '../limits.ts'
import { boolean, bytes, integer, list, optional, record, tagged, text, type Of } from '../shape.ts'

export const PROTOCOL = '/godwit/join/1'

/** A hello is read before its sender is authorised, so it is small. */
const HELLO_BYTES_MAX = 8 * 1024
/** The most addresses of one peer. A host with more addresses publishes the first ones. */
export const ADDRESSES_MAX = 8
export const SECRET_BYTES = 32
/** The most consecutive join attempts with lost answers that a joining peer lists in its hello message. They take 1 KB. */
export const UNANSWERED_MAX = 32

/** A multiaddr. The libp2p adapter checks whether it can be dialled. */
export const address = text(256)
const addresses = list(address, ADDRESSES_MAX)

const hello = record({
  tokenId: ulid,
  secret: bytes(SECRET_BYTES, SECRET_BYTES),
  /** The names of the peer and its site. */
  name,
  site: name,
  /** The addresses at which other peers may dial the new peer. */
  addresses,
  /** The newest version of these protocols that the new peer supports. */
  version: integer(1, 1_000),
  /** The highest feature level that the new peer supports (features.ts). The first release does not send it. */
  level: optional(integer(1, 2 ** 16)),
  /**
   * Asks the issuer to refuse with SITE_NEW rather than create a site that the token does not name, because an operator
   * is present to confirm. The first release ignores this field and admits the peer.
   */
  asksAboutSite: optional(boolean),
  /** The ids of the tokens with which the new peer has asked before without getting an answer. */
  unanswered: optional(list(ulid, UNANSWERED_MAX)),
})

const welcome = record({
  meshId: ulid,
  siteId,
  /** Whether the new peer is the first peer of a new site, and creates that site's group. */
  founder: boolean,
  /** As many peers to dial as fit, including the issuer. The remaining peers are in the mesh's log. */
  peers: list(record({ id: peerId, name, site: name, addresses }), PEERS_MAX),
})

export type JoinHello = Of<typeof hello>
export type JoinWelcome = Of<typeof welcome>

export const joinHello = codec('join-hello', hello, HELLO_BYTES_MAX)

const answer = tagged({
  welcome: record({ welcome }),
  /** A failure as protocols/failure.ts carries it. */
  refused: record({ failure: bytes(HELLO_BYTES_MAX) }),
})

export const joinAnswer = codec('join-answer', answer, FRAME_BYTES_MAX)
