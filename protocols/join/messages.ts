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
/** Addresses of one peer; a host with more publishes the first ones. */
export const ADDRESSES_MAX = 8
export const SECRET_BYTES = 32
/** Joins in a row whose answers were lost: 1 KB of a hello. */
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
  /** The addresses at which others may dial it. */
  addresses,
  /** The newest version of these protocols that it supports. */
  version: integer(1, 1_000),
  /** The newest feature that it supports (features.ts); absent in the first release. */
  level: optional(integer(1, 2 ** 16)),
  /**
   * Refuse with SITE_NEW rather than create a site that the token does not name: an operator is there to be asked. The
   * first release ignores it, and admits.
   */
  asksAboutSite: optional(boolean),
  /** Ids of the tokens with which it has asked before, and got no answer. */
  unanswered: optional(list(ulid, UNANSWERED_MAX)),
})

const welcome = record({
  meshId: ulid,
  siteId,
  /** Whether it is the first peer of a new site, and creates that site's group. */
  founder: boolean,
  /** Peers to dial, with the issuer; as many as fit. The others are in the mesh's log. */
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
