/**
 * Messages that exchange the key for one socket of bulk data. The key is requested over libp2p, which has proved the
 * identity of both peers, so in the handshake the key proves to each end who the other one is:
 * docs/internals/decisions/0012-bulk-sockets.md.
 */
import { codec } from '../codec.ts'
import { boolean, bytes, integer, list, matching, type Of, optional, record, text } from '../shape.ts'

export const PROTOCOL = '/godwit/bulk/1'

export const IDENTITY_BYTES = 16
export const KEY_BYTES = 32
const IDENTITY = /^[0-9a-f]{32}$/
const PROTOCOL_LENGTH_MAX = 128
/** The most ports in an answer. A peer listens on a few addresses, mostly all on one port. */
export const PORTS_MAX = 4
const FRAME_MAX = 1024

const ask = record({
  /** The protocol of the channel to open. */
  protocol: text(PROTOCOL_LENGTH_MAX),
  /** The sender supports channels over several sockets (pieces.ts). */
  lanes: optional(boolean),
})
const answer = record({
  /** Ports on which the answering peer listens, on the host that a direct connection reaches. */
  ports: list(integer(1, 65_535), PORTS_MAX),
  /**
   * The name of the pre-shared key in the TLS handshake, where it is readable in transit. It is valid for one
   * handshake, within BULK_TICKET_MS.
   */
  identity: matching(IDENTITY, '32 hex digits'),
  /** The external pre-shared key of the socket's TLS handshake (RFC 8446, 2.2). */
  key: bytes(KEY_BYTES, KEY_BYTES),
  /** Whether the channel may get further sockets. It is set only for a requester that supports them. */
  lanes: optional(boolean),
})
/** Asks the peer that opened a channel over several sockets to open one more socket. */
const invitation = record({
  /** The `identity` of the channel's first socket. */
  channel: matching(IDENTITY, '32 hex digits'),
  ticket: answer,
})

export type BulkAnswer = Of<typeof answer>
export type BulkInvitation = Of<typeof invitation>

export const bulkAsk = codec('bulk-ask', ask, FRAME_MAX)
export const bulkAnswer = codec('bulk-answer', answer, FRAME_MAX)
export const bulkInvitation = codec('bulk-invitation', invitation, FRAME_MAX)
